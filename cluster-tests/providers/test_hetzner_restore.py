"""`infrakit cluster restore` against the fake, as far as the first login by SSH. The backup is of a Swarm in the lab."""

import shutil
from pathlib import Path

import pytest
from test_hetzner_clusters import ONE_CLUSTER, LoopbackProject, Operator

FRONT = LoopbackProject
SAMPLE = Path(__file__).with_name("cluster-backup")


@pytest.fixture
def operator(front):
    operator = Operator(front)
    shutil.copytree(SAMPLE, operator.home / "backups")
    (operator.home / "backups/key").chmod(0o600)
    operator.write(Backups={"To": str(operator.home / "backups")})
    return operator


def refusal(operator):
    return operator.run("restore", "--yes", "--force", "--key-file=backups/key", succeeds=False)


def test_a_bad_backup_or_file_changes_nothing(front, operator):
    [backup] = operator.home.glob("backups/*.backup")
    assert backup.name in operator.run("backups")
    assert "verified" in operator.run("restore", "--dry-run", "--key-file=backups/key")
    operator.write(Backups={"To": str(backup.parent)}, Provider={"Location": "fsn1"})
    assert "Provider.Location cannot change" in refusal(operator)
    backup.write_bytes(backup.read_bytes()[:-1])
    assert "truncated" in refusal(operator)
    (backup.parent / "key").write_text("ab" * 32)
    assert "needs the key" in refusal(operator)
    assert not any(front.counts().values())


def test_a_restore_spares_a_namesake_and_continues_in_an_empty_account(front, operator):
    other = Operator(front, "b")
    other.create()
    assert "another cluster named `prod`" in refusal(operator)
    assert front.counts() == ONE_CLUSTER
    other.run("delete", "--yes")
    for _ in range(2):
        with operator.running("restore", "--yes", "--key-file=backups/key") as process:
            assert operator.reaches_ssh(process)
        assert front.counts() == ONE_CLUSTER
        assert "is unfinished" in operator.run("create", "--yes", succeeds=False)
    assert len(front.cloud.created) == 2

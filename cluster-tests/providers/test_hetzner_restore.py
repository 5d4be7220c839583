"""`infrakit cluster restore` against the fake, as far as the first login by SSH. The backup is of a Swarm in the lab."""

import shutil
from pathlib import Path

import pytest
from lab import until
from test_hetzner_clusters import ONE_CLUSTER, LoopbackProject, Operator

FRONT = LoopbackProject
SAMPLE = Path(__file__).with_name("cluster-backup")


def with_backup(front, user):
    operator = Operator(front, user)
    shutil.copytree(SAMPLE, operator.home / "backups")
    (operator.home / "backups/key").chmod(0o600)
    operator.write(Backups={"To": str(operator.home / "backups")})
    return operator


@pytest.fixture
def operator(front):
    return with_backup(front, "a")


RESTORE = ("restore", "--yes", "--key-file=backups/key")


def refusal(operator, *flags):
    return operator.run(*RESTORE, "--force", *flags, succeeds=False)


def create_seed(operator, *flags):
    """Runs a restore until it tries to log in to a machine that it has created."""
    with operator.running(*RESTORE, *flags) as process:
        until("the seed exists", lambda: "created the first machine" in operator.output() or process.poll() is not None, timeout=180)
        assert process.poll() is None


def test_a_bad_backup_or_file_changes_nothing(front, operator):
    [backup] = operator.home.glob("backups/*.backup")
    assert backup.name in operator.run("backups")
    assert "verified" in operator.run("restore", "--dry-run", "--key-file=backups/key")
    operator.write(Backups={"To": str(backup.parent)}, Provider={"Network": "10.7.0.0/16"})
    assert "Provider.Network cannot change" in refusal(operator)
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


def test_an_old_machine_stays_until_the_seed_is_reached_and_only_goes_with_every_consent(front, operator):
    create_seed(with_backup(front, "b"))
    [old] = front.cloud.own()
    assert "--update-firewall" in refusal(operator, "--allow-data-loss", "--ignore-protection")
    old.state, old.tags["infrakit.protection"] = "stopped", "cluster"
    assert "is protected" in refusal(operator, "--allow-data-loss")
    assert "presumed to hold unknown data" in refusal(operator, "--ignore-protection")
    assert front.cloud.own() == [old]

    consents = ("--allow-data-loss", "--ignore-protection")
    front.cloud.faults.shortage = "capacity"
    assert "the old control plane is untouched" in refusal(operator, *consents, "--timeout=15s")
    front.cloud.faults.shortage = None
    create_seed(operator, "--force", *consents)
    assert f"to destroy: {old.number}, and with it unknown data" in operator.output()
    assert "timed out waiting for SSH" in refusal(operator, *consents, "--timeout=5s")
    assert old in front.cloud.own() and len(front.cloud.own()) == 2


def test_a_stale_restore_spares_what_a_colleague_has_restored(front, operator):
    front.cloud.faults.shortage = "capacity"
    operator.run(*RESTORE, "--timeout=20s", succeeds=False)
    front.cloud.faults.shortage = None
    create_seed(with_backup(front, "b"))
    machines = front.cloud.own()
    assert "continuing" not in operator.run(*RESTORE, "--timeout=20s", succeeds=False)
    assert front.cloud.own() == machines


def test_a_cluster_moves_to_another_location_once_nothing_of_it_remains(front, operator):
    colleague = with_backup(front, "b")
    create_seed(colleague)
    operator.write(Backups={"To": str(operator.home / "backups")}, Provider={"Location": "fsn1"})
    assert "remains in nbg1" in refusal(operator)
    colleague.run("delete", "--yes")
    create_seed(operator)
    assert front.counts() == ONE_CLUSTER
    [seed], [balancer] = front.cloud.own(), front.resources["load_balancers"].values()
    assert seed.document["location"] == balancer["location"]["name"] == "fsn1"

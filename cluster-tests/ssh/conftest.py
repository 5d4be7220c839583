import pytest
from hosts import Host, SshPlugin


@pytest.fixture
def take(tmp_path):
    """Returns the first hosts, and releases them after the test."""
    taken = []

    def first(count):
        taken[:] = [Host(number + 1) for number in range(count)]
        return list(taken)

    yield first
    with SshPlugin(tmp_path / "cleanup", taken) as plugin:
        for instance in plugin.listed():
            plugin.release(instance)


@pytest.fixture
def scratch_host():
    """A new host, for a test that changes it for good."""
    host = Host(99)
    yield host
    host.remove()

import pytest
from browser import Tab, chromium
from lab import Cluster, group


@pytest.fixture
def cluster():
    with Cluster() as started:
        yield started
        assert started.panics() == []


@pytest.fixture(scope="module")
def shared():
    """A cluster with the group `web`, for the tests of one file that kill nothing."""
    with Cluster() as started:
        started.apply(group("web"))
        yield started
        assert started.panics() == []


@pytest.fixture(scope="session")
def browser():
    with chromium() as started:
        yield started


@pytest.fixture
def open_tab(browser):
    tabs = []

    def open_one(url):
        tabs.append(Tab(browser, url))
        return tabs[-1]

    yield open_one
    for tab in tabs:
        tab.context.close()

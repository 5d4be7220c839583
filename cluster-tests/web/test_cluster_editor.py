"""The dashboard's editor for a cluster's file. A stand-in is both the provider and the flavor."""

import re
from contextlib import contextmanager

import pytest
from cluster_operator import OTHER_KEY, Operator, new_key
from lab import Cluster
from layout import check
from playwright.sync_api import expect
from pool_changes import WITHOUT_MANAGERS, Pools
from stand_in import NAME, serving


class BrowserOperator(Operator):
    """Also has the path `dashboard`."""

    tab = None

    def open_editor(self):
        self.tab.go("/objects/cluster/prod")
        self.tab.main.get_by_role("link", name="Edit spec").click()
        editor = self.tab.main.get_by_role("textbox", name="Spec file")
        expect(editor).not_to_have_value("")
        return editor

    def review(self, text):
        self.tab.main.get_by_role("textbox", name="Spec file").fill(text)
        self.tab.press("Plan")
        expect(self.tab.card("Planned actions")).to_have_count(0)

    def apply_reviewed(self, accepts):
        """Returns what the page shows in place of applying the plan."""
        tab = self.tab
        button = tab.main.get_by_role("button", name="Apply", exact=True)
        if button.count() == 0 or button.is_disabled():
            return " ".join(tab.main.locator(".callout.bad").all_inner_texts())
        button.click()
        for checkbox in tab.dialog.get_by_role("checkbox").all():
            checkbox.set_checked(accepts)
        missing = tab.dialog.locator("label:has(:invalid)").all_inner_texts()
        tab.dialog.get_by_role("button", name="Apply", exact=True).click()
        if not missing:
            expect(tab.dialog.get_by_role("alert").or_(tab.card("Worker pools"))).to_be_visible()
        refusal = " ".join(missing + tab.dialog.get_by_role("alert").all_inner_texts())
        if refusal:
            tab.dialog.get_by_role("button", name="Cancel").click()
        return refusal or None

    def change(self, path, fields, accepts=False):
        if path != "dashboard":
            return super().change(path, fields, accepts)
        self.open_editor()
        self.review(self.text(fields))
        return self.apply_reviewed(accepts)


@contextmanager
def running_cluster(key, open_tab, **instance_properties):
    properties = {
        "Swarm": {},
        "Provider": {"Plugin": NAME, "Properties": {"size": "small"} | instance_properties},
        "ControlPlane": {"Size": 3} | WITHOUT_MANAGERS,
        "Workers": {"batch": {"Size": 1}, "general": {"Size": 2}},
        "Access": {"SSHKey": key},
    }
    with Cluster(1) as managers, serving(managers, NAME, "combo") as provider:
        operator = BrowserOperator(managers, properties)
        operator.create()
        operator.tab = open_tab(managers.link())
        pools = Pools(operator, provider.machines)
        pools.settled()
        yield pools
        assert [it for it in operator.tab.errors if "status of 409" not in it] == []
        assert managers.panics() == []
        operator.tab.page.close()


@pytest.fixture
def pools(tmp_path, open_tab):
    with running_cluster(new_key(tmp_path / "key"), open_tab, password="planted-value") as started:
        yield started


def test_the_dashboard_changes_a_pool_with_the_same_result_and_refusals_as_the_command_line(tmp_path, open_tab):
    key = new_key(tmp_path / "key")
    histories = {}
    for path in ("file", "dashboard"):
        with running_cluster(key, open_tab) as pools:
            histories[path] = pools.go_through_changes(path, {"Properties": {"size": "large"}}, unsupported=("Spot", True))
    assert histories["dashboard"] == histories["file"]


def test_the_editor_starts_from_the_file_and_shows_only_what_changes(pools):
    operator = pools.operator
    tab = operator.tab
    text = operator.open_editor().input_value()
    assert re.findall(r"^\w+", text, re.MULTILINE) == ["kind", "metadata", "properties"]
    assert "password: HIDDEN-" in text
    operator.review(text)
    expect(tab.main.get_by_role("heading", level=2)).to_have_text(["Spec file", "Unchanged"])

    operator.review(text.replace("Size: 2", "Size: 4"))
    expect(tab.main.get_by_role("heading", level=2)).to_have_text(["Spec file", "cluster/prod", "group/prod-general", "Unchanged"])
    expect(tab.card("cluster/prod")).to_contain_text("Size: 4")
    expect(tab.card("cluster/prod")).not_to_contain_text("Resolved")
    assert "planted-value" not in tab.page.content()
    viewed = operator.managers.client("viewer").ok("POST", "/v1/plan", json={"text": text.replace("Size: 2", "Size: 4")})
    assert [it["name"] for it in viewed["diffs"]] == ["group/prod-general", "cluster/prod"], viewed
    check(tab, "editor/resized")
    assert operator.apply_reviewed(accepts=False) is None
    operator.properties["Workers"]["general"] = {"Size": 4}
    pools.settled()
    assert operator.command("plan", operator.write({}), "--detailed-exitcode") is None
    expect(tab.card("Worker pools")).to_contain_text("4 of 4 ready")


def test_the_editor_shows_deletions_and_requirements(pools):
    operator = pools.operator
    tab = operator.tab
    risky = {"Workers": {"batch": {"Size": 1}}, "ControlPlane": pools.single_control_plane()}
    operator.open_editor()
    operator.review(operator.text(risky | {"Access": {"SSHKey": OTHER_KEY}}))
    expect(tab.card("Deletions")).to_contain_text("group/prod-general with 2 instances")
    expect(tab.card("Requirements")).to_contain_text("infrakit apply FILE")
    expect(tab.main.get_by_role("button", name="Apply")).to_be_disabled()
    check(tab, "editor/requirements")

    operator.review(operator.text(risky))
    tab.press("Apply")
    expect(tab.dialog.locator("label:has(:invalid)")).to_have_text([re.compile("one control-plane machine"), re.compile("Delete group/prod-general")])
    check(tab, "editor/confirmations")


def test_an_editor_does_not_silently_undo_a_colleagues_change(pools):
    operator = pools.operator
    grown = operator.open_editor().input_value().replace("Size: 2", "Size: 4")
    operator.review(grown)
    pools.change("file", "batch", {"Size": 3})
    before = operator.stored()
    assert "plan is out of date" in operator.apply_reviewed(accepts=True)
    operator.review(grown)
    operator.tab.shows("has changed from revision 1 to 2")
    assert operator.apply_reviewed(accepts=False) == "Overwrite revision 2 of cluster/prod"
    assert operator.stored() == before
    assert operator.apply_reviewed(accepts=True) is None
    assert operator.spec("cluster/prod")["properties"]["Workers"] == {"batch": {"Size": 1}, "general": {"Size": 4}}

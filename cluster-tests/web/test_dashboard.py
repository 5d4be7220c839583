"""The dashboard as an operator uses it."""

import signal

from lab import group, until
from playwright.sync_api import expect

CANARY = {"Canary": {"Count": 1, "Promote": "Manual"}}


def image(cluster):
    return "v2" if "v2" in cluster.run("group", "inspect", "web") else "v1"


def test_plan_apply_canary_promote_leader_kill_and_undo(cluster, open_tab):
    tab = open_tab(cluster.link())
    tab.shows("The cluster has no groups yet")
    assert "login" not in tab.page.url

    tab.plan(group("web", size="many"))
    tab.press("Line 8, column 15")
    assert tab.page.evaluate("getSelection().toString()").strip() == '"Size": "many"'
    tab.plan(group("web", 4, Updating=CANARY))
    expect(tab.main.get_by_role("cell", name="create", exact=True)).to_have_count(4)
    tab.act("Apply", "infrakit apply --plan plan.json")
    tab.shows("Converged")

    tab.main.get_by_role("link", name="Edit spec").click()
    editor = tab.page.get_by_role("textbox", name="Spec file")
    until("the spec is loaded", editor.input_value)
    editor.fill(editor.input_value().replace("v1", "v2"))
    editor.press("Control+Enter")
    expect(tab.main.locator("ins")).to_contain_text("image: v2")
    tab.act("Apply", "infrakit apply")
    tab.shows("Waiting for an operator")
    tab.shows("1 of 4 updated")
    tab.act("Promote", "infrakit rollout promote web")
    tab.shows("Succeeded")
    assert image(cluster) == "v2"

    leader = cluster.leader()
    cluster.kill(leader)
    tab.shows(f"The leader changed from {leader}")
    tab.shows(f"Manager {leader} is unreachable")
    tab.act("Undo", "infrakit rollout undo web --to-revision 1")
    tab.shows("Waiting for an operator")
    tab.act("Promote", "infrakit rollout promote web")
    tab.shows("Succeeded")
    assert (image(cluster), cluster.json("group", "describe", "web")["revision"]) == ("v1", 3)
    assert tab.errors == []


def test_the_page_moves_to_another_manager_when_its_own_freezes(cluster, open_tab):
    cluster.apply(group("web"))
    tab = open_tab(cluster.link("--address", cluster.addresses["m1"]))
    tab.go("/groups/web")
    cluster.processes["m1"].send_signal(signal.SIGSTOP)
    tab.shows("Manager m1 does not respond")
    tab.shows("stale since")
    expect(tab.main.get_by_role("button", name="Scale")).to_be_disabled()
    tab.shows("the dashboard moved to")
    assert cluster.addresses["m1"] not in tab.page.url and tab.page.url.endswith("#/groups/web")
    cluster.kill("m1")
    cluster.run("group", "scale", "web", "4")
    tab.shows("web/3")
    assert [it for it in tab.errors if "Failed to load resource" not in it] == []


def test_actions_on_members_and_rollouts_take_effect(shared, open_tab):
    shared.apply(group("steered", Updating=CANARY))
    tab = open_tab(shared.link())
    tab.go("/groups/steered/members/1")
    tab.shows("echo booted")
    old = shared.json("group", "describe", "steered")["slots"][1]["instance"]
    tab.act("Protect", "infrakit instance protect steered/1")
    tab.act("Unprotect", "infrakit instance unprotect steered/1")
    tab.act("Restart", "infrakit instance restart steered/1")
    tab.shows("InstanceRestarted")
    tab.act("Replace", "infrakit instance replace steered/1")
    until("it is replaced", lambda: (it := shared.json("group", "describe", "steered"))["converged"] and old not in str(it["slots"]))

    shared.apply(group("steered", image="v2", Updating=CANARY), wait=False)
    tab.go("/groups/steered/rollout")
    tab.shows("Waiting for an operator")
    tab.act("Pause", "infrakit rollout pause steered")
    tab.act("Resume", "infrakit rollout resume steered")
    tab.act("Abort", "infrakit rollout abort steered")
    tab.shows("Rolled back")
    assert tab.errors == []


def test_a_group_is_found_and_scaled_by_keyboard(shared, open_tab):
    shared.apply(group("typed", 1))
    tab = open_tab(shared.link())
    keyboard = tab.page.keyboard

    def tab_to(name):
        for _ in range(40):
            keyboard.press("Tab")
            if tab.page.evaluate("document.activeElement.textContent") == name:
                return keyboard.press("Enter")
        raise AssertionError(f"the keyboard does not reach {name}")

    tab_to("Groups")
    tab.shows("web")
    keyboard.press("/")
    keyboard.type("typed")
    expect(tab.main.get_by_role("row")).to_have_count(2)
    tab_to("typed")
    tab.shows("typed/0")
    tab_to("Scale")
    keyboard.press("Control+a")
    keyboard.type("2")
    expect(tab.page.get_by_role("dialog")).to_contain_text("infrakit group scale typed 2")
    keyboard.press("Enter")
    tab.shows("typed/1")


def test_events_can_be_filtered_and_linked(shared, open_tab):
    tab = open_tab(shared.link())
    tab.go("/events")
    tab.page.get_by_label("Object").fill("web")
    tab.page.get_by_label("Type").fill("committed")
    expect(tab.main.get_by_role("row")).to_have_count(2)
    tab.main.get_by_role("table").get_by_role("link").first.click()
    tab.page.reload()
    tab.shows("Log entry")
    tab.shows("GroupCommitted")


def test_a_viewer_has_no_actions_and_is_logged_out_with_its_token(shared, open_tab):
    token = shared.token("viewer")
    tab = open_tab(f"https://{shared.addresses['m2']}/")
    tab.page.get_by_label("Or paste a token").fill(token["token"])
    tab.press("Log in")
    tab.shows("Members ready")
    tab.go("/groups/web")
    tab.shows("Read-only")
    expect(tab.main.get_by_role("button", name="Scale")).to_be_disabled()
    shared.run("token", "revoke", token["id"])
    tab.shows("The session has ended")
    expect(tab.main).not_to_contain_text("web/0")


def test_a_draft_survives_a_look_at_another_page(shared, open_tab):
    tab = open_tab(shared.link())
    tab.go("/plan?edit=group/web")
    editor = tab.page.get_by_role("textbox", name="Spec file")
    until("the spec is loaded", editor.input_value)
    editor.fill("# my draft")
    tab.go("/groups/web")
    tab.page.go_back()
    expect(editor).to_have_value("# my draft")


def test_an_open_dialog_does_not_promote_a_later_rollout(shared, open_tab):
    shared.apply(group("raced", Updating=CANARY))
    shared.apply(group("raced", image="v2", Updating=CANARY), wait=False)
    tab = open_tab(shared.link())
    tab.go("/groups/raced/rollout")
    tab.press("Promote")
    shared.apply(group("raced", image="v3", Updating=CANARY), wait=False)
    dialog = tab.page.get_by_role("dialog")
    dialog.get_by_role("button", name="Promote", exact=True).click()
    expect(dialog).to_contain_text("Another rollout has started")


def test_a_failed_rollout_offers_the_advised_button_on_every_page(shared, open_tab):
    shared.apply(group("advised", 2))
    broken = {"Plugin": "simulator/compute", "Properties": {"simulator_state": "failed 1"}}
    shared.apply(group("advised", 2, Instance=broken, Updating={"HealthyDeadline": "2s"}), wait=False)
    tab = open_tab(shared.link())
    for route, label in {"/groups/advised": "Abort rollout", "/groups/advised/rollout": "Abort"}.items():
        tab.go(route)
        expect(tab.main.locator("button.primary")).to_have_text(label)
        expect(tab.state).to_have_text("Stalled")
    tab.go("/")
    tab.act("Abort rollout", "infrakit rollout abort advised")
    tab.go("/groups/advised")
    for text in ("Rolled back", "the same as in revision 1"):
        expect(tab.card("Details")).to_contain_text(text)

    shared.apply(group("advised", 2, "v2"))
    expect(tab.card("Details")).to_contain_text("v2")
    tab.act("Roll back", "infrakit rollout undo advised")
    expect(tab.card("Details")).to_contain_text("v1")
    assert tab.errors == []


def test_advice_is_followed_only_while_it_is_current(shared, open_tab):
    shared.apply(group("halted", 3, Healing={"Replace": False}))
    instance = shared.json("group", "describe", "halted")["slots"][0]["instance"]
    (shared.dir / "lab/states" / instance).write_text("stopped")
    tab = open_tab(shared.link())
    tab.go("/groups/halted")
    tab.act("Replace member", f"infrakit instance replace {instance}")
    expect(tab.state).to_have_text("Converged")
    shared.run("group", "pause", "halted")
    tab.main.locator(".advice").get_by_role("button", name="Resume group", exact=True).click()
    shared.apply(group("halted", 3, "v2"), wait=False)
    tab.dialog.get_by_role("button", name="Resume group", exact=True).click()
    expect(tab.dialog).to_contain_text("no longer recommended")


def test_line_numbers_follow_a_long_insertion(shared, open_tab):
    tab = open_tab(shared.link())
    tab.go("/plan")
    editor = tab.page.get_by_role("textbox", name="Spec file")
    # The browser may report the scrolling before the page has drawn the new lines.
    editor.evaluate("""(it, text) => new Promise(done => {
        it.value = text;
        it.addEventListener('scroll', () => done(it.dispatchEvent(new Event('input'))), {once: true});
        it.scrollTop = it.scrollHeight;
    })""", "# line\n" * 300)
    until("both are scrolled", lambda: editor.evaluate("it => it.scrollTop > 0 && it.scrollTop === it.previousSibling.scrollTop"))


def test_secrets_and_tokens_are_listed_without_their_values(shared, open_tab):
    shared.run("secret", "set", "db-password", text="planted-value")
    token = shared.token("viewer", "--name", "robot")
    tab = open_tab(shared.link())
    tab.go("/access/secrets")
    tab.shows("secret://db-password")
    assert "planted-value" not in tab.page.content()
    tab.go("/access/tokens?search=robot")
    tab.act("Revoke", f"infrakit token revoke {token['id'][:12]}")
    tab.shows("Nothing matches")
    assert shared.client(token=token["token"]).get("/v1/groups").status_code == 401

    viewer = open_tab(shared.link("--role", "viewer"))
    viewer.go("/access/tokens")
    viewer.shows("needs the role admin")
    assert tab.errors + viewer.errors == []

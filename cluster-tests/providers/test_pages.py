"""Runs the examples on each provider's page and in its starter as they are printed. Only addresses, paths and placeholders are changed."""

import signal
import socket
from contextlib import ExitStack, contextmanager, suppress

import pytest
import yaml
from fronts import FRONTS, Hetzner
from fronts.hetzner_project import HetznerProject
from fronts.image import Image
from lab import until
from page_accounts import Aws, OpenStack
from page_shell import Shell, check_command, check_spec, wait_for
from pages import COMPLETED, EXEMPT, Page
from plugin import FAST_LISTINGS, Plugin

WITH_STARTER = {it.KIND: it for it in [*FRONTS, Aws, HetznerProject, OpenStack]}
FRONT_OF = WITH_STARTER | {"providers": Hetzner, "aws-resources": Aws, "image": Image}
PAGES = {name: Page(name) for name in FRONT_OF}

each_starter = pytest.mark.parametrize(
    ("front", "page"), [pytest.param(front, PAGES[name], id=name) for name, front in WITH_STARTER.items()], indirect=["front"]
)


def each_section(select):
    cases = [pytest.param(FRONT_OF[name], page, it, id=name) for name, page in PAGES.items() for it in select(page)]
    return pytest.mark.parametrize(("front", "page", "section"), cases, indirect=["front"])


@pytest.fixture
def proxy():
    """The proxy for all other hosts. It forwards nothing, and fails the test if it got a request."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        yield f"http://127.0.0.1:{server.getsockname()[1]}"
        with suppress(BlockingIOError), server.accept()[0] as client:
            pytest.fail(f"a command tried to reach another host: {client.recv(100)!r}")


@pytest.fixture
def address():
    """The manager's address. The port stays bound, so that Linux does not give it to a concurrent test."""
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reserved.getsockname()[1]}"


@pytest.fixture
def shell(front, page, proxy, address):
    shell = Shell(front, page.files, proxy, address)
    shell.log_in()
    # A page without a starter continues the page of its provider.
    for words in PAGES[front.KIND].setup * (page.name != front.KIND) + page.setup:
        shell.prepare(words)
    return shell


def assert_three_machines_run(front):
    assert [it.state for it in front.cloud.own()] == ["running"] * 3


def run_step(shell, step):
    match step:
        case ["infrakit", "init", file, *_]:
            shell.run(step)
            (shell.home / file).write_text((shell.home / file).read_text().replace("REPLACE", "0abc"))
            shell.run(["infrakit", "validate", file])
        case ["infrakit", *_]:
            shell.run(step)
        case str() if step.startswith("kind:"):
            shell.write_spec(step.replace("/var/lib/images", str(shell.home)))
            shell.run(["infrakit", "apply", "--wait", "web.yaml"])
        case _:
            plan_fragment(shell, step)


def plan_fragment(shell, text):
    """Adds fields to the page's previous spec. The result is only planned, because a fake machine cannot join a Swarm."""
    properties = yaml.safe_load(shell.spec())["properties"] | yaml.safe_load(text)
    shell.write_spec(yaml.safe_dump({"kind": "group", "metadata": {"name": "fragment"}, "properties": properties}), "fragment.yaml")
    with shell.plugins(["infrakit", "plugin", "start", "swarm"]):
        shell.run(["infrakit", "plan", "fragment.yaml"])
    (shell.home / "plugins/swarm").unlink()


@contextmanager
def ec2_for_images(shell):
    """The example of the `image` plugin needs a disk, and the plugins of a group that boots the disk."""
    (shell.home / "os.raw").write_bytes(b"disk")
    with Aws(shell.home) as ec2:
        ec2.registered = shell.front.images
        with Plugin(ec2, environment=shell.environment | ec2.environment()), shell.plugins(["infrakit", "plugin", "start", "vanilla"]):
            yield
        assert not ec2.defects, ec2.defects[0]
        [image] = ec2.registered
        assert [it.document["form"]["ImageId"] for it in ec2.cloud.own()] == [f"ami-{image}"] * 3


@each_starter
def test_the_printed_dev_command_creates_a_group_and_leaves_nothing(front, page, shell):
    assert page.dev
    # The page and the starter usually print the same command.
    for words in {tuple(shell.redirect(it)) for it in (*page.dev, shell.starter_commands()[0])}:
        with shell.running([*words, "--listen", shell.address]) as (process, log):
            wait_for(process, log, "the group is ready", lambda: "3/3 ready" in log.read_text())
            assert_three_machines_run(front)
            process.send_signal(signal.SIGINT)
            assert process.wait(timeout=150) == 0
        until("nothing is left", lambda: not front.cloud.own())


@each_starter
def test_the_starter_fits_its_provider_and_creates_a_group_in_a_cluster(front, page, shell):
    has_own_hardware = front.IS_BARE_METAL and front.KIND != "packet"
    assert [it in shell.spec() for it in ("MaxSurge: 0", "HealthyDeadline", "BootDeadline")] == [has_own_hardware] * 3
    assert ("runs at every boot" in shell.spec()) == (front.KIND == "google")
    _, start, *commands = shell.starter_commands()
    with shell.plugins(shell.redirect(start)), shell.manager():
        for words in commands:
            shell.run(words)
        assert_three_machines_run(front)
        for step in page.sections[0].steps:
            run_step(shell, step)


@each_section(lambda page: page.sections[1:])
def test_the_examples_work_with_the_printed_start_command(front, section, shell):
    if "store=google" in section.start:
        front.store = "google"
    with shell.plugins(shell.redirect(section.start)), shell.manager(), ExitStack() as stack:
        if front.KIND == "image" and section.steps:
            stack.enter_context(ec2_for_images(shell))
        for step in section.steps or [["infrakit", "doctor"]]:
            run_step(shell, step)
    assert front.requests


@each_section(lambda page: page.conformance)
def test_the_printed_conformance_command_passes(front, section, shell):
    # With the provider's real listing lag and rate limit, the command takes minutes.
    fast = [f"--set={key}={value}" for key, value in FAST_LISTINGS.items() if key not in getattr(front, "LACKS_OPTIONS", ())]
    vars(front.cloud.faults).update(boot=0, deletion=0)
    with shell.plugins(shell.redirect(section.start or shell.starter_commands()[1]) + fast):
        shell.run([shell.fill(it) for it in section.steps[0]], timeout=600)
    assert front.cloud.created and not front.cloud.own()


@pytest.mark.parametrize("page", PAGES.values(), ids=PAGES)
def test_every_example_is_run_or_exempt(page):
    assert page.unknown == [], "run these examples, or add them to EXEMPT in pages.py with a reason"
    assert page.name in WITH_STARTER or not page.dev + page.sections[0].steps, "the page must start its plugin before these examples"
    for file in page.files:
        option = {"clouds.yaml": "--set cloud=", "machines.yaml": "--set machines="}[file]
        assert any(option in it for it in page.examples), f"no command reads {file}"


def test_no_exemption_or_completion_is_outdated():
    assert [text for (name, text), reason in EXEMPT.items() if not reason or text not in PAGES[name].examples] == []
    assert set(COMPLETED) <= {it for page in PAGES.values() for it in page.examples}


@pytest.mark.parametrize(
    "markdown",
    [
        "```\ninfrakit doctor\nhcloud server list\n```",
        "1. Run:\n   ~~~sh\n   az login\n   ~~~",
        "```yaml\ntoken: a\n```",
        '```json\n{"kind": "group"}\n```',
        "Run `sudo infrakit\ndoctor`.",
        "Add `--set color=red`.",
    ],
)
def test_an_example_that_no_test_runs_is_reported(markdown):
    assert len(Page("hetzner", markdown).unknown) == 1


@pytest.mark.parametrize(
    ("check", "example"),
    [
        (check_command, ["infrakit", "plan", "https://specs.invalid/web.yaml"]),
        (check_command, ["infrakit", "doctor", "--host=manager.invalid:7701"]),
        (check_command, ["infrakit", "dev", "--set", "server=192.0.2.1"]),
        (check_spec, "Properties: {Health: {TCP: 80}}"),
    ],
)
def test_an_example_with_another_host_is_refused_before_it_runs(check, example):
    with pytest.raises(AssertionError, match="could reach"):
        check(example)

"""The trial of an operator's own SSH set-up: a team's keys, an agent that asks for confirmation, and shells that print text."""

import shutil
from contextlib import contextmanager

from laptops import KEY, LAPTOP, OTHER_LAPTOP
from subject import CONTROL_PLANE, POOL, on
from support import check, until

CONFIG, CONFIRMATIONS = LAPTOP.home / ".ssh/config", LAPTOP.home / "confirmations"
SETTINGS = """Host *
  IdentityAgent ~/agent.sock
  PermitLocalCommand yes
  LocalCommand printf local
  ControlMaster auto
  ControlPersist 1h
"""
# The key is the last of eight, and a server allows six attempts.
FILL_AGENT = """export SSH_AUTH_SOCK=~/agent.sock
for it in 1 2 3 4 5 6 7; do ssh-keygen -qN '' -t ed25519 -f other$it; ssh-add -q other$it; rm other$it*; done
ssh-add -qc "$1"; mv "$1" "$1.pub" ~/hidden/"""
NOISY_SHELL = """cat >/home/infrakit-admin/.bashrc <<'END'
printf '\\033]0;title\\007'; trap 'printf bye' EXIT
END"""
# The socket of a master must fit into 107 bytes.
TMPDIR = "/run/operator/" + "long" * 30


@contextmanager
def key_in_agent():
    earlier = CONFIG.read_text()
    CONFIG.write_text(earlier + SETTINGS)
    (LAPTOP.home / "hidden").mkdir()
    (LAPTOP.home / "confirm").write_text("#!/bin/sh\necho >>~/confirmations\n")
    (LAPTOP.home / "confirm").chmod(0o755)
    asks = ("env", "SSH_ASKPASS=/run/operator/confirm", "SSH_ASKPASS_REQUIRE=force", "DISPLAY=none")
    try:
        with LAPTOP.running(*asks, "ssh-agent", "-D", "-a", "/run/operator/agent.sock"):
            until("the agent listens", (LAPTOP.home / "agent.sock").exists)
            LAPTOP.run("bash", "-ec", FILL_AGENT, "fill", KEY.removeprefix("~/"))
            yield
    finally:
        shutil.copytree(LAPTOP.home / "hidden", LAPTOP.home / ".ssh", dirs_exist_ok=True)
        shutil.rmtree(LAPTOP.home / "hidden")
        CONFIG.write_text(CONFIG.read_text().replace(SETTINGS, ""))


def confirmations(*command):
    """Returns the command's output, and how often it has used the key."""
    CONFIRMATIONS.write_text("")
    output = LAPTOP.show(*command)
    check(not ssh_processes(), f"{command} has left {ssh_processes()}")
    return output, CONFIRMATIONS.read_text().count("\n")


def ssh_processes():
    return LAPTOP.run("sh", "-c", "pgrep -a -x ssh --ns $$ --nslist net", codes=[0, 1]).strip()


def own_ssh(cluster):
    check((cluster.provider, cluster.flavor) == ("hetzner", "swarm") and cluster.workers, "use hetzner swarm, with a worker")
    cluster.delete()
    cluster.init()
    # The colleague's private key comes from Windows.
    OTHER_LAPTOP.run("sh", "-ec", r"rm -f .ssh/ada*; ssh-keygen -qN '' -t ecdsa -f .ssh/ada; sed -i '1s/^/\xef\xbb\xbf/; s/$/\r/' .ssh/ada")
    for laptop in (LAPTOP, OTHER_LAPTOP):
        (laptop.home / "team").write_text(f'# the team\nno-pty,environment="A=b c" {(OTHER_LAPTOP.home / ".ssh/ada.pub").read_text()}')
    spec = cluster.read()
    own = (LAPTOP.home / ".ssh/id_ed25519.pub").read_text().strip()
    cluster.write(spec | {"Access": {"SSHKey": ["team", own], "From": [LAPTOP.range, OTHER_LAPTOP.range]}})
    login = ("infrakit", "cluster", "login", cluster.file)

    with key_in_agent():
        _, count = confirmations(*cluster.creation)
        check(count == 1, f"the creation needed {count} confirmations")
        cluster.check_whole()

        (LAPTOP.home / TMPDIR.rsplit("/", 1)[1]).mkdir(exist_ok=True)
        _, count = confirmations("env", f"TMPDIR={TMPDIR}", "infrakit", "--host", cluster.name, "ssh", f"{cluster.name}-{POOL}/0", "true")
        check(count == 2, f"a login through the control plane needed {count} confirmations")
        check(not LAPTOP.run("ls", "-A", TMPDIR).strip(), "temporary files remain")

        with LAPTOP.running("infrakit", "cluster", "tunnel", cluster.file) as tunnel:
            until("the tunnel is open", lambda: any("leads to" in it for it in tunnel.lines))
            tunnel.kill()
        until("the master of a killed command has ended", lambda: not ssh_processes(), 30)

        for server in cluster.servers(CONTROL_PLANE):
            on(server, NOISY_SHELL)
        output, count = confirmations(*login)
        check(count == 1 and "prints text" in output, f"the login needed {count} confirmations, or did not warn of the shell")
        LAPTOP.show("infrakit", "cluster", "backup", cluster.file)
        for server in cluster.servers(CONTROL_PLANE):
            on(server, "rm /home/infrakit-admin/.bashrc")

    OTHER_LAPTOP.run("sh", "-ec", "mkdir hidden; mv .ssh/id_ed25519* hidden")
    try:
        OTHER_LAPTOP.show(*login)
        cluster.check_whole(OTHER_LAPTOP)
    finally:
        OTHER_LAPTOP.run("sh", "-ec", "mv hidden/* .ssh; rmdir hidden")
    LAPTOP.show(*login)
    return "each machine is logged in to once, by either of two keys, and no master process remains"

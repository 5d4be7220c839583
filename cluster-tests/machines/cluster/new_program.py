"""The trial of `cluster upgrade`."""

import hashlib
import time

from laptops import LAPTOP
from subject import CONTROL_PLANE, on
from support import check
from topology import STATE

DROP_IN = "/etc/systemd/system/infrakit.service.d/trial.conf"
# The manager starts only with the program that is installed now.
REFUSE_OTHER_PROGRAMS = f"""mkdir -p $(dirname {DROP_IN}) && sha256sum /usr/bin/infrakit >/etc/infrakit/trial.sum &&
printf '[Service]\\nExecStartPre=+/usr/bin/sha256sum -c /etc/infrakit/trial.sum\\n' >{DROP_IN} && systemctl daemon-reload"""


def running_programs(cluster):
    script = "for it in infrakit infrakit-plugins; do sha256sum </proc/$(systemctl show -p MainPID --value $it)/exe | cut -c-64; done"
    return {digest for it in cluster.servers(CONTROL_PLANE) for digest in on(it, script).split()}


def new_program(cluster):
    cluster.ensure()
    old = running_programs(cluster)
    path, new = LAPTOP.home / "infrakit-amd64", (STATE / "bin/infrakit").read_bytes() + str(time.time()).encode()
    upgrade = ("env", "INFRAKIT_PROGRAMS_DIR=.", "infrakit", "cluster", "upgrade", cluster.file, "--yes")
    with cluster.undisturbed() as answers:
        path.write_bytes(new.replace(b"GLIBC_2.34", b"GLIBC_2.99"))
        error = LAPTOP.show(*upgrade, succeeds=False)
        check("needs glibc 2.99" in error and "upgrading" not in error, f"a program that no new machine can start was tried: {error}")
        path.write_bytes(new)
        for server in cluster.servers(CONTROL_PLANE):
            on(server, REFUSE_OTHER_PROGRAMS)
        error = LAPTOP.show(*upgrade, succeeds=False)
        check("the old program runs again" in error and running_programs(cluster) == old, f"no rollback: {error}")
        for server in cluster.servers(CONTROL_PLANE):
            on(server, f"rm {DROP_IN} && systemctl daemon-reload")
        began = time.monotonic()
        LAPTOP.show(*upgrade)
        seconds = time.monotonic() - began
        check(running_programs(cluster) == {hashlib.sha256(new).hexdigest()}, "a manager or its plugins have the old program")
        check("upgrading" not in LAPTOP.show(*upgrade), "a second run has restarted a manager")
    cluster.check_whole()
    LAPTOP.show("infrakit", "cluster", "backup", cluster.file)
    return f"a broken program is rolled back; upgraded in {seconds:.0f} s; no machine replaced; 0 of {len(answers)} requests failed"

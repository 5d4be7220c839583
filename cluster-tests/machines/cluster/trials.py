"""Tries `infrakit cluster` in a running account: `trials.py PROVIDER FLAVOR [CONTROL_PLANE+WORKERS] [load-balancer] [TRIAL[=VALUE]...]`.

The defaults are 3+2, and `create access change delete`. VALUE is the least number of kills for `kills`, the number of workers for
`many-workers`, the number of rounds for `versus-script` and `updates-versus-script`, a list of events for `data` or of changes for
`bad-changes`, and the absolute path of a release's program for `from-release` and `healing-versus`. The first failure ends the run.
Times are reported, not judged.
"""

import inspect
import re
import sys

import adoption
import agent_duties
import bad_changes
import boot_failures
import disasters
import drills
import failures
import kubernetes_failures
import life_cycle as life
import releases
import staying_current
import swarm_care
import swarm_failures
import swarm_updates
from add_ons import add_ons
from closed_ports import closed_ports
from cloud_controller import cloud_controller
from data_events import data
from first_run import blocked_addresses, lost_overlay, sold_out
from hardening import harden
from host_keys import host_keys
from in_place import in_place
from kills import interrupted_delete, kills
from kubernetes_in_place import kubernetes_by_hand, kubernetes_in_place, patch_releases
from many_workers import many_workers
from mesh import mesh
from new_program import new_program
from no_secrets import no_secrets
from only_ssh import only_ssh
from own_ssh import own_ssh
from people import people, pipeline
from rotation import old_backup, rotate
from stranded import stranded_service
from subject import ACCOUNT, Cluster, on
from support import host_unchanged, say
from swarm_baselines import updates_versus_script
from topology import STATE

ALL = [life.create, life.access, life.change, life.upgrade, life.lose_everything, life.delete, life.bad_seed]
ALL += [closed_ports, life.full_disk, life.versus_script, cloud_controller, harden, kills, many_workers, new_program]
ALL += [disasters.backups, disasters.restore, disasters.roll_back, disasters.undelete, disasters.recover, disasters.large_backup]
ALL += [add_ons, staying_current.max_age, staying_current.doctor, drills.drill, drills.failing_drills, disasters.dead_webhook]
ALL += [disasters.restore_with_data, interrupted_delete, disasters.named_survivor, disasters.local_backups, only_ssh]
ALL += [data, releases.from_release, releases.healing_versus, sold_out, blocked_addresses, lost_overlay, own_ssh]
ALL += [host_keys, no_secrets, in_place, kubernetes_in_place, kubernetes_by_hand, patch_releases, mesh, people, pipeline]
ALL += [*swarm_updates.TRIALS, updates_versus_script, *swarm_care.TRIALS, *agent_duties.TRIALS, rotate, old_backup]
ALL += [*adoption.TRIALS, stranded_service]
# These begin with a healthy cluster, and need one without a database.
FAILURES = [*failures.TRIALS, *swarm_failures.TRIALS, *kubernetes_failures.TRIALS, *boot_failures.TRIALS, *bad_changes.TRIALS]
TRIALS = {it.__name__.replace("_", "-"): it for it in ALL + FAILURES}


def print_diagnostics():
    say("the provider:\n" + "\n".join(it for it in (STATE / "requests").read_text().splitlines() if " - - [" not in it)[-3000:])
    script = "tail -n 12 /var/lib/infrakit-boot/log; journalctl -u 'infrakit*' -n 15 -o cat"
    for it in ACCOUNT.servers():
        say(f"{it['private']}:\n{on(it, script, codes=range(256))}")


def is_trial(word):
    name, *values = word.split("=", 1)
    try:
        inspect.signature(TRIALS[name]).bind("cluster", *values)
    except (KeyError, TypeError):
        return False
    return True


def main(provider, flavor, *words):
    sizes = next((it for it in words if re.fullmatch(r"\d\+\d+", it)), "3+2")
    wanted = [it for it in words if it not in (sizes, "load-balancer")] or ["create", "access", "change", "delete"]
    if not all(is_trial(it) for it in wanted):
        sys.exit(f"error: choose trials from {', '.join(TRIALS)}\n{__doc__}")
    cluster = Cluster(provider, flavor, *map(int, sizes.split("+")), has_load_balancer="load-balancer" in words)
    life.add_earlier_entries()
    for name, *values in (it.split("=", 1) for it in wanted):
        say(name)
        result = "FAILED"
        try:
            if TRIALS[name] in FAILURES:
                cluster.ensure_created()
                cluster.connect()
            outcome = TRIALS[name](cluster, *(int(it) if it.isdigit() else it for it in values))
            rows = cluster.databases.until_serving()
            result = outcome + f"; none of {rows} acknowledged rows lost" * bool(rows)
        except Exception:
            print_diagnostics()
            raise
        finally:
            print(f"| {provider} | {flavor} | {sizes} | {name} | {result} |", flush=True)


if __name__ == "__main__":
    with host_unchanged():
        main(*sys.argv[1:])

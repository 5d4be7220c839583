"""The changes of a cluster's pools that must have the same result, and the same refusals, through every client."""

from cluster_operator import OTHER_KEY
from lab import until
from stand_in import boot_tokens_in

CONTROL_PLANE = "prod-control-plane"
# With this in `ControlPlane`, its machines become ready although no manager joins from them.
WITHOUT_MANAGERS = {"Flavor": {"BootService": {"Manager": None}}}


class Pools:
    """`machines` returns the ID, the tags and the user data of each machine at the provider."""

    def __init__(self, operator, machines):
        self.operator = operator
        self.machines = machines
        self.booted = set()

    def finish_boot(self, user_data):
        """Reports what the machine's boot program would."""
        [token] = boot_tokens_in(user_data)
        if token not in self.booted:
            report = {"credential": {"token": token, "caller": "c" * 64}, "finished": True}
            self.operator.managers.client().ok("POST", "/v1/rpc/Boots.Report", json=report)
            self.booted.add(token)

    def settled(self):
        """Waits until the provider has the machines of the operator's file and no others. Returns their IDs by group."""
        properties = self.operator.properties
        sizes = {f"prod-{name}": it["Size"] for name, it in properties["Workers"].items()} | {CONTROL_PLANE: 3}

        def found():
            groups = self.operator.api.ok("GET", "/v1/groups")["groups"]
            converged = {it["id"]: it["converged"] for it in groups if it["id"].startswith("prod-")}
            ids = {}
            for machine, tags, user_data in self.machines():
                self.finish_boot(user_data)
                ids.setdefault(tags["infrakit.group"], set()).add(machine)
            return converged == dict.fromkeys(sizes, True) and {name: len(it) for name, it in ids.items()} == sizes and ids

        try:
            return until(f"the groups have the sizes {sizes}", found, pause=0.2)
        except AssertionError:
            print(*(self.operator.managers.attempt("why", name).stdout for name in sizes))
            raise

    def apply(self, path, fields, accepts=False):
        error = self.operator.change(path, fields, accepts)
        assert error is None, f"{path}: {error}"
        self.operator.properties |= fields

    def change(self, path, name, pool):
        """Sets or removes one pool, and checks that nothing else changes. Returns that pool's machines."""
        machines = self.settled()
        before = self.operator.stored()
        workers = {key: it for key, it in sorted((self.operator.properties["Workers"] | {name: pool}).items()) if it}
        self.apply(path, {"Workers": workers}, accepts=pool is None)
        remaining = self.settled()
        after = self.operator.stored()
        changed = {it for it in before | after if before.get(it) != after.get(it)}
        assert changed == {"cluster/prod", f"group/prod-{name}"}, f"{path}: {changed}"
        machines.pop(f"prod-{name}", None)
        own = remaining.pop(f"prod-{name}", set())
        assert remaining == machines, f"{path}: {machines} became {remaining}"
        return own

    def specs(self):
        return {name: it for name, it in self.operator.stored().items() if not name.startswith("secret/")}

    def go_through_changes(self, path, pool, unsupported):
        """Returns the stored specs after each step.

        The cluster has the pools `batch` and `general`. `pool` has the provider's fields for a third, and `unsupported` is the name of
        a field of a pool that the provider lacks, with a value.
        """
        first = self.change(path, "extra", pool | {"Size": 1})
        history = [self.specs()]
        grown = self.change(path, "extra", pool | {"Size": 3})
        assert first < grown
        history.append(self.specs())
        self.check_refusals(path, pool, unsupported)
        self.apply(path, {})
        assert self.specs() == history[-1]
        assert self.change(path, "extra", pool | {"Size": 2}) < grown
        history.append(self.specs())
        self.change(path, "extra", None)
        history.append(self.specs())
        self.apply(path, {"ControlPlane": self.single_control_plane()}, accepts=True)
        history.append(self.specs())
        assert history[-1][f"group/{CONTROL_PLANE}"][2]["properties"]["Allocation"] == {"Size": 1}
        return history

    def single_control_plane(self):
        return self.operator.properties["ControlPlane"] | {"Size": 1}

    def check_refusals(self, path, pool, unsupported):
        """Each file also adds a pool, which must not be stored either."""
        properties = self.operator.properties

        def with_pool(**fields):
            return {"Workers": properties["Workers"] | {"more": pool | {"Size": 1} | fields}}

        field, value = unsupported
        for fields, words in [
            ({"Swarm": {"AddressPool": "10.64.0.0/12"}}, "Swarm.AddressPool cannot change from `10.192.0.0/12` to `10.64.0.0/12`"),
            (with_pool(**{field: value}), f"Workers.more.{field}: `{properties['Provider']['Plugin']}` does not support this field"),
            ({"ControlPlane": self.single_control_plane()}, "one control-plane machine, the loss of that machine is the loss of the cluster"),
            ({"Access": properties["Access"] | {"SSHKey": OTHER_KEY}}, "Access.SSHKey"),
            (with_pool(Updating={"MaxSurge": "many"}), "Workers.more.Updating.MaxSurge"),
        ]:
            self.operator.refuses(with_pool() | fields, words, [path])
        # Applying a saved plan is the consent to its deletions.
        if path != "plan":
            workers = {name: it for name, it in with_pool()["Workers"].items() if name != "general"}
            self.operator.refuses({"Workers": workers}, "prod-general", [path])

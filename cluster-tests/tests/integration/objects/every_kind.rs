//! Each kind of the registry with each generic command.

use super::*;

/// The properties of each kind. `%` stands for a number that can change.
pub(super) fn properties(kind: &str) -> &'static str {
    match kind {
        "group" => {
            "{Allocation: {Size: 1}, Instance: {Plugin: simulator/compute, Properties: {v: %}}, Flavor: {Plugin: vanilla}}"
        }
        "autoscaler" => {
            "{Groups: [web], Min: 1, Max: %, Schedules: [{Start: '0 8 * * *', End: '0 9 * * *', Min: 1}]}"
        }
        "enrollment" => "{List: web, Instance: {Plugin: simulator/net, Properties: {v: %}}}",
        "gc" => {
            "{Model: swarm, InstanceObserver: {plugin: simulator/disk, KeySelector: k%}, NodeObserver: {plugin: simulator/disk, KeySelector: k}}"
        }
        "ingress" => {
            "[{L4Plugin: simulator/lb1, Routes: [{LoadBalancerPort: 80, LoadBalancerProtocol: tcp, Port: %, Protocol: tcp}]}]"
        }
        "inventory" => "{all: [{plugin: simulator/disk, Select: {v: v%}}]}",
        "pool" => "{plugin: simulator/net, count: 1, properties: {v: %}}",
        "resource" => "{net: {plugin: simulator/net, properties: {v: %}}}",
        other => panic!("add an example of the kind `{other}`"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_kind_works_with_each_generic_command() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, &group("web", 1, "v1").replace("Size: 1", "Min: 1, Max: 99"));
    // A `cluster` cannot be applied without its machines, nor paused or deleted by the generic commands.
    assert!(run(&cluster, 0, "explain cluster", "").contains("ControlPlane"));
    assert!(run(&cluster, 0, "explain cluster.Kubernetes.Properties.Install", "").contains("Checksums"));
    for kind in model::objects::KINDS.iter().map(|it| it.name).filter(|it| *it != "cluster").chain(["group"])
    {
        let spec = |number| {
            format!(
                "kind: {kind}\nmetadata: {{name: it}}\nproperties: {}\n",
                properties(kind).replace('%', number)
            )
        };
        let check = |code, line: &str, input: &str, expected: &str| {
            let printed = run(&cluster, code, &line.replace("NAME", &format!("{kind}/it")), input);
            assert!(printed.contains(expected), "{kind}: {line}: {printed}");
            printed
        };
        check(0, &format!("explain {kind}"), "", "FIELD");
        check(0, "apply - --wait --applyset prod --note first", &spec("41"), "revision 1");
        check(2, "plan - --detailed-exitcode", &spec("42"), "  ~ properties");
        check(2, "diff - --detailed-exitcode", &spec("42"), "42");
        let saved = check(0, "plan - --out -", &spec("42"), "PlanFile");
        check(0, "apply --plan - --wait", &saved, "revision 2");
        check(0, "plan - --applyset prod --prune", &group("other", 0, "v1"), "Prune");
        for (code, line, expected) in [
            (0, "rollout history NAME", "(note: first)"),
            (0, "rollout history NAME --revision 2", "42"),
            (0, "group diff NAME", "41"),
            (0, "rollout undo NAME --wait", "revision 3"),
            (0, "get NAME --spec", "41"),
            (0, "rollout status NAME --wait", "Revision 3"),
            (0, "events NAME", "revision 3"),
            (0, "describe NAME -o json", "Converged"),
            (0, "wait NAME --timeout 0", "converged"),
            (0, "delete NAME --dry-run", "would be deleted"),
            (0, "pause NAME --wait", "paused"),
            (1, "wait NAME", "is paused"),
            (0, "wait NAME --for=condition=Paused", "condition met"),
            (0, "get NAME", "Paused"),
            (0, "status", "Paused"),
            (0, "why NAME", "paused"),
            (0, "resume NAME --wait", "resumed"),
            (0, "protect NAME", "is on"),
            (6, "delete NAME --yes", "deletion protection"),
            (0, "unprotect NAME", "is off"),
            (0, "get NAME -o json", r#""type":"Converged""#),
        ] {
            check(code, line, "", expected);
        }
        let before = ids(&cluster).await;
        check(
            0,
            "apply - --wait",
            &spec("41").replace("name: it", "name: it2, renamedFrom: it"),
            "rename from",
        );
        check(0, "rollout history NAME2", "", "(note: first)");
        assert_eq!(ids(&cluster).await, before, "{kind}");
        check(0, "delete NAME2 --yes --wait", "", "deleted");
    }
}

//! An example in the help of every command.

use clap::Command;

/// Each command that runs, and how it is called.
const EXAMPLES: &[&str] = &[
    "cluster init prod.yaml --provider hetzner --flavor kubernetes",
    "cluster versions",
    "cluster create prod.yaml",
    "cluster adopt prod.yaml",
    "cluster release prod.yaml --dry-run",
    "cluster render prod.yaml",
    "cluster login prod.yaml",
    "cluster trust prod.yaml 4711=SHA256:Nh0Me49Zh9fDw/VYUfq43IJmI1T+XrjiYONPND8GzaM",
    "cluster tunnel prod.yaml -L 8080:prod-general/0:80",
    "cluster update-credentials prod.yaml",
    "cluster backup prod.yaml",
    "cluster backups prod.yaml",
    "cluster restore prod.yaml --key-file prod.key",
    "cluster recover prod.yaml",
    "cluster upgrade prod.yaml",
    "cluster rotate prod.yaml",
    "cluster rotate prod.yaml --only backup-key,logins",
    "cluster drill prod.yaml --junit drill.xml",
    "cluster take-backup take",
    "cluster delete prod.yaml",
    "cluster refresh prod",
    "ssh prod-general/0",
    "ssh prod-control-plane/1 -- sudo journalctl -u infrakit",
    "init web.yaml --provider docker",
    "init --kind ingress --name web",
    "init workers.yaml --provider qemu --flavor swarm --image /images/debian.qcow2",
    "validate -R specs/",
    "explain Updating.MaxSurge",
    "explain docker.PullPolicy",
    "plan web.yaml",
    "plan -R specs/ --applyset prod --prune --detailed-exitcode",
    "apply web.yaml --wait --note v1.2",
    "apply -R specs/ --applyset prod --prune --yes",
    "diff web.yaml",
    "diff web 2 5",
    "edit web --wait",
    "edit autoscaler/web",
    "scale web 5 --wait",
    "scale group/web --replicas 2 --dry-run",
    "wait web ingress/web --timeout 5m",
    "wait -f stack.yaml --for=delete",
    "logs web/0 --follow",
    "logs web --tail 50",
    "whoami",
    "context use prod",
    "plugin kinds docker",
    "manager ls",
    "manager inspect m2",
    "manager promote m4 --wait",
    "manager demote m4",
    "manager rm m4",
    "manager transfer-leadership m2",
    "get all",
    "get groups,ingresses",
    "get group web -o yaml",
    "get ingress/web --spec",
    "describe resource/base",
    "delete ingress/web",
    "delete -f stack.yaml --yes --wait",
    "inventory > inventory.json",
    "inventory web --format prometheus --port 9100",
    "instance logs web/0 --follow",
    "instance describe web/0",
    "dev",
    "dev web.yaml --listen 127.0.0.1:7711",
    "boot --state-dir /var/lib/infrakit-boot",
    "agent run",
    "bootstrap cluster.yaml",
    "bootstrap cluster.yaml --var workers=5 --disposable-seed",
    "manager start --name m1 --data-dir m1 --listen 10.0.0.1:7701 --bootstrap",
    "manager lock --data-dir /var/lib/infrakit",
    "manager unlock --data-dir /var/lib/infrakit --unlock-key-file key",
    "plugin start simulator vanilla docker:docker-west",
    "plugin stop simulator",
    "up web.yaml",
    "context set prod 127.0.0.1:24864",
    "context current",
    "plugin ls",
    "plugin test simulator",
    "schema show docker",
    "schema show web.yaml > web.schema.json",
    "template web.yaml --var size=5",
    "group plan web.yaml",
    "group plan web.yaml --out web.plan",
    "group commit web.yaml --wait",
    "group commit --plan web.plan --wait",
    "group ls",
    "group describe web --watch",
    "group inspect web > web.yaml",
    "group diff web",
    "group diff web 2 5",
    "group diff --file web.yaml",
    "group scale web 5 --wait",
    "group resolve web 3 --absent",
    "group adopt web i-0123 i-0124",
    "group destroy-strays web i-0125",
    "group pause web",
    "group resume web",
    "group free web",
    "group watch cattle.json",
    "group update cattle2.json",
    "rollout status web",
    "rollout pause web",
    "rollout resume web",
    "rollout promote web",
    "rollout abort web",
    "rollout restart web --wait",
    "rollout undo web --to-revision 2 --wait",
    "rollout history web --revision 2",
    "group destroy web --wait",
    "instance ls simulator/compute --tag infrakit.group=web",
    "instance describe simulator/compute i-0123",
    "instance provision simulator/compute instance.yaml",
    "instance validate simulator/compute properties.yaml",
    "instance destroy simulator/compute i-0123",
    "pause autoscaler/web",
    "resume autoscaler/web",
    "protect resource/base",
    "unprotect resource/base",
    "instance replace web/3",
    "instance restart web/3",
    "instance protect web/0",
    "instance unprotect web/0",
    "instance ignore web/3",
    "instance unignore web/3",
    "instance preserve web/3",
    "instance drain web/3",
    "instance activate web/3",
    "instance confirm-loss vol-0123",
    "instance destroy web/3 --shrink",
    "instance forget-volume web/3 volume/db",
    "flavor validate vanilla properties.yaml --size 3",
    "flavor prepare vanilla properties.yaml --logical-ids db-1,db-2",
    "flavor healthy vanilla properties.yaml simulator i-0123",
    "local",
    "local simulator/compute describe --tags infrakit.group=web",
    "local group/groups commit-group --pretend web.yaml",
    "local simulator/lb1 routes add 80 8080",
    "node ls",
    "node inspect m2",
    "node promote m4",
    "node demote m4",
    "node rm m4",
    "node transfer-leadership m2",
    "status",
    "operator raft list-peers",
    "operator raft remove-peer m3",
    "operator raft transfer-leader",
    "operator raft snapshot cluster.backup",
    "events web --last 20",
    "watch web",
    "top",
    "ui",
    "ui --role viewer --expires 720h --no-open",
    "why web",
    "why web/3",
    "why i-0123",
    "doctor",
    "token create --role operator --expires 24h",
    "token create --role operator --name deploy --login-expires 8h",
    "token ls",
    "token logins",
    "token rotate 0123456789abcdef",
    "token revoke 0123456789abcdef",
    "login m1.example.com:7701 --token-file token",
    "context ls",
    "context export certs",
    "context update default 10.0.0.7:7701",
    "context rm default",
    "ca show",
    "ca rotate",
    "secret set password --file password.txt",
    "secret ls",
    "secret rm password",
    "cluster invite ann",
    "cluster invite ann --kubeconfig ann.kubeconfig",
    "cluster invite --oidc",
    "cluster join -",
    "cluster users",
    "token revoke --unnamed",
    "kubeconfig control-plane --expires 1h --file admin.kubeconfig",
    "tfstate ls",
    "tfstate get web",
    "tfstate unlock web 3a51dc6d-d717-5f69-7351-4d2d959adf1d",
    "tfstate rm web",
    "backup cluster.backup --key-file cluster.key",
    "backup --check cluster.backup --key-file cluster.key",
    "backup --export-key cluster.key",
    "restore cluster.backup --key-file cluster.key --data-dir /var/lib/infrakit --name m1",
    "recover --data-dir /var/lib/infrakit --dry-run",
    "playbook add example deploy/examples/playbook",
    "playbook add example https://example.com/playbooks/index.yml --allow https://example.com/keys",
    "playbook ls",
    "playbook run example",
    "playbook run example greet --help",
    "playbook run example greet --name Ann",
    "playbook update example",
    "playbook rm example",
    "use example greet --name Ann",
    "var ls",
    "var get infrakit/max-instances",
    "var rm infrakit/max-instances",
    "var set infrakit/max-instances 500",
    "util init cluster.yaml --var workers=5 > user-data",
    "util track --instance simulator/compute --tag infrakit.group=web",
    "util fileserver --listen 10.0.0.1:8080 scripts",
    "x maxlife web 720h",
    #[cfg(feature = "remoteboot")]
    "x remoteboot --enableDHCP --adapter eth1 --startAddress 10.0.0.100 images/os",
    "util mux --listen 127.0.0.1:24864",
    "completion bash --dynamic > ~/.local/share/bash-completion/completions/infrakit",
    "man man1",
    "version",
];

/// Adds to each command the examples that begin with it.
pub(crate) fn add(command: Command) -> Command {
    with(command, "")
}

fn with(mut command: Command, path: &str) -> Command {
    let names: Vec<String> = command.get_subcommands().map(|it| it.get_name().to_owned()).collect();
    for name in &names {
        let path = if path.is_empty() { name.clone() } else { format!("{path} {name}") };
        command = command.mut_subcommand(name, |inner| with(inner, &path));
    }
    if !names.is_empty() {
        return command;
    }
    let own = |it: &&&str| it.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '));
    let lines: Vec<String> = EXAMPLES.iter().filter(own).map(|it| format!("  infrakit {it}")).collect();
    match lines.is_empty() {
        true => command,
        false => command.after_help(format!("Example:\n{}", lines.join("\n"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command;

    fn every(command: &Command, path: &str, check: &mut impl FnMut(&str, &Command)) {
        for inner in command.get_subcommands().filter(|it| it.get_name() != "help") {
            let path = format!("{path} {}", inner.get_name());
            check(path.trim(), inner);
            every(inner, &path, check);
        }
    }

    #[test]
    fn every_command_has_an_example_and_every_argument_a_sentence() {
        let mut lacking = Vec::new();
        every(&command(), "", &mut |path, command| {
            if command.get_subcommands().next().is_none() && command.get_after_help().is_none() {
                lacking.push(format!("{path}: an example"));
            }
            for arg in command.get_arguments().filter(|arg| arg.get_help().is_none() && !arg.is_hide_set()) {
                lacking.push(format!("{path}: {}", arg.get_id()));
            }
        });
        assert!(lacking.is_empty(), "{lacking:#?}");
    }

    #[test]
    fn every_example_can_be_typed() {
        for example in EXAMPLES {
            let typed = example.split(" > ").next().unwrap_or_default();
            let words = std::iter::once("infrakit").chain(typed.split_whitespace());
            let parsed = command().try_get_matches_from(words);
            assert!(
                parsed.is_ok(),
                "{example}: {}",
                parsed.err().map(|it| it.to_string()).unwrap_or_default()
            );
        }
    }
}

//! The page on what each provider supports in a `cluster`.

use builtin::{GENERIC, UNSUITABLE, blueprint_of};

const INTRODUCTION: &str = "# Cluster providers

What each plugin supports in a [cluster's file](../clusters.md). Every provider has both orchestrators, pools, autoscaling and raw `Properties`.

**Nothing was run against a real account.** The test machines are containers with Debian 13, systemd and sshd. They run the real Docker, kubeadm, etcd and
CoreDNS, but stand-ins for Flannel, the cloud controllers and the CSI drivers.

| Plugin | Creates a network | [Cloud firewall](../security.md#ports) | API load balancer | `Type` | `Image` | `Spot` | [Cloud controller](../cloud-controllers.md) | Whole clusters were created on |
|---|---|---|---|---|---|---|---|---|
";

fn verification(plugin: &str) -> &'static str {
    match plugin {
        "aws" => "the moto emulator, with enforced security groups; both orchestrators",
        "hetzner" => {
            "a fake that Hetzner's schema and SDK check, with enforced firewalls; both orchestrators"
        }
        "docker" => "a real engine with cgroup v1; both orchestrators",
        "ssh" => "hosts with a real sshd; both orchestrators",
        "digitalocean" => {
            "a fake that DigitalOcean's schema and SDK check, with enforced firewalls; both orchestrators"
        }
        _ => "not run",
    }
}

pub(super) fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    for plugin in builtin::BLUEPRINTS.iter().map(|it| it.0).chain(GENERIC) {
        let has = blueprint_of(plugin).expect("it is suitable").features();
        let cells = [
            has.network,
            has.firewall,
            has.load_balancer,
            !has.machine_types.is_empty(),
            has.image.is_some(),
            has.spot,
            has.cloud_controller,
        ];
        let cells = cells.map(|it| if it { "yes" } else { "no" }).join(" | ");
        page += &format!("| [`{plugin}`](../plugins/{plugin}.md) | {cells} | {} |\n", verification(plugin));
    }
    page += "\nWith `exec`, `libvirt` or a plugin of your own, the image must contain that program. These plugins are refused:\n\n";
    page + &UNSUITABLE.map(|(plugin, why)| format!("* `{plugin}` {why}.\n")).concat()
}

//! The instance plugins for which `infrakit init` has a starter.

use clap::ValueEnum;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Provider {
    Docker,
    Simulator,
    Qemu,
    Libvirt,
    Incus,
    Vagrant,
    Terraform,
    Aws,
    Openstack,
    Google,
    Digitalocean,
    Hetzner,
    Azure,
    Vsphere,
    Maas,
    Redfish,
    Aliyun,
    Ibmcloud,
    Ionos,
    Sakuracloud,
    Oneview,
    Rackhd,
    Packet,
}

const UBUNTU_AMI: &str =
    "resolve:ssm:/aws/service/canonical/ubuntu/server/24.04/stable/current/amd64/hvm/ebs-gp3/ami-id";

impl Provider {
    /// Whether its plugin can pass a flavor's boot data to a machine.
    pub(super) fn takes_boot_data(self) -> bool {
        !matches!(self, Self::Oneview | Self::Rackhd)
    }

    /// Whether its plugin refuses IP addresses as logical IDs.
    pub(super) fn refuses_addresses(self) -> bool {
        matches!(self, Self::Azure | Self::Digitalocean | Self::Hetzner | Self::Packet | Self::Vsphere)
    }

    /// For a provider of the user's own physical machines, how long one may take to boot or to be installed.
    pub(super) fn hardware_deadline(self) -> Option<&'static str> {
        match self {
            Self::Maas | Self::Oneview | Self::Rackhd => Some("1h"),
            Self::Redfish => Some("20m"),
            _ => None,
        }
    }

    /// When the boot script runs, as the end of a sentence in the starter.
    pub(super) fn boot_script_timing(self) -> &'static str {
        match self {
            Self::Google => "runs at every boot of a member",
            Self::Redfish => "the image must run from /infrakit/user-data at every start",
            _ => "runs once in each new member",
        }
    }

    /// Its `Instance` section, an example of an image, and the arguments with which its plugin starts.
    pub(super) fn parts(self) -> (&'static str, &'static str, &'static str) {
        const DISK: &str = "/var/lib/images/debian-12-generic-amd64.qcow2";
        match self {
            Self::Docker => (include_str!("docker.yaml"), "nginx:1.27", "docker"),
            Self::Simulator => (include_str!("simulator.yaml"), "v1", "simulator"),
            Self::Qemu => (include_str!("qemu.yaml"), DISK, "qemu --set dir=./machines"),
            Self::Libvirt => (include_str!("libvirt.yaml"), DISK, "libvirt --set uris=qemu:///system"),
            Self::Incus => (include_str!("incus.yaml"), "debian-12-cloud", "incus"),
            Self::Vagrant => {
                (include_str!("vagrant.yaml"), "debian/bookworm64", "vagrant --set dir=./machines")
            }
            Self::Terraform => (include_str!("terraform.yaml"), "v1", "terraform --set dir=./terraform"),
            Self::Aws => (
                include_str!("aws.yaml"),
                UBUNTU_AMI,
                "aws --set types=ec2-instance --set namespace=infrakit.cluster=prod",
            ),
            Self::Openstack => (include_str!("openstack.yaml"), "debian-12", "openstack"),
            Self::Google => (
                include_str!("google.yaml"),
                "projects/debian-cloud/global/images/family/debian-12",
                "google --set zone=europe-west1-b",
            ),
            Self::Digitalocean => (include_str!("digitalocean.yaml"), "debian-13-x64", "digitalocean"),
            Self::Hetzner => (include_str!("hetzner.yaml"), "debian-12", "hetzner"),
            Self::Azure => (
                include_str!("azure.yaml"),
                "Debian:debian-12:12-gen2:latest",
                "azure --set resource-group=my-group",
            ),
            Self::Vsphere => {
                (include_str!("vsphere.yaml"), "templates/debian-12", "vsphere --set datacenter=DC0")
            }
            Self::Maas => (include_str!("maas.yaml"), "noble", "maas"),
            Self::Redfish => (
                include_str!("redfish.yaml"),
                "/var/lib/images/os",
                "redfish --set machines=machines.yaml --set dir=./redfish --set netboot-listen=0.0.0.0:8080",
            ),
            Self::Aliyun => (
                include_str!("aliyun.yaml"),
                "debian_12_11_x64_20G_alibase_20250825.vhd",
                "aliyun --set region=cn-hangzhou",
            ),
            Self::Ibmcloud => {
                (include_str!("ibmcloud.yaml"), "r010-replace-this", "ibmcloud --set region=eu-de")
            }
            Self::Ionos => {
                (include_str!("ionos.yaml"), "debian:12", "ionos --set datacenter=my-datacenter-id")
            }
            Self::Sakuracloud => (include_str!("sakuracloud.yaml"), "ubuntu", "sakuracloud --set zone=is1a"),
            Self::Oneview => (include_str!("oneview.yaml"), "my-template", "oneview"),
            Self::Rackhd => (
                include_str!("rackhd.yaml"),
                "Graph.InstallUbuntu",
                "rackhd --set endpoint=http://rackhd.example:9090",
            ),
            Self::Packet => (
                include_str!("packet.yaml"),
                "ubuntu_24_04",
                "packet --set endpoint=https://metal.example/metal/v1",
            ),
        }
    }
}

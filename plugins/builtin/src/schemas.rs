//! The schema of each kind says what its plugins do with the same properties.

use std::collections::BTreeMap;

use boon::{Compiler, Schemas};
use serde_json::{Value, json};
use spi::{Class, Directory, Flavors, Instances, interface};
use types::{Allocation, Opaque};

use crate::{KINDS, kind};

fn accepts(schema: &Value, properties: &Value) -> Result<(), String> {
    let (mut schemas, mut compiler) = (Schemas::new(), Compiler::new());
    compiler.add_resource("kind.json", schema.clone()).expect("it has a name");
    let index = compiler.compile("kind.json", &mut schemas).unwrap_or_else(|error| panic!("{error}"));
    schemas.validate(properties, index).map_err(|error| error.to_string())
}

/// The object of a plugin, properties that it accepts, and some that it refuses.
type Case = (&'static str, &'static [&'static str], &'static [&'static str]);

/// What every plugin that is built on the cloud driver refuses.
const NOT_PROPERTIES: &[&str] = &["3", r#"{"Colour": "red"}"#];

fn cases(kind: &str) -> Option<Case> {
    Some(match kind {
        "aws" => (
            "aws/ec2-instance",
            &[
                r#"{"RunInstancesInput": {"ImageId": "a"}, "InstanceTypes": ["b"], "Spot": {}}"#,
                r#"{"CreateVpcInput": {}}"#,
            ],
            &["3", r#"{"Subnets": "a"}"#, r#"{"Spot": {"Price": "1"}}"#, r#"{"CreateVpcInput": 3}"#],
        ),
        "openstack" => (
            "openstack",
            &[r#"{"Image": "a", "Flavor": "b", "Networks": ["c"]}"#],
            &[
                "{}",
                r#"{"Image": "a", "Flavor": 1}"#,
                r#"{"Image": "a", "Flavor": "b", "BootVolumeSize": 0}"#,
            ],
        ),
        "combo" => (
            "combo",
            &[r#"[{"Plugin": "vanilla"}]"#, r#"{"Flavors": [{"Plugin": "vanilla", "Properties": {}}]}"#],
            &["{}", r#"[{"Properties": {}}]"#, r#"[{"Plugin": "vanilla", "Property": 1}]"#, "3"],
        ),
        "docker" => (
            "docker",
            &[
                r#"{"Config": {"Image": "x", "Env": ["A=b"], "ExposedPorts": {"80/tcp": {}}, "Entrypoint": null}}"#,
                r#"{"Config": {"Image": "x"}, "HostConfig": {"Memory": 1, "PortBindings": {"80/tcp": [{"HostPort": "1"}]},
                    "RestartPolicy": {"Name": "always"}}, "NetworkAttachments": [{"Name": "n"}], "Tags": {"a": "b"}}"#,
            ],
            &[
                "{}",
                r#"{"Config": {}}"#,
                r#"{"Config": {"Image": "x", "Memory": 1}}"#,
                r#"{"Config": {"Image": "x", "HostConfig": {}}}"#,
                r#"{"Config": {"Image": "x"}, "HostConfig": {"Memory": "1g"}}"#,
                r#"{"Config": {"Image": "x"}, "HostConfig": {"RestartPolicy": {"Name": "ever"}}}"#,
                r#"{"Config": {"Image": "x"}, "NetworkAttachments": [{"Driver": "bridge"}]}"#,
            ],
        ),
        "exec" => ("exec", &["{}", "3", "null"], &[]),
        "file" => ("file", &["{}", "3", "null"], &[]),
        "incus" => (
            "incus",
            &[
                r#"{"source": {"type": "image", "alias": "x"}, "config": {"limits.cpu": "2"}}"#,
                r#"{"type": "container", "source": {"type": "none"}, "devices": {"eth0": {"type": "nic"}}}"#,
            ],
            &[
                "{}",
                r#"{"source": {}}"#,
                r#"{"source": {"type": "image"}, "type": "vm"}"#,
                r#"{"source": 3}"#,
            ],
        ),
        "qemu" => (
            "qemu",
            &[
                r#"{"image": "/dev/null"}"#,
                r#"{"kernel": "/dev/null", "cpus": 2, "disk_size": 3, "ports": [22]}"#,
            ],
            &[
                "3",
                r#"{"image": 3}"#,
                r#"{"image": "/dev/null", "cpus": 0}"#,
                r#"{"image": "/dev/null", "machine": "mac"}"#,
            ],
        ),
        "selector" => {
            ("selector/spread", &["null", r#"{"file": {"a": 1}}"#, r#"{"default": null}"#], &["3", "[]"])
        }
        "simulator" => (
            "simulator/compute",
            &["{}", r#"{"image": "v1", "simulator_cap": 3, "simulator_state": "failed 1"}"#],
            &["3", r#"{"simulator_cap": "3"}"#, r#"{"simulator_cap": -1}"#, r#"{"simulator_delay": 3}"#],
        ),
        "swarm" => (
            "swarm/worker",
            &[
                r#"{"SwarmJoinIP": "10.0.0.1"}"#,
                r#"{"SwarmJoinIP": "10.0.0.1", "EngineLabels": {"a": "b"}, "Attachments": {"*": [{"ID": "a", "Type": "b"}]},
                    "Docker": {"Host": "tcp://10.0.0.1:2376", "TLS": {"InsecureSkipVerify": true}}}"#,
            ],
            &[
                "{}",
                r#"{"SwarmJoinIP": 3}"#,
                r#"{"SwarmJoinIP": "10.0.0.1", "Docker": {"TSL": {}}}"#,
                r#"{"SwarmJoinIP": "10.0.0.1", "Attachments": {"*": [{"ID": "a"}]}}"#,
            ],
        ),
        "terraform" => (
            "terraform",
            &[
                r#"{"resource": {"terraform_data": {"m": {}}}}"#,
                r#"{"resource": {"aws_instance": {"m": {"ami": "x"}}, "aws_eip": {"ip": {"@scope": "@dedicated"}}}}"#,
            ],
            &[
                "{}",
                "3",
                r#"{"resource": {"aws_instance": 3}}"#,
                r#"{"resource": {"aws_instance": {"m": "x"}}}"#,
            ],
        ),
        "vagrant" => (
            "vagrant",
            &[r#"{"Box": "x"}"#, r#"{"Box": "x", "CPUs": 2, "Memory": 512, "Options": {"a": 1}}"#],
            &["{}", r#"{"Box": ""}"#, r#"{"Box": "x", "CPUs": "2"}"#],
        ),
        "vanilla" => (
            "vanilla",
            &[
                "{}",
                r#"{"Init": ["a"], "Tags": {"a": "b"}, "Attachments": [{"ID": "a", "Type": "b"}],
                    "Health": {"TCP": "{IP}:80", "Timeout": "2s", "Grace": "1m"}}"#,
            ],
            &[
                r#"{"Init": "a"}"#,
                r#"{"Inti": []}"#,
                r#"{"Attachments": [{"ID": "a"}]}"#,
                r#"{"Health": {"TCP": 80}}"#,
            ],
        ),
        "kubernetes" => (
            "kubernetes/manager",
            &[
                r#"{"KubeClusterID": "a", "Version": "1.34.3", "Taints": [], "Kubeadm": {"KubeletConfiguration": {"maxPods": 9}}}"#,
            ],
            &[
                r#"{"KubeClusterID": "a"}"#,
                r#"{"KubeClusterID": "a", "Version": 1.34}"#,
                r#"{"KubeClusterID": "a", "Version": "1.34.3", "KubeBindPort": 0}"#,
                r#"{"KubeClusterID": "a", "Version": "1.34.3", "Kubeadm": {"Kubelet": {}}}"#,
            ],
        ),
        "zookeeper" => (
            "zookeeper",
            &["{}", r#"{"Type": "member", "UseDocker": true, "Password": "x"}"#],
            &[r#"{"Type": "observer"}"#, r#"{"Password": ""}"#, r#"{"UseDocker": "yes"}"#, r#"{"Size": 3}"#],
        ),
        "google" => (
            "google",
            &[r#"{"MachineType": "a", "Disks": [{"Boot": true, "Image": "b"}], "Spot": true}"#],
            NOT_PROPERTIES,
        ),
        "digitalocean" => (
            "digitalocean",
            &[r#"{"region": "fra1", "size": "s", "image": {"Slug": "a"}, "ssh_keys": [1, "b"]}"#],
            NOT_PROPERTIES,
        ),
        "hetzner" => (
            "hetzner",
            &[
                r#"{"server_type": "cx23", "image": "a", "networks": [1], "public_net": {"enable_ipv4": false}}"#,
            ],
            NOT_PROPERTIES,
        ),
        "azure" => (
            "azure",
            &[
                r#"{"Location": "a", "Size": "b", "Image": "c:d:e:f", "Subnet": "n/s", "SSHPublicKeys": ["k"], "Spot": true}"#,
            ],
            NOT_PROPERTIES,
        ),
        "vsphere" => (
            "vsphere",
            &[r#"{"Datastore": "a", "Hostname": "b", "Template": "c", "CPUs": 2, "vmPrefix": "d"}"#],
            NOT_PROPERTIES,
        ),
        "maas" => ("maas", &[r#"{"DistroSeries": "noble", "Tags": ["a"], "MinMemory": 1}"#], NOT_PROPERTIES),
        "redfish" => ("redfish", &[r#"{"boot": {"prefix": "/a"}, "pool": "b"}"#], NOT_PROPERTIES),
        "ssh" => ("ssh", &["null", "{}", r#"{"Pool": "", "Reset": ["true"]}"#], NOT_PROPERTIES),
        "aliyun" => (
            "aliyun",
            &[
                r#"{"CreateInstanceArgs": {"ImageId": "a", "InstanceType": "b", "VSwitchId": "c", "SecurityGroupId": "d", "SystemDisk": {"Size": 40}}}"#,
            ],
            NOT_PROPERTIES,
        ),
        "ibmcloud" => (
            "ibmcloud",
            &[r#"{"Profile": "a", "Image": "b", "Zone": "c", "Subnet": "d", "Spot": true}"#],
            NOT_PROPERTIES,
        ),
        "ionos" => ("ionos", &[r#"{"Image": "a", "FixedServerSize": "M", "SSHKey": "b"}"#], NOT_PROPERTIES),
        "sakuracloud" => {
            ("sakuracloud", &[r#"{"OSType": "ubuntu", "Core": 2, "SSHKeyIDs": [1]}"#], NOT_PROPERTIES)
        }
        "oneview" => ("oneview", &[r#"{"TemplateName": "a"}"#], NOT_PROPERTIES),
        "rackhd" => (
            "rackhd",
            &[r#"{"SKUName": "a", "Workflow": {"name": "b", "options": {"defaults": {"c": 1}}}}"#],
            NOT_PROPERTIES,
        ),
        "packet" => {
            ("packet", &[r#"{"plan": "a", "facility": "b", "operating_system": "c"}"#], NOT_PROPERTIES)
        }
        "image" => {
            ("image", &[r#"{"Sources": {"disk": "/a"}, "Register": {"Source": "disk"}}"#], NOT_PROPERTIES)
        }
        _ => return None,
    })
}

#[tokio::test]
async fn every_kind_accepts_and_refuses_what_its_schema_does() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| dir.path().join(name).display().to_string();
    let program = "#!/bin/sh\n[ \"$1\" = interfaces ] && echo instance || exit 64\n";
    std::fs::write(path("program"), program).expect("a program");
    let executable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(path("program"), executable).expect("it can be run");
    std::fs::write(path("machines.yaml"), "[]").expect("a file");
    let hosts = "- {name: a, address: 127.0.0.1, port: 9, host_key: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5}";
    std::fs::write(path("hosts.yaml"), hosts).expect("a file");
    let options = [
        ("ssh", "hosts", path("hosts.yaml")),
        ("file", "dir", path("files")),
        ("forward", "from", "time/streams/hr/1".to_owned()),
        ("forward", "to", "http://127.0.0.1:9/".to_owned()),
        ("haproxy", "config", path("haproxy.cfg")),
        ("traefik", "config", path("traefik.yaml")),
        ("tailer", "path", path("lines")),
        ("exec", "program", path("program")),
        ("selector", "spread", "file".to_owned()),
        ("redfish", "dir", path("claims")),
        ("redfish", "machines", path("machines.yaml")),
        ("packet", "endpoint", "http://127.0.0.1:9".to_owned()),
        ("image", "store", "s3".to_owned()),
        ("image", "container", "images".to_owned()),
        ("qemu", "dir", path("virtual")),
        ("incus", "socket", path("no-incus")),
        ("terraform", "dir", path("machines")),
        ("terraform", "program", path("no-terraform")),
        ("vagrant", "dir", path("boxes")),
        // No engine is asked.
        ("docker", "host", format!("unix://{}", path("no-engine"))),
        ("swarm", "host", format!("unix://{}", path("no-engine"))),
    ];
    let mut running = Vec::new();
    for kind in KINDS {
        let own = options.iter().filter(|(name, ..)| *name == kind.name);
        let own: BTreeMap<String, String> =
            own.map(|(_, key, value)| ((*key).to_owned(), value.clone())).collect();
        let plugin = crate::plugin(kind, kind.name, dir.path(), own, |_| None).await.expect(kind.name);
        running.push(spi::serve(dir.path(), kind.name, plugin).expect(kind.name));
        let client = Directory::new(dir.path()).find(&kind.name.into()).expect(kind.name).client();
        let serves_blueprint = client.hello().await.expect(kind.name).serves(interface::BLUEPRINT, "");
        assert_eq!(serves_blueprint, crate::blueprint_of(kind.name).is_ok(), "{}", kind.name);
    }
    // The address of a machine is a logical id for every flavor.
    let members = Allocation::LogicalIds([types::LogicalId::from("10.0.0.9")].into_iter().collect());
    for kind in KINDS {
        let (name, good, bad) = cases(kind.name).unwrap_or((kind.name, &[], &[]));
        let name = types::PluginName::new(name);
        let client = Directory::new(dir.path()).find(&name).expect(kind.name).client();
        let hello = client.hello().await.expect(kind.name);
        assert_eq!(hello.version(), Some(kind.schema.version()));
        let told = client.described().await.expect(kind.name);
        let schema = told.schema.expect("all of ours have one");
        assert_eq!(schema, kind.schema.properties());
        assert_eq!(schema["$schema"], "https://json-schema.org/draft/2020-12/schema");
        let takes_properties =
            [interface::INSTANCE, interface::FLAVOR].iter().any(|it| hello.serves(it, name.subtype()));
        assert_eq!(takes_properties, !good.is_empty(), "{name} has cases here if it takes properties");
        let takes = async |text: &str| {
            let properties = Opaque::from_json(text);
            let valid = match hello.serves(interface::INSTANCE, name.subtype()) {
                // Their validation would contact a cloud, or read an image.
                true if ["aws", "image", "openstack", "redfish"].contains(&kind.name) => {
                    kind.schema.check().expect("it has an offline check")(&properties, &members).map(drop)
                }
                true => client.instances(name.subtype()).validate(&properties).await,
                false => client.flavors(name.subtype()).validate(&properties, &members).await,
            };
            if let Err(error) = &valid {
                assert_eq!(error.class, Class::InvalidSpec, "{name}: {error}");
            }
            let value = serde_json::from_str(text).expect("JSON");
            let judged = accepts(&schema, &value);
            assert_eq!(
                judged.is_ok(),
                valid.is_ok(),
                "{name}: {text}\nschema: {judged:?}\nplugin: {valid:?}"
            );
            valid.is_ok()
        };
        for text in good {
            assert!(takes(text).await, "{name}: {text}");
        }
        for text in bad {
            assert!(!takes(text).await, "{name}: {text}");
        }
    }
}

/// Whoever reads a schema in an editor reads nothing else.
#[test]
fn every_property_of_ours_is_explained() {
    fn lacking(schema: &Value, path: &str, all: &mut Vec<String>) {
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            let path = format!("{path}.{name}");
            if field["description"].as_str().is_none_or(str::is_empty) {
                all.push(path.clone());
            }
            // Those of the engine are explained by its own manual.
            if !["docker.Config", "docker.HostConfig"].contains(&path.as_str()) {
                lacking(field, &path, all);
            }
        }
        for inner in ["items", "additionalProperties"].map(|it| &schema[it]) {
            if inner.is_object() {
                lacking(inner, path, all);
            }
        }
        schema["anyOf"].as_array().into_iter().flatten().for_each(|it| lacking(it, path, all));
    }
    let mut all = Vec::new();
    KINDS.iter().for_each(|kind| lacking(&kind.schema.properties(), kind.name, &mut all));
    assert!(all.is_empty(), "{all:#?}");
    let vanilla = kind("vanilla").expect("it is built in").schema.properties();
    assert_eq!(vanilla["properties"]["Health"]["properties"]["Timeout"]["default"], json!("3s"));
}

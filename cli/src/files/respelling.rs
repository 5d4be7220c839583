//! A spec file gives the same stored specs however it is spelled and saved.

use model::draft::{self, Yaml};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

/// Every value has its exact type, and many texts look like something else. A name of InfraKit's own fields begins in upper case,
/// or is in [`LOWER_CASE_FIELDS`].
const SPECS: &str = r#"
kind: cluster
metadata: {name: "no"}
properties:
  Swarm: {}
  Provider:
    Plugin: hetzner
    Location: nbg1
    Image: "6"
    Options: {rate-limit: "2.0"}
    Environment: [A_TOKEN]
    Hosts: [{name: "010", address: 192.0.2.1, port: 2222, zone: "1.10", jump: {address: a, port: 22, user: "007"}}]
    Properties: {FallbackTypes: ["1.10"], require_private_address: true}
  ControlPlane: {Size: 3, Architecture: arm64, LoadBalancer: false, Updating: {MaxSurge: 1, Windows: ["Mon-Fri 22:00-04:00"]}}
  Workers:
    name: {Min: 1, Max: 4, Labels: {a: "1.10", b: "2.0", c: "12345e7", d: "yes", e: "0x1F", f: "True", "on": "1_000", "1.10": "+1"}}
    "y": {Size: 2, MaxAge: never, Data: Discard, GPUs: {Count: 1, Model: "4090"}, Flavor: {Engine: {Version: "20.10"}}}
  Access: {SSHKey: key.pub, From: [203.0.113.7], PublicPorts: [80]}
  Backups: {To: /mnt/backups, Keep: 7, BeforeRollout: true}
  Notifications: {chat: {URL: "https://example.com/hook", Format: slack}}
  MaxAge: 2w
---
kind: cluster
metadata: {name: k}
properties:
  Kubernetes: {Version: "1.30", CNI: none, Properties: {Labels: {commit: "00123"}}}
  Provider: {Plugin: aws, Properties: {RunInstancesInput: {KeyName: "2024", BlockDeviceMappings: [{Ebs: {VolumeSize: 50}}]}}}
  Workers: {gpu: {Size: 0, Taints: ["gpu=1:NoSchedule"], Healing: {Replace: false}}}
  Access: {SSHKey: key.pub}
  Backups: none
---
kind: group
metadata: {name: "2024", import: ["1e3"]}
properties:
  Allocation: {LogicalIDs: ["01", "off"]}
  Instance:
    Plugin: docker
    Properties: {Config: {Image: "1.10", Cmd: [sleep, "010"], Env: [A=b], Tty: true}, HostConfig: {Memory: 1000000}, Tags: {"n": "1.0"}}
  Flavor:
    Plugin: combo
    Properties: [{Plugin: vanilla, Properties: {Init: ["echo a, b"], Tags: {build: "5e10"}}}]
  Updating: {Count: 2, OnFailure: Rollback, MaxFailureRatio: 0.1, Canary: {Count: 1}}
  Healing: {Start: true}
---
kind: ingress
metadata: {name: web}
properties:
- L4Plugin: haproxy
  Routes: [{LoadBalancerPort: 80, LoadBalancerProtocol: http, Port: 8080, Protocol: http}]
  Backends: {Groups: ["2024"], Instances: ["123"]}
  HealthChecks: [{BackendPort: 8080, Healthy: 3}]
options: {DrainTimeout: 5s}
---
kind: autoscaler
metadata: {name: web}
properties:
  Groups: [web]
  Max: 5
  DryRun: true
  Prometheus: [{URL: "http://p", Query: "1.50", Target: 0.5, Headers: {x-scope: "1.10"}}]
---
kind: resource
metadata: {name: base}
properties:
  "on": {plugin: hetzner/volume, properties: {size: 10, location: "1"}, tags: {v: "1.10"}, Import: "4711", HoldsData: true}
  vpc: {plugin: aws/ec2-vpc, properties: {CreateVpcInput: {AmazonProvidedIpv6CidrBlock: false}, Tags: {v: "3.0"}}}
  net: {plugin: docker/network, properties: {Internal: true, Labels: {v: "1.10"}}, Attachments: [{ID: "1.10", Type: disk}]}
---
kind: pool
metadata: {name: p}
properties: {count: 2, plugin: digitalocean, properties: {region: "1"}, Select: {v: "2.0"}}
---
kind: enrollment
metadata: {name: e}
properties: {List: [{ID: "1.10", Tags: {v: "1.10"}}, {ID: b}], Instance: {Plugin: dns, Labels: {v: "2.0"}}}
options: {DestroyOnTerminate: true, SourceParseErrPolicy: DisableDestroy}
---
kind: gc
metadata: {name: g}
properties:
  Model: swarm
  InstanceObserver: {plugin: docker, KeySelector: "1", Select: {v: "1.10"}}
  NodeObserver: {plugin: swarm/node, KeySelector: k}
  ModelProperties: {DockerNodeJoin: 3}
---
kind: inventory
metadata: {name: i}
properties: {all: [{plugin: docker, Select: {v: "1.10"}}]}
"#;

const LOWER_CASE_FIELDS: [&str; 9] =
    ["kind", "metadata", "properties", "options", "plugin", "tags", "count", "address", "port"];
/// The fields whose value is one of a few words.
const WORD_FIELDS: [&str; 9] =
    ["kind", "Architecture", "CNI", "Data", "Format", "MaxAge", "Backups", "OnFailure", "Protocol"];

struct Speller(StdRng);

impl Speller {
    fn pick(&mut self, forms: &[String]) -> String {
        forms.choose(&mut self.0).unwrap().clone()
    }

    fn any_case(&mut self, word: &str) -> String {
        self.pick(&[word.to_owned(), word.to_lowercase(), word.to_uppercase()])
    }

    fn any_quotes(&mut self, text: &str) -> String {
        let can_be_plain = text.chars().all(|it| it.is_ascii_alphanumeric() || "._+-/=".contains(it));
        let forms = [format!("'{text}'"), format!("\"{text}\""), text.to_owned()];
        self.pick(&forms[..if can_be_plain { 3 } else { 2 }])
    }

    /// What follows a key or a dash. `indent` is `None` within brackets.
    fn value(&mut self, value: &Value, path: &[&str], indent: Option<usize>) -> String {
        let name = path.last().copied().unwrap_or_default();
        let indent = indent.filter(|_| self.0.random_bool(0.7));
        let (below, line) = (indent.map(|it| it + 2), format!("\n{}", " ".repeat(indent.unwrap_or(0))));
        match value {
            Value::Array(items) if items.len() == 1 && name != "Properties" && self.0.random() => {
                self.value(&items[0], path, indent)
            }
            Value::Array(items) => {
                let items = Vec::from_iter(items.iter().map(|it| self.value(it, path, below)));
                match indent {
                    Some(_) => items.iter().map(|it| format!("{line}- {it}")).collect(),
                    None => format!("[{}]", items.join(", ")),
                }
            }
            Value::Object(map) if map.is_empty() => self.pick(&["{}".to_owned(), String::new()]),
            Value::Object(map) => {
                let mut entries = Vec::new();
                for (key, value) in map {
                    let value = self.value(value, &[path, &[key]].concat(), below);
                    entries.push(format!("{}: {value}", self.key(key, path)));
                }
                match indent {
                    Some(_) => entries.iter().map(|it| format!("{line}{it}")).collect(),
                    None => format!("{{{}}}", entries.join(", ")),
                }
            }
            Value::Bool(truth) => {
                let words = if *truth { ["true", "yes", "on"] } else { ["false", "no", "off"] };
                let word = self.pick(&words.map(str::to_owned));
                let word = self.any_case(&word);
                self.any_quotes(&word)
            }
            Value::String(word) if WORD_FIELDS.contains(&name) && word != "2w" => {
                let word = self.any_case(word);
                self.any_quotes(&word)
            }
            Value::String(text) => self.any_quotes(text),
            other => self.any_quotes(&other.to_string()),
        }
    }

    fn key(&mut self, key: &str, path: &[&str]) -> String {
        // The names in a plugin's properties are stored as they are spelled.
        let is_patch = path.contains(&"Workers") && path.contains(&"Flavor");
        let is_plugins = is_patch || path.iter().skip(1).any(|it| it.eq_ignore_ascii_case("Properties"));
        let is_field = key.starts_with(char::is_uppercase) || LOWER_CASE_FIELDS.contains(&key);
        let key = if is_field && !is_plugins { self.any_case(key) } else { key.to_owned() };
        self.any_quotes(&key)
    }

    fn file(&mut self, documents: &[Value]) -> Vec<u8> {
        let texts = Vec::from_iter(documents.iter().map(|it| self.value(it, &[], Some(0))));
        let line_end = self.pick(&["\n".to_owned(), "\r\n".to_owned(), " # note\n".to_owned()]);
        let text = format!("---\n{}\n", texts.join("\n---\n")).replace('\n', &line_end);
        let marked = format!("\u{feff}{text}");
        match self.0.random_range(0..4) {
            0 => marked.into_bytes(),
            1 => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            2 => marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            _ => text.into_bytes(),
        }
    }
}

fn stored(
    bytes: &[u8],
    plugins: draft::PluginSchemas,
) -> Result<impl PartialEq + std::fmt::Debug + use<>, String> {
    let draft = draft::read_with("f", bytes, Yaml::Unsaid, plugins).map_err(|it| it.to_string())?;
    Ok((draft.specs, draft.objects, draft.takeovers, draft.warnings.to_string()))
}

fn documents() -> Vec<Value> {
    let all = draft::all_to_json("f", SPECS.as_bytes(), Yaml::V1_2).unwrap();
    all.iter().map(|it| serde_json::from_str(it).unwrap()).collect()
}

#[test]
fn every_spelling_of_a_file_gives_the_same_specs() {
    let documents = documents();
    let expected = stored(Value::from(documents.clone()).to_string().as_bytes(), |_| None).unwrap();
    for seed in 0..100 {
        let bytes = Speller(StdRng::seed_from_u64(seed)).file(&documents);
        let text = draft::decode_text(&bytes).unwrap();
        assert_eq!(stored(&bytes, builtin::SCHEMAS).as_ref(), Ok(&expected), "seed {seed}:\n{text}");
    }
}

#[test]
fn a_spec_with_exact_types_is_stored_as_it_is() {
    for document in documents().iter().filter(|it| it["kind"] != "group") {
        let draft =
            draft::read_with("f", document.to_string().as_bytes(), Yaml::Unsaid, builtin::SCHEMAS).unwrap();
        let stored: Value = serde_json::from_str(draft.objects[0].document.as_json()).unwrap();
        assert_eq!(
            (&stored["properties"], &stored["options"]),
            (&document["properties"], &document["options"])
        );
    }
}

/// Another template would replace the machines of an existing cluster.
#[test]
fn the_schemas_of_plugins_change_nothing_that_a_cluster_generates() {
    for golden in [
        include_str!("../../../cluster-tests/providers/golden/hetzner-kubernetes.yaml"),
        include_str!("../../../cluster-tests/providers/golden/hetzner-swarm.yaml"),
        include_str!("../../../cluster-tests/providers/aws-kubernetes.golden.yaml"),
        include_str!("../../../cluster-tests/providers/aws-cluster.golden.yaml"),
    ] {
        let expected = stored(golden.as_bytes(), |_| None).unwrap();
        assert_eq!(stored(golden.as_bytes(), builtin::SCHEMAS), Ok(expected));
    }
}

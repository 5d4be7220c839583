//! Finds the settings that kubeadm would refuse or ignore, before a machine is replaced to try them.
//!
//! An unknown field is only a warning: kubeadm ignores it, and a later kubeadm may know it. Stored specs are not checked, so that
//! their groups keep healing.

use serde_json::{Map, Value};
use types::Problem;
use types::problem::{bounded, excerpt, nearest};

use super::{Kubeadm, problem};
use Shape::{Any, Flag, List, MapOf, Number, Object, Text};

/// The type of a value in kubeadm's configuration format v1beta4.
enum Shape {
    Any,
    Text,
    Flag,
    Number,
    List(&'static Shape),
    MapOf(&'static Shape),
    Object(Fields),
}

/// Names of fields, separated by spaces, and their common type.
type Fields = &'static [(&'static str, Shape)];

const ARGUMENTS: Shape = List(&Object(&[("name value", Text)]));
const VARIABLES: Shape = List(&Object(&[("name value", Text), ("valueFrom", Any)]));
const VOLUMES: Shape = List(&Object(&[("name hostPath mountPath pathType", Text), ("readOnly", Flag)]));
const COMPONENT: Fields = &[("extraArgs", ARGUMENTS), ("extraEnvs", VARIABLES), ("extraVolumes", VOLUMES)];
const API_SERVER: Fields = &[
    ("extraArgs", ARGUMENTS),
    ("extraEnvs", VARIABLES),
    ("extraVolumes", VOLUMES),
    ("certSANs", List(&Text)),
];
const ETCD: Fields = &[
    ("imageRepository imageTag", Text),
    ("extraArgs", ARGUMENTS),
    ("extraEnvs", VARIABLES),
    ("serverCertSANs peerCertSANs", List(&Text)),
];
const CLUSTER: Fields = &[
    ("apiServer", Object(API_SERVER)),
    ("controllerManager scheduler", Object(COMPONENT)),
    ("etcd", Object(&[("local", Object(ETCD))])),
    ("networking", Object(&[("dnsDomain", Text)])),
    ("dns", Object(&[("imageRepository imageTag", Text), ("disabled", Flag)])),
    ("proxy", Object(&[("disabled", Flag)])),
    ("featureGates", MapOf(&Flag)),
    ("imageRepository clusterName encryptionAlgorithm", Text),
    ("certificateValidityPeriod caCertificateValidityPeriod", Text),
];
const REGISTRATION: Fields = &[
    ("criSocket imagePullPolicy", Text),
    ("kubeletExtraArgs", ARGUMENTS),
    ("ignorePreflightErrors", List(&Text)),
    ("imagePullSerial", Flag),
];
const NODE: Fields = &[
    ("nodeRegistration", Object(REGISTRATION)),
    ("skipPhases", List(&Text)),
    ("timeouts", MapOf(&Text)),
    ("bootstrapTokens", List(&Any)),
    ("certificateKey", Text),
    ("dryRun", Flag),
];
/// The kubelet's most common settings. It has too many others, which change too often, to report unknown ones.
const KUBELET: Fields = &[
    (
        "maxPods podPidsLimit containerLogMaxFiles imageGCHighThresholdPercent imageGCLowThresholdPercent",
        Number,
    ),
    ("evictionHard evictionSoft evictionSoftGracePeriod kubeReserved systemReserved", MapOf(&Text)),
    ("featureGates", MapOf(&Flag)),
    ("clusterDNS", List(&Text)),
    ("failSwapOn serverTLSBootstrap", Flag),
];
const PATCH_TARGETS: [&str; 6] = [
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "etcd",
    "kubeletconfiguration",
    "corednsdeployment",
];

#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) errors: Vec<Problem>,
    pub(crate) warnings: Vec<Problem>,
}

impl Kubeadm {
    pub(crate) fn findings(&self) -> Findings {
        let mut found = Findings::default();
        found.check_object("Kubeadm.KubeletConfiguration", &self.kubelet_configuration, KUBELET);
        found.warnings.clear();
        found.check_object("Kubeadm.ClusterConfiguration", &self.cluster_configuration, CLUSTER);
        found.check_object("Kubeadm.InitConfiguration", &self.init_configuration, NODE);
        found.check_object("Kubeadm.JoinConfiguration", &self.join_configuration, NODE);
        self.patches.iter().for_each(|(name, text)| found.check_patch(name, text));
        Findings { errors: bounded(found.errors), warnings: bounded(found.warnings) }
    }
}

/// Why the text is not YAML, if it is not.
fn yaml_error(text: &str) -> Option<String> {
    // JSON may be indented with tabs.
    serde_json::from_str::<Value>(text).err()?;
    saphyr_parser::Parser::new_from_str(text).find_map(Result::err).map(|it| it.to_string())
}

impl Findings {
    fn check_object(&mut self, path: &str, object: &Map<String, Value>, fields: Fields) {
        for (key, value) in object {
            let path = format!("{path}.{}", excerpt(key));
            if let Some((_, shape)) = fields.iter().find(|(names, _)| names.split(' ').any(|it| it == key)) {
                self.check(&path, value, shape);
                continue;
            }
            let known: Vec<&str> = fields.iter().flat_map(|(names, _)| names.split(' ')).collect();
            let remedy =
                nearest(key, &known).map_or("remove it".to_owned(), |it| format!("did you mean `{it}`?"));
            self.warnings.push(problem(path, "kubeadm does not know this field, and will ignore it", remedy));
        }
    }

    fn check(&mut self, path: &str, value: &Value, shape: &Shape) {
        let expected = match (shape, value) {
            (Any, _)
            | (_, Value::Null)
            | (Text, Value::String(_))
            | (Flag, Value::Bool(_))
            | (Number, Value::Number(_)) => return,
            (Object(fields), Value::Object(object)) => return self.check_object(path, object, fields),
            (List(item), Value::Array(all)) => {
                return all
                    .iter()
                    .enumerate()
                    .for_each(|(at, it)| self.check(&format!("{path}[{at}]"), it, item));
            }
            (MapOf(item), Value::Object(all)) => {
                return all
                    .iter()
                    .for_each(|(key, it)| self.check(&format!("{path}.{}", excerpt(key)), it, item));
            }
            (Text, _) => "a string, in quotes",
            (Flag, _) => "true or false",
            (Number, _) => "a number",
            (List(_), _) if path.ends_with("Args") => {
                r#"a list, such as [{name: profiling, value: "false"}]"#
            }
            (List(_), _) => "a list",
            (Object(_) | MapOf(_), _) => "a map",
        };
        self.errors.push(problem(path, "kubeadm cannot read this value", format!("write {expected}")));
    }

    fn check_patch(&mut self, name: &str, text: &str) {
        let path = format!("Kubeadm.Patches.{name}");
        let kind = name.split_once('+').and_then(|(_, rest)| rest.split('.').next());
        if !PATCH_TARGETS.iter().any(|it| name.starts_with(it)) {
            let remedy = format!("begin the name with one of {}", PATCH_TARGETS.join(", "));
            self.warnings.push(problem(
                path,
                "kubeadm does not know this target, and will ignore the patch",
                remedy,
            ));
        } else if kind.is_some_and(|it| !["strategic", "merge", "json"].contains(&it)) {
            self.errors.push(problem(
                path,
                "kubeadm does not know this type of patch",
                "write +strategic, +merge or +json",
            ));
        } else if let Some(why) = yaml_error(text) {
            self.errors.push(problem(
                path,
                format!("the patch is not valid YAML: {why}"),
                "correct its syntax",
            ));
        }
    }
}

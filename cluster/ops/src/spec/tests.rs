use model::draft::{self, Draft, Yaml};

use super::declared::Declared;
use super::file::ClusterFile;

const FILE: &str = "kind: cluster
metadata: {name: prod}
properties:
  Kubernetes: {Version: 1.34.3}
  Provider: {Plugin: digitalocean, Properties: {region: fra1, size: small, image: debian}}
  ControlPlane: {Size: 3}
  Workers:
    general: {Size: 2}
  Access: {SSHKey: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA}
";

fn read_file(text: &str) -> ClusterFile {
    ClusterFile::new("f", &draft::read("f", text.as_bytes(), Yaml::Unsaid).unwrap().objects[0]).unwrap()
}

async fn expand(text: &str) -> Result<Draft, String> {
    let read = |bytes: &[u8]| {
        draft::read_with("f", bytes, Yaml::Unsaid, builtin::SCHEMAS).map_err(|it| it.to_string())
    };
    let mut file = ClusterFile::new("f", &read(text.as_bytes())?.objects[0]).map_err(|it| it.what)?;
    file.resolve().await.map_err(|it| it.what)?;
    read(&file.expand().map_err(|it| it.what)?.text.1)
}

#[tokio::test]
async fn a_mistake_is_refused_with_its_field() {
    for (from, to, expected) in [
        ("Size: 3", "Size: 4", "f:6:18: properties.ControlPlane.Size: the size must be odd"),
        ("1.34.3", "1.34.3, PodSubnet: 10.0.0.0/8", "overlaps Provider.Network"),
        ("1.34.3", "1.34.3, ServiceSubnet: 10.245.0.0/16", "overlaps PodSubnet"),
        ("1.34.3", "1.34.3, CloudController: true", "CloudController: `digitalocean` does not support"),
        ("  Workers:", "  Swarm: {}\n  Workers:", "exactly one of"),
        ("Size: 2", "Size: 2, Max: 3", "either Size, or Min and Max"),
        ("Size: 2", "Min: 4, Max: 3", "general.Min"),
        ("Size: 2", "Size: 2, Spot: true", "Workers.general.Spot: `digitalocean` does not support"),
        (
            "Size: 2",
            "Size: 2, Healing: {UnhealthyFr: 1m}",
            "f: Workers.general.Healing.UnhealthyFr: unknown field",
        ),
        ("Size: 3", "Size: 3, Updating: {MaxSurge: x}", "f: ControlPlane.Updating.MaxSurge: `x` is not"),
        ("general", "control-plane", "reserved"),
        ("prod", "Prod.1", "not a valid name for a cluster"),
        ("{SSHKey", "{From: [10.0.0.1/8], SSHKey", "did you mean 10.0.0.0/8"),
        ("AAAA}", "}", "Access.SSHKey"),
        ("digitalocean", "hetzner", "Access.From: `hetzner` needs"),
        ("digitalocean", "digitalocean, Options: {rate: 1}", "no option `rate`"),
        ("{SSHKey", "{PublicPorts: [2377], SSHKey", "2377 belongs to the cluster itself"),
        ("  Workers:", "  Backups: off\n  Workers:", "Backups: expected a map or `none`"),
        ("  Workers:", "  Backups: {To: ''}\n  Workers:", "Backups.To"),
        ("  Workers:", "  Backups: {Region: nbg1}\n  Workers:", "To names no bucket"),
        ("digitalocean", "rackhd", "takes no boot data"),
        ("digitalocean", "digitalocean, Options: {token: x}", "every viewer"),
    ] {
        let error = expand(&FILE.replace(from, to)).await.expect_err(to);
        assert!(error.contains(expected), "{to}: {error}");
    }
}

#[test]
fn validation_without_a_provider_notices_a_mistyped_policy() {
    let check = |text: &str| {
        let declared = Declared::in_texts(&[("f".to_owned(), text.into())], Yaml::Unsaid);
        declared.and_then(|it| it.check_cluster()).map_err(|it| it.what)
    };
    assert_eq!(check(FILE), Ok(()));
    let error = check(&FILE.replace("Size: 2", "Size: 2, Updating: {MaxSurg: 1}")).unwrap_err();
    assert!(error.starts_with("f: Workers.general.Updating.MaxSurg: unknown field"), "{error}");
    let add_ons = String::from_iter((0..500).map(|it| format!("a{it}: {{Manifest: x}}, ")));
    let error = check(&FILE.replace("1.34.3", &format!("1.34.3, AddOns: {{{add_ons}}}"))).unwrap_err();
    assert!(error.contains("more than 50 add-ons"), "{error}");
}

#[tokio::test]
async fn validation_refuses_the_keys_that_a_creation_refuses_except_for_a_missing_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("key.pub");
    let (start, _) = FILE.split_once("{SSHKey").unwrap();
    let validate = |text: &str| {
        let declared = Declared::in_texts(&[("f".to_owned(), text.into())], Yaml::Unsaid);
        declared.and_then(|it| it.check_cluster()).map_err(|it| it.what)
    };
    let key = spi::ssh_keys::PublicKey::ed25519([1; 32]).to_string();
    let text = format!("{start}{{SSHKey: {}}}", serde_json::json!([key, path]));
    assert_eq!(validate(&text), Ok(()));
    std::fs::write(&path, &key).unwrap();
    assert_eq!(validate(&text), Ok(()));
    for content in ["-----BEGIN OPENSSH PRIVATE KEY-----\nb3Bl", &key[..60]] {
        std::fs::write(&path, content).unwrap();
        assert_eq!(validate(&text), Err(expand(&text).await.unwrap_err()));
    }
    let cut_off = format!("{start}{{SSHKey: {}}}", &key[..60]);
    assert_eq!(validate(&cut_off), Err(expand(&cut_off).await.unwrap_err()));
}

#[tokio::test]
async fn a_warning_names_the_field_and_the_group_instead_of_a_line_of_the_expanded_text() {
    let text =
        FILE.replace("{Size: 2}", r#"{Size: 2, Labels: {tier: "${TIER}"}, Properties: {image: "${IMAGE}"}}"#);
    let file = format!("prod.yaml{}", crate::spec::origin::RENDERED_SUFFIX);
    for text in [text.replace("Kubernetes: {Version: 1.34.3}", "Swarm: {}"), text] {
        let draft = expand(&text).await.unwrap();
        let warnings = crate::spec::lint::group(&draft.specs[1], &file, &draft.parts[1]).warnings;
        for start in [
            "prod.yaml: the provider's setting image of `prod-general`: `${IMAGE}` is not expanded",
            "prod.yaml: Labels.tier of `prod-general`: `${TIER}` is not expanded",
        ] {
            assert!(warnings.iter().any(|it| it.starts_with(start)), "{warnings:?}");
        }
    }
}

#[tokio::test]
async fn sizes_and_other_pools_change_no_template() {
    let before = expand(FILE).await.unwrap();
    let changed =
        FILE.replace("Size: 3", "Size: 5").replace("{Size: 2}", "{Min: 1, Max: 9}\n    more: {Size: 1}");
    let after = expand(&changed).await.unwrap();
    assert!(before.specs.iter().zip(&after.specs).all(|(old, new)| old.template == new.template));
    assert_eq!(
        Vec::from_iter(after.objects.iter().map(|it| it.key.path())),
        ["cluster/prod", "resource/prod", "autoscaler/prod-general"]
    );
}

#[tokio::test]
async fn only_a_hardened_cluster_gets_a_firewall_and_its_sources_are_in_no_template() {
    const OLD: &str = "options: {Resolved: {Layout: '1'}}";
    let has_host_firewall = |group: &model::GroupSpec| {
        spi::boot::BootService::of(&group.template.flavor.properties).unwrap().unwrap().firewall
    };
    for (plugin, is_on_hosts) in [("digitalocean", false), ("google", true)] {
        let file = FILE.replace("digitalocean", plugin);
        let limited = file.replace("{SSHKey", "{From: [203.0.113.7], SSHKey");
        let new = expand(&limited).await.unwrap();
        assert!(new.specs.iter().all(|it| has_host_firewall(it) == is_on_hosts), "{plugin}");
        assert_eq!(new.objects.len(), if is_on_hosts { 1 } else { 2 }, "{plugin}");
        assert_eq!(new.specs, expand(&file).await.unwrap().specs);
        let old = expand(&format!("{file}{OLD}")).await.unwrap();
        assert!(old.objects.len() == 1 && !old.specs.iter().any(has_host_firewall), "{plugin}");
        let error = expand(&format!("{limited}{OLD}")).await.unwrap_err();
        assert!(error.contains("Access.From") && error.contains("only a hardened cluster"), "{error}");
    }
}

#[tokio::test]
async fn the_choice_of_backups_changes_no_template() {
    let default = expand(FILE).await.unwrap();
    for backups in ["none", "{Keep: 2}", "{To: s3://bucket}"] {
        assert_eq!(expand(&format!("{FILE}  Backups: {backups}")).await.unwrap().specs, default.specs);
    }
}

#[tokio::test]
async fn both_flavors_accept_what_a_pool_expands_to() {
    let pool = "Size: 2, Labels: {a: 'yes'}, GPUs: {Count: 1}, Properties: {size: large}";
    for orchestrator in ["Kubernetes: {Version: 1.34.3}", "Swarm: {Version: '26.1'}"] {
        let draft =
            expand(&FILE.replace("Kubernetes: {Version: 1.34.3}", orchestrator).replace("Size: 2", pool))
                .await
                .unwrap();
        for ((spec, spots), size) in draft.specs.iter().zip(&draft.parts).zip(["small", "large"]) {
            let found = crate::spec::lint::group(spec, "f", spots);
            assert_eq!([found.errors, found.warnings, found.unchecked].concat(), [""; 0]);
            assert!(spec.template.instance.properties.as_json().contains(size));
        }
    }
}

#[tokio::test]
async fn a_cluster_of_an_earlier_release_gets_pins_only_with_a_new_version_and_can_return() {
    let mut stored = read_file(&format!("{FILE}options: {{Resolved: {{Layout: '1'}}}}"));
    for (version, is_pinned) in
        [("1.34.3", false), ("1.35.8", true), ("1.34.3", false), ("v1.34.3", false), ("1.35.8", true)]
    {
        let mut file = read_file(&FILE.replace("1.34.3", version));
        super::update::inherit(&mut file, &stored).unwrap();
        file.resolve().await.unwrap();
        let text = String::from_utf8(file.expand().unwrap().text.1).unwrap();
        assert_eq!(text.contains("Runtime:"), is_pinned, "{version}");
        // InfraKit 0.5.0 accepts only this layout, and its templates have no pins.
        assert!(!is_pinned || file.cluster.resolved["Layout"] != "1");
        stored = file;
    }
}

#[tokio::test]
async fn a_new_cluster_is_hardened_and_an_older_one_only_on_request_and_for_good() {
    let mut new = read_file(FILE);
    new.resolve().await.unwrap();
    assert!(new.cluster.is_hardened());
    let mut stored = read_file(&format!("{FILE}options: {{Resolved: {{Layout: '1'}}}}"));
    for (field, expected) in [("", false), ("  Hardened: true\n", true), ("", true)] {
        let mut file = read_file(&format!("{FILE}{field}"));
        super::update::inherit(&mut file, &stored).unwrap();
        file.resolve().await.unwrap();
        assert_eq!(file.cluster.is_hardened(), expected);
        stored = file;
    }
    assert!(model::objects::cluster::check_change(&stored.cluster, &read_file(FILE).cluster).is_err());
}

#[tokio::test]
async fn a_pool_with_its_own_version_keeps_its_template_when_the_clusters_version_changes() {
    let held = FILE.replace("{Size: 2}", "{Size: 2, Flavor: {Version: 1.34.3}}");
    for options in ["", "options: {Resolved: {Layout: '1'}}"] {
        let mut stored = read_file(&format!("{held}{options}"));
        stored.resolve().await.unwrap();
        let mut raised = read_file(&held.replacen("1.34.3", "1.35.8", 1));
        super::update::inherit(&mut raised, &stored).unwrap();
        raised.resolve().await.unwrap();
        let [before, after] = [stored, raised]
            .map(|it| draft::read("f", &it.expand().unwrap().text.1, Yaml::Unsaid).unwrap().specs);
        assert_ne!(before[0].template, after[0].template);
        assert_eq!(before[1].template, after[1].template);
    }
}

#[tokio::test]
async fn an_override_replaces_a_generated_field_in_any_case() {
    let exact = "Size: 2, Labels: {a: b}, Properties: {size: large}, Flavor: {Labels: {c: d}}, Healing: {AbsentFor: 1m}";
    let respelled = "Size: 2, Labels: {a: b}, Properties: {SIZE: large}, Flavor: {labels: {c: d}}, Healing: {absentfor: 1m}";
    let expected = expand(&FILE.replace("Size: 2", exact)).await.unwrap().specs;
    assert_eq!(expand(&FILE.replace("Size: 2", respelled)).await.unwrap().specs, expected);
}

#[test]
fn another_order_of_the_keys_is_no_change() {
    let [first, second] = [1, 2].map(|it| spi::ssh_keys::PublicKey::ed25519([it; 32]).to_string());
    let (start, _) = FILE.split_once("{SSHKey").unwrap();
    let file = read_file(&format!("{start}{{SSHKey: [{first}, {second}]}}"));
    assert!(file.has_keys(Some(&format!("{second}\n{first}"))).unwrap());
    assert!(!file.has_keys(Some(&first)).unwrap());
}

#[tokio::test]
async fn the_machines_get_every_key_once_however_it_is_written() {
    let [first, second] = [1, 2].map(|it| spi::ssh_keys::PublicKey::ed25519([it; 32]).to_string());
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, bytes: &[u8]| {
        std::fs::write(directory.path().join(name), bytes).unwrap();
        directory.path().join(name).display().to_string()
    };
    let one = write("one.pub", &[b"# laptop\r\n", first.as_bytes(), b" Ren\xe9\r\n"].concat());
    let team = write("team", format!("{first} a\nno-pty {second} b\n").as_bytes());
    let with_keys = async |keys: serde_json::Value| {
        let (start, _) = FILE.split_once("{SSHKey").unwrap();
        expand(&format!("{start}{{SSHKey: {keys}}}")).await
    };
    let both = [first.clone(), format!("no-pty {second}")];
    for (keys, expected) in [
        (serde_json::json!(format!("{first} comment")), &both[..1]),
        (serde_json::json!(one), &both[..1]),
        (serde_json::json!(team), &both[..]),
        (serde_json::json!([one, first, team]), &both[..]),
    ] {
        for group in with_keys(keys.clone()).await.unwrap().specs {
            let boot = spi::boot::BootService::of(&group.template.flavor.properties).unwrap().unwrap();
            assert_eq!(boot.authorized_keys, expected, "{keys}");
        }
    }
    let many = Vec::from_iter((0..200).map(|it| spi::ssh_keys::PublicKey::ed25519([it; 32]).to_string()));
    for (keys, expected) in [
        (serde_json::json!([one, first[..60]]), "Access.SSHKey[1] has a key that is cut off"),
        (serde_json::json!(write("id", b"-----BEGIN OPENSSH PRIVATE KEY-----\nb3Bl")), "id is a private key"),
        (serde_json::json!([]), "no admin would have an SSH key"),
        (serde_json::json!(many), "user data has room for"),
    ] {
        let error = with_keys(keys).await.unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_shortage_of_hosts_is_not_blamed_on_a_machine_type() {
    let key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
    let provider =
        &format!("ssh, Files: {{key-file: k}}, Hosts: [{{name: a, address: 192.0.2.1, host_key: {key}}}]");
    let file = read_file(
        &FILE.replace("digitalocean, Properties: {region: fra1, size: small, image: debian}", provider),
    );
    let remedy = file.remedy_for_shortage(&file.cluster.control_plane, &super::offers::Offers(Vec::new()));
    assert!(remedy.contains("Provider.Hosts"), "{remedy}");
}

use super::*;

fn pets(ids: &[&str]) -> Allocation {
    Allocation::LogicalIds(ids.iter().map(|id| (*id).into()).collect())
}

/// What is said against these properties.
fn said(role: Role, properties: &str, allocation: &Allocation) -> String {
    let read = Properties::read(&Opaque::from_json(properties));
    match read.and_then(|it| it.check(role, allocation)) {
        Ok(()) => String::new(),
        Err(error) => error.message,
    }
}

#[test]
fn what_is_wrong_with_managers_is_said_at_the_door() {
    let good = r#"{"SwarmJoinIP":"10.0.0.1"}"#;
    let three = pets(&["10.0.0.1", "10.0.0.2", "10.0.0.3"]);
    assert_eq!(said(Role::Manager, good, &three), "");
    assert_eq!(said(Role::Manager, good, &pets(&["10.0.0.1"])), "");
    for (properties, allocation, part) in [
        (good, Allocation::Size(3), "LogicalIDs: required"),
        (good, Allocation::Size(0), "LogicalIDs: required"),
        (good, pets(&["10.0.0.1", "10.0.0.2"]), "write 1 or 3"),
        (good, pets(&["10.0.0.1", "10.0.0.2", "10.0.0.2"]), "LogicalIDs: 10.0.0.2 is listed twice"),
        (good, pets(&["10.0.0.2"]), "SwarmJoinIP: 10.0.0.1 is not in LogicalIDs"),
        (good, pets(&["10.0.0.1", "b", "c"]), "LogicalIDs: `b` is not an IP address"),
        (r#"{"BootService":{}}"#, Allocation::Size(2), "must be odd"),
        (r#"{"BootService":{}}"#, three.clone(), "managers with LogicalIDs need it"),
        (r#"{"BootService":{},"Engine":{"Version":"latest"}}"#, Allocation::Size(3), "is not a version"),
        (
            r#"{"BootService":{},"Engine":{"Config":{"live-restore":true}}}"#,
            Allocation::Size(3),
            "live-restore",
        ),
        (r#"{"SwarmJoinIP":"10.0.0.1","Engine":{}}"#, three.clone(), "set BootService"),
        ("null", three.clone(), "SwarmJoinIP: this field is required"),
        ("{}", three.clone(), "SwarmJoinIP: this field is required"),
        (
            r#"{"SwarmJoinIP":"10.0.0.1:2377"}"#,
            three.clone(),
            "is not an IP address; write an IP address without a port",
        ),
        (r#"{"SwarmJoinIPs":"10.0.0.1"}"#, three.clone(), "did you mean `SwarmJoinIP`?"),
        (r#"{"SwarmJoinIP":"10.0.0.1","Docker":{}}"#, three.clone(), "Docker.Host: this field is required"),
        (
            r#"{"SwarmJoinIP":"10.0.0.1","Docker":{"Host":"ssh://x"}}"#,
            three.clone(),
            "Docker.Host: `ssh://x`",
        ),
        (
            r#"{"SwarmJoinIP":"10.0.0.1","Docker":{"Host":"tcp://x","TLS":{"KeyFile":"k"}}}"#,
            three.clone(),
            "Docker.TLS.CertFile: required when",
        ),
        (
            r#"{"SwarmJoinIP":"10.0.0.1","Attachments":{"10.0.0.9":[{"ID":"v","Type":"ebs"}]}}"#,
            three.clone(),
            "Attachments.10.0.0.9: the key is not in LogicalIDs",
        ),
        (
            r#"{"SwarmJoinIP":"10.0.0.1","Attachments":{"*":[{"ID":"v","Type":""}]}}"#,
            three.clone(),
            "Attachments.*: an attachment needs an ID and a Type",
        ),
        (
            r#"{"SwarmJoinIP":"10.0.0.1","Attachments":{"*":[{"ID":"v","Type":"x"},{"ID":"v","Type":"x"}]}}"#,
            three.clone(),
            "`v` is attached twice",
        ),
    ] {
        let message = said(Role::Manager, properties, &allocation);
        assert!(message.contains(part), "{properties} {allocation:?}: {message}");
    }
}

#[test]
fn a_worker_joins_somebody_else() {
    let good = r#"{"SwarmJoinIP":"10.0.0.1"}"#;
    assert_eq!(said(Role::Worker, good, &Allocation::Size(4)), "");
    assert_eq!(said(Role::Worker, good, &pets(&["a", "b"])), "");
    assert!(said(Role::Worker, good, &pets(&["10.0.0.1"])).contains("write the address of a manager"));
}

#[test]
fn a_label_that_an_engine_would_refuse_is_refused_here() {
    for (label, part) in [
        (r#""rack":"7""#, ""),
        (r#""rack":"""#, ""),
        (r#""":"7""#, "the label name is empty"),
        (r#""a b":"7""#, "EngineLabels.a b: the label name contains whitespace"),
        (r#""a=b":"7""#, "whitespace or `=`"),
        (r#""rack":"7\n8""#, "contains a line break"),
        (r#""infrakit_link":"x""#, "reserved for linking nodes to instances"),
        (r#""com.docker.rack":"7""#, "Docker Engine reserves labels that begin with `com.docker.`"),
    ] {
        let properties = format!(r#"{{"SwarmJoinIP":"10.0.0.1","EngineLabels":{{{label}}}}}"#);
        let message = said(Role::Worker, &properties, &Allocation::Size(1));
        assert!(message.contains(part) && part.is_empty() == message.is_empty(), "{label}: {message}");
    }
}

#[test]
fn all_that_is_wrong_is_said_at_once() {
    let both = r#"{"EngineLabels":{"":"x"},"Docker":{"Host":"x"}}"#;
    let message = said(Role::Worker, both, &Allocation::Size(1));
    assert_eq!(message.matches("; write").count(), 2, "{message}");
    assert!(message.contains("EngineLabels"), "{message}");
}

#[test]
fn an_instance_gets_its_own_attachments_and_those_of_everybody() {
    let written = r#"{"SwarmJoinIP":"10.0.0.1","Attachments":{
        "10.0.0.1":[{"ID":"a","Type":"ebs"}],"10.0.0.2":[{"ID":"b","Type":"ebs"}],"*":[{"ID":"c","Type":"nfs"}]}}"#;
    let read = Properties::read(&Opaque::from_json(written)).expect("they are right");
    let of = |id| read.attached(id).map(|it| it.id.as_str()).collect::<String>();
    assert_eq!((of(Some("10.0.0.1")), of(Some("10.0.0.3")), of(None)), ("ac".into(), "c".into(), "c".into()));
}

#[test]
fn hardware_that_no_machine_has_is_refused() {
    for (fields, part) in [
        (r#""Capacity":{"CPU":0.5,"Memory":1073741824},"GPUs":{"Count":1}"#, ""),
        (r#""Capacity":{"CPU":-1}"#, "Capacity.CPU: "),
        (r#""Capacity":{"Memory":16}"#, "Capacity.Memory: "),
        (r#""Capacity":{"Memory":"much"}"#, "Capacity.Memory: "),
        (r#""Capacity":{"Architecture":""}"#, "Capacity.Architecture: "),
        (r#""GPUs":{"Count":0}"#, "GPUs.Count: "),
        (r#""GPUs":{"Model":"a100"}"#, "Count"),
        (r#""GPUs":{"Count":1,"Model":"a'; b"}"#, "GPUs.Model: "),
        (r#""GPUs":{"Count":1,"Model":"a"},"EngineLabels":{"gpu.model":"b"}"#, "GPUs.Model sets this label"),
        (r#""EngineLabels":{"infrakit_gpus_missing":"0"}"#, "reserved"),
    ] {
        let found =
            said(Role::Worker, &format!(r#"{{"SwarmJoinIP":"10.0.0.1",{fields}}}"#), &Allocation::Size(1));
        assert!(found.contains(part) && found.is_empty() == part.is_empty(), "{fields}: {found}");
    }
}

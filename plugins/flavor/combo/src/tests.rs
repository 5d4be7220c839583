use spi::Attachment;
use spi::volumes::Volume;
use types::tags::Tags;

use super::*;

/// Adds its own name to everything, and says what it is told to say of health.
struct Child(&'static str, Health);

#[async_trait]
impl Flavors for Child {
    async fn validate(&self, properties: &Opaque, _: &Allocation) -> Result<(), Error> {
        if properties.is_null() { Ok(()) } else { Err(Error::invalid("no properties please")) }
    }

    async fn prepare(
        &self,
        _: &Opaque,
        mut spec: InstanceSpec,
        _: &Allocation,
        _: &Index,
    ) -> Result<InstanceSpec, Error> {
        spec.init = if spec.init.is_empty() { self.0.into() } else { format!("{}\n{}", spec.init, self.0) };
        spec.tags.insert("by".into(), self.0.into());
        spec.attachments.push(Attachment { id: self.0.into(), kind: "v".into() });
        Ok(spec)
    }

    async fn healthy(&self, _: &Opaque, _: &Description) -> Result<Verdict, Error> {
        Ok(Verdict::new(self.1, format!("{} says so", self.0)))
    }

    async fn drain(&self, _: &Opaque, _: &Description) -> Result<(), Error> {
        match self.1 {
            Health::Healthy => Ok(()),
            Health::Unhealthy => Err(Error::new(Class::Conflict, "cannot")),
            Health::Unknown => Err(Error::unsure("not yet")),
        }
    }
}

fn base() -> InstanceSpec {
    InstanceSpec {
        properties: Opaque::from_json("{}"),
        tags: Tags::from([("infrakit.group".into(), "web".into()), ("by".into(), "base".into())]),
        init: "BASE".into(),
        logical_id: Some("a".into()),
        attachments: vec![Attachment { id: "base".into(), kind: "v".into() }],
    }
}

#[tokio::test]
async fn the_base_stands_once_and_the_last_child_wins() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let serve = |name: &'static str, health| {
        let plugin = Plugin::default().with_flavor("", Arc::new(Child(name, health)));
        spi::serve(dir.path(), name, plugin).expect("it is served")
    };
    let _running = [serve("A", Health::Healthy), serve("B", Health::Healthy), serve("C", Health::Unhealthy)];
    let combo = Combo { directory: Directory::new(dir.path()), context: None };
    let index = Index { group: "web".into(), sequence: 1 };
    let both = Opaque::from_json(r#"[{"Plugin":"A"},{"Plugin":"B"}]"#);
    let spec = combo.prepare(&both, base(), &Allocation::Size(1), &index).await.expect("a spec");
    let older = Opaque::from_json(r#" {"Flavors": [{"Plugin":"A"},{"Plugin":"B"}]}"#);
    let same = combo.prepare(&older, base(), &Allocation::Size(1), &index).await;
    assert_eq!(same.as_ref(), Ok(&spec), "the older form");
    assert!(combo.validate(&Opaque::from_json(r#"{"Plugins": []}"#), &Allocation::Size(1)).await.is_err());
    assert_eq!(spec.init, "BASE\nA\nB");
    assert_eq!(spec.tags, Tags::from([("infrakit.group".into(), "web".into()), ("by".into(), "B".into())]));
    let attached: Vec<_> = spec.attachments.iter().map(|it| it.id.as_str()).collect();
    assert_eq!(attached, ["base", "A", "B"]);
    let bare = InstanceSpec { init: String::new(), ..base() };
    let spec = combo.prepare(&both, bare, &Allocation::Size(1), &index).await.expect("a spec");
    assert_eq!(spec.init, "A\nB");

    let instance =
        Description { id: "i".into(), logical_id: None, tags: Tags::new(), properties: None, state: None };
    assert_eq!(combo.healthy(&both, &instance).await.expect("a verdict").health, Health::Healthy);
    let sick = Opaque::from_json(r#"[{"Plugin":"A"},{"Plugin":"C"}]"#);
    let verdict = combo.healthy(&sick, &instance).await.expect("a verdict");
    assert_eq!((verdict.health, verdict.message.as_str()), (Health::Unhealthy, "C: C says so"));
    let refused = combo.drain(&sick, &instance).await.expect_err("C cannot");
    assert!(refused.class == Class::Conflict && refused.message.contains("C: cannot"), "{refused}");
    let _slow = serve("D", Health::Unknown);
    for (other, class) in [("A", Class::Unsure), ("C", Class::Conflict)] {
        let children = Opaque::from_json(format!(r#"[{{"Plugin":"{other}"}},{{"Plugin":"D"}}]"#));
        assert_eq!(combo.drain(&children, &instance).await.map_err(|it| it.class), Err(class));
    }

    let told = async |properties: &str| {
        let checked = combo.validate(&Opaque::from_json(properties), &Allocation::Size(1)).await;
        checked.expect_err(properties).message
    };
    assert!(told("{}").await.contains("a list of"));
    assert!(told(r#"[{"Plugin":"A","Propertys":{}}]"#).await.contains("unknown field `Propertys`"));
    let any_case = Opaque::from_json(r#"{"flavors":[{"plugin":"A"}]}"#);
    assert_eq!(combo.validate(&any_case, &Allocation::Size(1)).await, Ok(()));
    assert!(told("[]").await.contains("the list is empty"));
    assert!(told(r#"[{"Plugin":"nosuch"}]"#).await.contains("plugin `nosuch` not found"));
    assert!(
        told(r#"[{"Plugin":"A"},{"Plugin":"B","Properties":{"x":1}}]"#)
            .await
            .contains("B: no properties please")
    );
}

/// Can change its number while it runs.
struct Tunable;

#[async_trait]
impl Flavors for Tunable {
    async fn validate(&self, _: &Opaque, _: &Allocation) -> Result<(), Error> {
        Ok(())
    }

    async fn prepare(
        &self,
        _: &Opaque,
        spec: InstanceSpec,
        _: &Allocation,
        _: &Index,
    ) -> Result<InstanceSpec, Error> {
        Ok(spec)
    }

    async fn healthy(&self, _: &Opaque, _: &Description) -> Result<Verdict, Error> {
        Ok(Verdict::healthy())
    }

    async fn drain(&self, _: &Opaque, _: &Description) -> Result<(), Error> {
        Ok(())
    }

    async fn can_update(&self, _: &Opaque, to: &Opaque) -> Result<bool, Error> {
        Ok(to.as_json() != "0")
    }

    async fn workloads(&self, properties: &Opaque, members: &[Description]) -> Result<Snapshot, Error> {
        let mut snapshot = Snapshot::default();
        snapshot.template.name = format!("{} with {} members", properties.as_json(), members.len());
        Ok(snapshot)
    }

    /// Each member holds a volume that is named after the properties, and has lost all others.
    async fn volumes(
        &self,
        properties: &Opaque,
        members: &[VolumeQuery],
    ) -> Result<Option<Vec<VolumeReport>>, Error> {
        if properties.as_json() == "0" {
            return Err(Error::new(Class::Unavailable, "no answer"));
        }
        let volume =
            Volume { name: format!("volume/{}", properties.as_json()), users: vec!["service/db".into()] };
        let report = |member: &VolumeQuery| VolumeReport {
            instance: member.instance.id.to_string(),
            volumes: vec![volume.clone()],
            released: member.known.clone(),
            in_maintenance: true,
        };
        Ok(Some(members.iter().map(report).collect()))
    }

    async fn update(&self, properties: &Opaque, _: &Description) -> Result<(), Error> {
        Err(Error::internal(format!("told {}", properties.as_json())))
    }
}

#[tokio::test]
async fn members_change_while_they_run_when_each_child_that_changes_can() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let fixed = Plugin::default().with_flavor("", Arc::new(Child("A", Health::Healthy)));
    let tunable = Plugin::default().with_flavor("", Arc::new(Tunable)).updating();
    let _running = [("A", fixed), ("T", tunable)]
        .map(|(name, plugin)| spi::serve(dir.path(), name, plugin).expect("it is served"));
    let combo = Combo { directory: Directory::new(dir.path()), context: None };
    let of = |a: &str, t: &str| {
        Opaque::from_json(format!(r#"[{{"Plugin":"A","Properties":{a}}},{{"Plugin":"T","Properties":{t}}}]"#))
    };
    for (from, to, can) in [
        (of("1", "1"), of("1", "2"), true),
        (of("1", "1"), of("1", "0"), false),
        (of("1", "1"), of("2", "1"), false),
        (of("1", "1"), Opaque::from_json(r#"[{"Plugin":"T","Properties":1}]"#), false),
    ] {
        assert_eq!(combo.can_update(&from, &to).await, Ok(can), "{} to {}", from.as_json(), to.as_json());
    }
    let instance =
        Description { id: "i".into(), logical_id: None, tags: Tags::new(), properties: None, state: None };
    let told = combo.update(&of("1", "2"), &instance).await.expect_err("it says what it was told");
    assert!(told.message.contains("T: told 2"), "{told}");
}

#[tokio::test]
async fn workloads_come_from_the_child_that_reports_them() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let plain = Plugin::default().with_flavor("", Arc::new(Child("A", Health::Healthy)));
    let reporting = Plugin::default().with_flavor("", Arc::new(Tunable)).with_workloads();
    let _running = [("A", plain), ("T", reporting)]
        .map(|(name, plugin)| spi::serve(dir.path(), name, plugin).expect("it is served"));
    let combo = Combo { directory: Directory::new(dir.path()), context: None };
    let members =
        [Description { id: "i".into(), logical_id: None, tags: Tags::new(), properties: None, state: None }];
    let both = Opaque::from_json(r#"[{"Plugin":"A"},{"Plugin":"T","Properties":7}]"#);
    assert_eq!(combo.workloads(&both, &members).await.expect("a snapshot").template.name, "7 with 1 members");
    let error =
        combo.workloads(&Opaque::from_json(r#"[{"Plugin":"A"}]"#), &members).await.expect_err("no child can");
    assert_eq!(error.class, Class::InvalidSpec);
}

#[tokio::test]
async fn volumes_and_their_errors_come_from_the_child_that_reports_them() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let directory = Directory::new(dir.path());
    let plain = Plugin::default().with_flavor("", Arc::new(Child("A", Health::Healthy)));
    let reporting = Plugin::default().with_flavor("", Arc::new(Tunable)).with_volumes();
    let _running = [("A", plain), ("T", reporting), ("combo", plugin(directory.clone()))]
        .map(|(name, plugin)| spi::serve(dir.path(), name, plugin).expect("it is served"));
    let combo = directory.find(&"combo".into()).expect("found").client().flavors("");
    let instance =
        Description { id: "i".into(), logical_id: None, tags: Tags::new(), properties: None, state: None };
    let members = [VolumeQuery { instance, known: vec!["volume/old".into()] }];
    let volumes = async |children: &str| combo.volumes(&Opaque::from_json(children), &members).await;

    let expected = VolumeReport {
        instance: "i".into(),
        volumes: vec![Volume { name: "volume/7".into(), users: vec!["service/db".into()] }],
        released: vec!["volume/old".into()],
        in_maintenance: true,
    };
    assert_eq!(volumes(r#"[{"Plugin":"A"},{"Plugin":"T","Properties":7}]"#).await, Ok(Some(vec![expected])));
    assert_eq!(volumes(r#"[{"Plugin":"A"}]"#).await, Ok(None));
    let error = volumes(r#"[{"Plugin":"A"},{"Plugin":"T","Properties":0}]"#).await.expect_err("T fails");
    assert!(error.message.contains("T: no answer"), "{error}");
}

#[tokio::test]
async fn no_interface_is_lost() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let directory = Directory::new(dir.path());
    let _combo = spi::serve(dir.path(), "combo", plugin(directory.clone())).expect("it is served");
    let hello = directory.find(&"combo".into()).expect("found").client().hello().await.expect("a hello");
    for extension in spi::extensions::forwarded(spi::interface::FLAVOR) {
        assert!(hello.serves(extension.id, ""), "{}", extension.id);
    }
    assert!(!hello.serves(spi::interface::OWN_LOGICAL_ID, ""));
}

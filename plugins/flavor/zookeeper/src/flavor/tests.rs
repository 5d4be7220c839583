use types::tags;

use super::*;
use crate::fake::{How, Lab, PASSWORD, ip};

const WITH: &str = r#"{"Type":"member","Password":"secret"}"#;
const WITHOUT: &str = r#"{"Type":"member"}"#;

fn json(text: &str) -> Opaque {
    Opaque::from_json(text)
}

fn ids(members: &[u8]) -> Allocation {
    Allocation::LogicalIds(members.iter().map(|last| ip(*last).to_string().into()).collect())
}

fn instance(last: u8) -> Description {
    Description {
        id: format!("zk-{last}").into(),
        logical_id: Some(ip(last).to_string().into()),
        tags: Tags::from([(ID.to_owned(), last.to_string())]),
        properties: None,
        state: None,
    }
}

fn base(last: u8, generation: u32) -> InstanceSpec {
    InstanceSpec {
        properties: json(r#"{"big":12345678901234567890}"#),
        tags: Tags::from([(tags::GENERATION.to_owned(), generation.to_string())]),
        init: String::new(),
        logical_id: Some(ip(last).to_string().into()),
        attachments: Vec::new(),
    }
}

async fn prepare(
    flavor: &Members,
    properties: &str,
    members: &[u8],
    spec: InstanceSpec,
) -> Result<InstanceSpec, Error> {
    let index = Index { group: "zk".into(), sequence: members.len() as u32 };
    flavor.prepare(&json(properties), spec, &ids(members), &index).await
}

async fn health(flavor: &Members, properties: &str, last: u8) -> (Health, String) {
    let verdict = flavor.healthy(&json(properties), &instance(last)).await.expect("a verdict");
    assert_eq!(verdict.message.is_empty(), verdict.health == Health::Healthy, "a bad word has a reason");
    (verdict.health, verdict.message)
}

/// The members in a script, as `NUMBER ROLE`.
fn roles(spec: &InstanceSpec) -> Vec<String> {
    let lines =
        spec.init.lines().filter_map(|line| line.trim_start_matches("SERVERS='").strip_prefix("server."));
    let role = |line: &str| if line.contains(":observer;") { "observer" } else { "participant" }.to_owned();
    lines.map(|line| format!("{} {}", line.split('=').next().unwrap_or_default(), role(line))).collect()
}

#[tokio::test]
async fn the_first_members_make_an_ensemble_and_every_later_one_joins_it() {
    let mut lab = Lab::of(&[]).await;
    let flavor = Members::at(lab.port);
    let all = ["1 participant", "2 participant", "3 participant"];
    for last in [1, 2, 3] {
        let spec = prepare(&flavor, WITHOUT, &[1, 2, 3], base(last, 1)).await.expect("it is prepared");
        assert_eq!(roles(&spec), all);
        assert_eq!(spec.tags[ID], last.to_string());
        assert_eq!(spec.properties, base(last, 1).properties);
    }
    drop(lab);
    lab = Lab::of(&[1, 2, 3]).await;
    let flavor = Members::at(lab.port);
    // Its disk is gone: until it has the data again, it may decide nothing.
    lab.kill(2).await;
    let again = prepare(&flavor, WITHOUT, &[1, 2, 3], base(2, 2)).await.expect("it is prepared");
    assert_eq!(roles(&again), ["1 participant", "2 observer", "3 participant"]);
    let new = prepare(&flavor, WITH, &[1, 2, 3, 5, 4], base(5, 1)).await.expect("it is prepared");
    assert_eq!(roles(&new), ["1 participant", "2 participant", "3 participant", "4 observer"]);
    let error = prepare(&flavor, WITHOUT, &[1, 2, 3, 4, 5], base(5, 1)).await.expect_err("nobody may add it");
    assert!(error.message.contains("members cannot be added without Password"), "{error}");
    // Of those that Docker's InfraKit made, nobody tells a member that it has a vote.
    lab.state().version = 0;
    let again = prepare(&flavor, WITH, &[1, 2, 3], base(2, 2)).await.expect("it is prepared");
    assert_eq!(roles(&again), all);
    let other = prepare(&flavor, WITH, &[1, 2, 3], base(9, 1)).await.expect_err("it is no member");
    assert!(other.message.contains("`127.0.0.9` is not in LogicalIDs"), "{other}");
}

#[tokio::test]
async fn a_machine_that_lost_its_disk_begins_nothing_while_the_others_have_no_quorum() {
    let mut lab = Lab::of(&[]).await;
    lab.start(1, How::NoQuorum).await;
    let flavor = Members::at(lab.port);
    assert!(prepare(&flavor, WITH, &[1, 2, 3], base(2, 1)).await.is_ok(), "the first ones come one by one");
    let error = prepare(&flavor, WITH, &[1, 2, 3], base(2, 2)).await.expect_err("its data may come back");
    assert_eq!(error.class, Class::Unavailable, "{error}");
    assert!(error.message.contains("the other members have no quorum or are not responding"), "{error}");
    lab.kill(1).await;
    prepare(&flavor, WITH, &[1, 2, 3], base(2, 2)).await.expect_err("the others may be rebooting");
    let long_ago = Instant::now().checked_sub(WAITS).expect("the machine runs for longer");
    flavor.waiting.lock().insert(ip(2), long_ago);
    assert!(prepare(&flavor, WITH, &[1, 2, 3], base(2, 2)).await.is_ok(), "the others are lost");

    // A wait that has ended because the others came back does not count for the next loss.
    let lab = Lab::of(&[1, 2, 3]).await;
    let flavor = Members::at(lab.port);
    flavor.waiting.lock().insert(ip(2), long_ago);
    prepare(&flavor, WITH, &[1, 2, 3], base(2, 2)).await.expect("they have a quorum");
    assert!(flavor.waiting.lock().is_empty());
}

#[tokio::test]
async fn a_member_is_healthy_with_a_quorum_and_a_vote() {
    let mut lab = Lab::of(&[1, 2, 3]).await;
    let flavor = Members::at(lab.port);
    for _ in 0..3 {
        assert_eq!(health(&flavor, WITHOUT, 1).await.0, Health::Healthy);
    }
    assert_eq!(
        lab.state().sessions,
        1,
        "a session is a change, so there is one and not one for each question"
    );
    for (how, said) in [(How::NoQuorum, "is running but has no quorum"), (How::Hangs, "timed out after")] {
        lab.state().members.insert(ip(1), how);
        let (health, message) = health(&flavor, WITHOUT, 1).await;
        assert!(health == Health::Unhealthy && message.contains(said), "{message}");
    }
    lab.kill(1).await;
    let (gone, message) = health(&flavor, WITHOUT, 1).await;
    assert!(gone == Health::Unhealthy && message.contains("no response from 127.0.0.1"), "{message}");
    let nameless = Description { logical_id: None, tags: Tags::new(), ..instance(1) };
    let verdict = flavor.healthy(&json(WITHOUT), &nameless).await.expect("a verdict");
    assert_eq!(verdict.health, Health::Unknown);
    assert_eq!(flavor.drain(&json(WITHOUT), &nameless).await, Ok(()));
}

#[tokio::test]
async fn an_ensemble_grows_and_shrinks_one_vote_at_a_time() {
    let mut lab = Lab::of(&[1, 2, 3]).await;
    let flavor = Members::at(lab.port);
    lab.start(4, How::Serves).await;
    lab.start(5, How::Serves).await;
    let (without, message) = health(&flavor, WITHOUT, 4).await;
    assert!(
        without == Health::Unhealthy
            && message.contains("cannot be made a voting member unless Password is set"),
        "{message}"
    );
    let wrong = WITH.replace(PASSWORD, "guess");
    let (wrong, message) = health(&flavor, &wrong, 4).await;
    assert!(wrong == Health::Unhealthy && message.contains("Password does not match"), "{message}");
    assert_eq!(lab.ids(), [1, 2, 3]);
    for last in [4, 5] {
        assert_eq!(health(&flavor, WITH, last).await.0, Health::Healthy);
    }
    assert_eq!(lab.ids(), [1, 2, 3, 4, 5]);
    let copy = Description { tags: Tags::from([(ID.to_owned(), "2".to_owned())]), ..instance(6) };
    lab.start(6, How::Serves).await;
    let verdict = flavor.healthy(&json(WITH), &copy).await.expect("a verdict");
    assert!(
        verdict.message.contains("127.0.0.2 already has this member's server ID 2"),
        "{}",
        verdict.message
    );

    lab.state().refuses.push(-14);
    let busy = flavor.drain(&json(WITH), &instance(5)).await.expect_err("another change goes on");
    assert!(busy.class == Class::Conflict && busy.message.contains("another reconfiguration"), "{busy}");
    lab.state().ends_sessions = true;
    assert_eq!(flavor.drain(&json(WITH), &instance(5)).await, Ok(()), "the others know what it did not say");
    lab.state().ends_sessions = false;
    for last in [5, 4, 4] {
        assert_eq!(flavor.drain(&json(WITH), &instance(last)).await, Ok(()), "{last}");
    }
    assert_eq!(lab.ids(), [1, 2, 3]);
    // Who is made again at that address gets a vote again.
    assert_eq!(health(&flavor, WITH, 4).await.0, Health::Healthy);
    assert_eq!(lab.ids(), [1, 2, 3, 4]);
}

#[tokio::test]
async fn a_member_goes_only_when_the_others_can_decide_without_it() {
    for (properties, said) in [
        (WITH, "the other members would have no quorum without this member"),
        (WITHOUT, "the ensemble needs 2 of its 3 members for a quorum, but only 1 would be serving"),
    ] {
        let mut lab = Lab::of(&[1, 2, 3]).await;
        let flavor = Members::at(lab.port);
        for last in [1, 2, 3] {
            health(&flavor, properties, last).await;
        }
        lab.kill(3).await;
        let needed = flavor.drain(&json(properties), &instance(1)).await.expect_err("it is needed");
        assert!(
            needed.message.contains("cannot remove 127.0.0.1 yet") && needed.message.contains(said),
            "{needed}"
        );
        assert_eq!(
            flavor.drain(&json(properties), &instance(3)).await,
            Ok(()),
            "nobody needs one that is lost"
        );
        let left = if properties == WITH { &[1, 2][..] } else { &[1, 2, 3] };
        assert_eq!(lab.ids(), left);

        for last in [1, 2] {
            lab.state().members.insert(ip(last), How::NoQuorum);
        }
        let stuck = flavor.drain(&json(properties), &instance(1)).await.expect_err("its disk may be needed");
        assert!(stuck.message.contains("the ensemble has no quorum"), "{stuck}");
        assert_eq!(flavor.drain(&json(properties), &instance(9)).await, Ok(()), "it was never there");
    }
    let lab = Lab::of(&[1]).await;
    let last = Members::at(lab.port).drain(&json(WITH), &instance(1)).await.expect_err("it is the last");
    assert!(last.message.contains("it is the only member"), "{last}");
}

#[tokio::test]
async fn other_logical_ids_need_a_password() {
    let lab = Lab::of(&[1, 2, 3]).await;
    let flavor = Members::at(lab.port);
    let valid = async |properties, members: &[u8]| flavor.validate(&json(properties), &ids(members)).await;
    for (properties, members) in [(WITHOUT, &[3, 2, 1][..]), (WITH, &[1, 2, 3, 4, 5]), (WITHOUT, &[7, 8, 9])]
    {
        assert_eq!(valid(properties, members).await, Ok(()), "{members:?}");
    }
    for members in [&[1, 2, 3, 4, 5][..], &[1], &[1, 2, 4]] {
        let error = valid(WITHOUT, members).await.expect_err("nobody could change it");
        assert!(error.message.contains("consists of 127.0.0.1, 127.0.0.2, 127.0.0.3"), "{error}");
    }
    assert!(flavor.validate(&json(WITH), &Allocation::Size(3)).await.is_err());
}

#[tokio::test]
async fn it_keeps_the_contract() {
    let dir = tempfile::tempdir().expect("a directory");
    let _running = spi::serve(dir.path(), "zookeeper", crate::plugin()).expect("it is served");
    let client = spi::Directory::new(dir.path()).find(&"zookeeper".into()).expect("found").client();
    let report = spi::conformance::flavors(&client, "", &json(WITHOUT)).await;
    assert!(report.passed(), "{report}");
}

#[tokio::test]
async fn a_lost_member_loses_its_vote_unless_its_successor_runs() {
    let mut lab = Lab::of(&[1, 2, 3]).await;
    let flavor = Members::at(lab.port);
    assert_eq!(health(&flavor, WITH, 3).await.0, Health::Healthy);
    lab.kill(3).await;
    for (properties, member, left) in
        [(WITH, 2, &[1, 2, 3][..]), (WITHOUT, 3, &[1, 2, 3]), (WITH, 3, &[1, 2])]
    {
        assert_eq!(flavor.lost(&json(properties), &instance(member)).await, Ok(()));
        assert_eq!(lab.ids(), left);
    }
}

#[tokio::test]
async fn a_successor_is_not_believed_to_have_the_vote_of_its_predecessor() {
    let lab = Lab::of(&[1, 2, 3]).await;
    let flavor = Members::at(lab.port);
    assert_eq!(health(&flavor, WITH, 3).await.0, Health::Healthy);
    // This plugin does not learn of the removal.
    assert_eq!(Members::at(lab.port).drain(&json(WITH), &instance(3)).await, Ok(()));
    assert_eq!(lab.ids(), [1, 2]);
    let successor = Description { id: "successor".into(), ..instance(3) };
    assert_eq!(flavor.healthy(&json(WITH), &successor).await.map(|it| it.health), Ok(Health::Healthy));
    assert_eq!(lab.ids(), [1, 2, 3]);
}

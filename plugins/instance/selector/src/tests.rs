use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use spi::{Call, Class, Client, Directory, Epoch, Error, InstanceSpec, Instances, Placement, interface};
use types::plugin::PluginClass;
use types::tags::{self, Tags};
use types::{InstanceId, Opaque};

use crate::fake::{Fake, Fault};

const ZONES: [&str; 3] = ["zone-a", "zone-b", "zone-c"];
const ALL: &str = "zone-a/compute;zone-b/compute;zone-c/compute";

/// Three choices and a selector of one rule, each on a socket of its own.
struct Bed {
    dir: tempfile::TempDir,
    rule: &'static str,
    fakes: [Fake; 3],
    running: Vec<spi::Running>,
}

impl Bed {
    fn new(rule: &'static str, choices: &str) -> Bed {
        Bed::of(Default::default(), &[(rule, choices)], Duration::from_secs(15))
    }

    fn of(fakes: [Fake; 3], options: &[(&'static str, &str)], deadline: Duration) -> Bed {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut running: Vec<_> =
            fakes.iter().zip(ZONES).map(|(fake, zone)| fake.serve(dir.path(), zone)).collect();
        let directory = Directory::new(dir.path()).with_deadline(deadline);
        let given: BTreeMap<String, String> =
            options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let plugin = crate::plugin("selector", &directory, &given).expect("a selector");
        running.push(spi::serve(dir.path(), "selector", plugin).expect("it is served"));
        Bed { dir, rule: options[0].0, fakes, running }
    }

    fn client(&self) -> Client {
        Directory::new(self.dir.path()).find(&"selector".into()).expect("found").client()
    }

    fn selector(&self) -> impl Instances + use<> {
        self.client().instances(self.rule)
    }

    fn counts(&self) -> [usize; 3] {
        self.fakes.each_ref().map(Fake::len)
    }

    /// A call for this slot, as a manager makes it.
    async fn fill(&self, slot: u32, token: &str) -> Result<InstanceId, Error> {
        let tags = [(tags::SLOT, slot.to_string()), (tags::INTENT, token.to_owned())];
        let spec = spec(tags.map(|(key, value)| (key.to_owned(), value)).into());
        self.selector().provision(&spec, &with(token)).await
    }

    /// The same with a placement. Returns the choice that got the instance.
    async fn place(&self, slot: &str, placement: Placement) -> Result<String, Error> {
        let token = format!("t-{slot}-{}", placement.detour);
        let mut spec =
            spec(Tags::from([(tags::SLOT.into(), slot.into()), (tags::INTENT.into(), token.clone())]));
        spec.logical_id = slot.parse::<u32>().is_err().then(|| slot.into());
        placement.add_to(&mut spec.tags);
        let id = self.selector().provision(&spec, &with(&token)).await?;
        Ok(id.as_str().split('/').next().unwrap_or_default().to_owned())
    }

    async fn destroy(&self, id: &InstanceId) -> Result<(), Error> {
        self.selector().destroy(id, "terminate", &Call::default()).await
    }

    async fn listed(&self) -> Result<Vec<String>, Error> {
        let all = self.selector().describe(&Tags::new(), true).await?;
        Ok(all.into_iter().map(|it| it.id.to_string()).collect())
    }
}

fn with(token: &str) -> Call {
    Call { token: Some(token.to_owned()), ..Call::default() }
}

fn spec(tags: Tags) -> InstanceSpec {
    let properties = Opaque::from_json(r#"{"default": {"size": 1}}"#);
    InstanceSpec { properties, tags, init: String::new(), logical_id: None, attachments: vec![] }
}

fn apart(counts: [usize; 3]) -> usize {
    counts.iter().max().expect("three") - counts.iter().min().expect("three")
}

#[tokio::test]
async fn each_selector_keeps_the_contract() {
    for (rule, choices, class) in [
        ("spread", ALL, PluginClass::A),
        ("weighted", "zone-a/compute=3;zone-b/compute=1;zone-c/compute=1", PluginClass::A),
        ("tiered", ALL, PluginClass::C),
    ] {
        let bed = Bed::new(rule, choices);
        let properties = Opaque::from_json(r#"{"default": {}}"#);
        let report = spi::conformance::instances(&bed.client(), rule, &properties).await;
        assert!(report.passed(), "{rule}: {report}");
        assert_eq!(report.class, Some(PluginClass::A), "{rule}: what was created is found by its token");
        assert_eq!(bed.client().hello().await.expect("a hello").class(), class, "{rule}");
    }
}

/// What a manager does with the slots of a group: it fills the lowest free ones, gives up the highest, and repeats a call
/// with its token until it has an answer.
#[tokio::test]
async fn whatever_the_size_was_the_choices_are_never_more_than_one_apart() {
    let bed = Bed::new("spread", ALL);
    let mut chance = 7_u64;
    let mut below = |end: u64| {
        // xorshift: the same steps in every run.
        chance ^= chance << 13;
        chance ^= chance >> 7;
        chance ^= chance << 17;
        chance % end
    };
    let faults = [Fault::Refuse(Class::Exhausted), Fault::HalfMake, Fault::Lag, Fault::LoseTags];
    let mut roster: Vec<InstanceId> = Vec::new();
    for step in 0..1000 {
        let size = (roster.len() + below(5) as usize).saturating_sub(2).min(20);
        if below(3) == 0 {
            bed.fakes[below(3) as usize].now().next = Some(faults[below(4) as usize]);
        }
        while roster.len() > size {
            bed.destroy(&roster.pop().expect("one more")).await.expect("it is destroyed");
        }
        while roster.len() < size {
            let token = format!("t-{step}-{}", roster.len());
            let made = match bed.fill(roster.len() as u32, &token).await {
                Err(_) => bed.fill(roster.len() as u32, &token).await,
                made => made,
            };
            roster.push(made.expect("the second attempt succeeds"));
        }
        let counts = bed.counts();
        assert!(
            apart(counts) <= 1 && counts.iter().sum::<usize>() == size,
            "step {step}: {counts:?} of {size}"
        );
    }
}

#[tokio::test]
async fn callers_without_slots_and_tokens_get_the_emptiest_choice() {
    let bed = Bed::new("spread", ALL);
    let selector = bed.selector();
    let make = async || selector.provision(&spec(Tags::new()), &Call::default()).await.expect("an instance");
    for _ in 0..7 {
        make().await;
        assert!(apart(bed.counts()) <= 1, "{:?}", bed.counts());
    }
    let lost = InstanceId::new("zone-b/compute::i-1");
    bed.destroy(&lost).await.expect("it is destroyed");
    bed.destroy(&"zone-b/compute::i-2".into()).await.expect("it is destroyed");
    assert_eq!(bed.counts(), [3, 0, 2]);
    make().await;
    make().await;
    assert_eq!(bed.counts(), [3, 2, 2]);
    join_all((0..8).map(|_| make())).await;
    assert!(apart(bed.counts()) <= 2, "together: {:?}", bed.counts());
}

#[tokio::test]
async fn while_one_choice_hangs_nothing_is_created_twice_or_elsewhere() {
    let bed = Bed::of(Default::default(), &[("spread", ALL)], Duration::from_secs(3));
    bed.fill(0, "t-0").await.expect("an instance");
    bed.fakes[1].now().next = Some(Fault::LoseReply);
    let lost = bed.fill(1, "t-1").await.expect_err("its reply is lost");
    assert_eq!(lost.class, Class::Unsure, "{lost}");
    assert!(lost.message.contains("zone-b/compute"), "{lost}");
    bed.fakes[1].now().hangs = true;
    let (listing, again, other) = tokio::join!(bed.listed(), bed.fill(1, "t-1"), bed.fill(2, "t-2"));
    assert!(listing.expect_err("it would be too short").message.contains("zone-b/compute"));
    for refused in [again, other] {
        let error = refused.expect_err("it is not known where the instance is");
        assert!(
            error.class == Class::Unavailable && error.message.contains("nothing was created"),
            "{error}"
        );
    }
    assert_eq!(bed.counts(), [1, 1, 0]);
    bed.destroy(&"zone-a/compute::i-1".into()).await.expect("the others go on");
    bed.fakes[1].now().hangs = false;
    assert_eq!(bed.fill(1, "t-1").await.expect("it is found").as_str(), "zone-b/compute::i-1");
    bed.fill(2, "t-2").await.expect("an instance");
    assert_eq!(bed.counts(), [0, 1, 1]);
}

#[tokio::test]
async fn the_other_choices_are_listed_validated_and_filled_while_one_hangs() {
    let bed = Bed::of(Default::default(), &[("spread", ALL)], Duration::from_secs(3));
    bed.fill(0, "t-0").await.expect("an instance");
    bed.fill(1, "t-1").await.expect("an instance");
    bed.fakes[1].now().hangs = true;
    let listed = async || {
        let listing = spi::Follower::default().list_reachable(&bed.client(), "spread").await;
        let (items, unreachable) = listing.expect("a partial listing");
        (items.len(), unreachable.keys().map(ToString::to_string).collect::<Vec<_>>())
    };
    assert_eq!(listed().await, (1, vec!["zone-b/compute".to_owned()]));
    bed.selector().validate(&Opaque::null()).await.expect("two choices accept it");
    for repeat in [false, true] {
        assert_eq!(bed.place("2", Placement { repeat, ..Placement::default() }).await, Ok("zone-c".into()));
        let refused = bed.place("4", Placement { repeat, ..Placement::default() }).await;
        assert_eq!(refused.expect_err("its choice is down").class, Class::Exhausted);
    }
    assert_eq!(bed.counts(), [1, 1, 1]);
    bed.fakes[1].now().hangs = false;
    let is_back = async { while listed().await != (3, Vec::new()) {} };
    tokio::time::timeout(Duration::from_secs(30), is_back).await.expect("the choice is listed again");
}

#[tokio::test]
async fn a_repeat_skips_no_unreachable_tier() {
    let mut bed = Bed::new("tiered", ALL);
    drop(bed.running.remove(0));
    assert_eq!(bed.place("0", Placement::default()).await, Ok("zone-b".into()));
    let repeated = bed.place("1", Placement { repeat: true, ..Placement::default() }).await;
    assert_eq!(repeated.expect_err("it may be in the first tier").class, Class::Unavailable);
    assert_eq!(bed.counts(), [0, 1, 0]);
}

#[tokio::test]
async fn only_a_numbered_slot_of_a_flexible_selector_takes_a_detour() {
    let detour = Placement { detour: 1, position: None, ..Placement::default() };
    for (placement, expected) in [("flexible", "zone-a"), ("strict", "zone-b")] {
        let bed = Bed::of(
            Default::default(),
            &[("spread", ALL), ("placement", placement)],
            Duration::from_secs(15),
        );
        assert_eq!(bed.place("1", detour.clone()).await, Ok(expected.into()));
        assert_eq!(bed.place("db-1", detour.clone()).await, Ok("zone-b".into()));
        assert!(bed.fakes[1].now().made.iter().all(|it| it.spec.tags.len() == 2), "the placement is no tag");
    }
}

#[tokio::test]
async fn logical_ids_are_spread_by_position_and_a_successor_stays_in_its_choice() {
    let bed = Bed::new("spread", ALL);
    for (position, zone) in (0..).zip(ZONES) {
        let placement = Placement { position: Some(position), ..Placement::default() };
        assert_eq!(bed.place(&format!("10.0.{position}.10"), placement).await, Ok(zone.into()));
    }
    let previous = Some("zone-c/compute::i-9".to_owned());
    assert_eq!(
        bed.place("db", Placement { position: Some(0), previous, ..Placement::default() }).await,
        Ok("zone-c".into())
    );
}

#[tokio::test]
async fn a_token_finds_its_instance_in_whichever_choice_it_is() {
    for forgets_tokens in [false, true] {
        let fakes: [Fake; 3] = Default::default();
        fakes.iter().for_each(|fake| fake.now().forgets_tokens = forgets_tokens);
        let bed = Bed::of(fakes, &[("spread", ALL)], Duration::from_secs(15));
        let class = if forgets_tokens { PluginClass::C } else { PluginClass::A };
        assert_eq!(bed.client().hello().await.expect("a hello").class(), class);
        let first = bed.fill(0, "t").await.expect("an instance");
        // As after a change of the choices: the slot is that of another choice now.
        assert_eq!(bed.fill(1, "t").await.expect("the same"), first);
        assert_eq!(bed.counts(), [1, 0, 0]);
    }
}

#[tokio::test]
async fn a_repeated_token_goes_where_it_went_even_if_nothing_shows_it_yet() {
    let bed = Bed::new("spread", ALL);
    for slot in 0..6 {
        let zone = &bed.fakes[slot as usize % 3];
        zone.now().next = Some(Fault::HalfMake);
        let token = format!("t-{slot}");
        assert_eq!(bed.fill(slot, &token).await.expect_err("it is half made").class, Class::Unsure);
        zone.now().made.last_mut().expect("an instance").hide();
        bed.fill(slot, &token).await.expect("the same");
    }
    assert_eq!(bed.counts(), [2, 2, 2]);
}

#[tokio::test]
async fn a_throttled_tier_keeps_its_member() {
    let bed = Bed::new("tiered", ALL);
    bed.fakes[0].now().next = Some(Fault::Throttle);
    let error = bed.fill(0, "t-0").await.expect_err("the call is throttled");
    assert_eq!(error.shortage(), Some(spi::Shortage::Throttled));
    bed.fill(0, "t-0").await.expect("the repeat succeeds");
    assert_eq!(bed.counts(), [1, 0, 0]);
}

#[tokio::test]
async fn the_next_tier_gets_what_is_refused_and_nothing_else() {
    let bed = Bed::new("tiered", ALL);
    let next = |tier: usize, fault| bed.fakes[tier].now().next = Some(fault);
    next(0, Fault::Refuse(Class::Exhausted));
    next(1, Fault::Refuse(Class::InvalidSpec));
    assert_eq!(bed.fill(0, "t-0").await.expect("the last").as_str(), "zone-c/compute::i-1");

    next(0, Fault::Refuse(Class::Exhausted));
    next(1, Fault::HalfMake);
    let error = bed.fill(1, "t-1").await.expect_err("it may be there");
    assert_eq!(error.class, Class::Unsure);
    assert!(error.message.contains("zone-a/compute: no room; zone-b/compute: it broke"), "{error}");
    assert_eq!(bed.counts(), [0, 1, 1]);
    // Even if no listing shows it yet, the token goes where it went.
    bed.fakes[1].now().made[0].hide();
    assert_eq!(bed.fill(1, "t-1").await.expect("the same").as_str(), "zone-b/compute::i-1");
    assert_eq!(bed.counts(), [0, 1, 1]);
    bed.fakes[1].catch_up();

    (0..3).for_each(|tier| next(tier, Fault::Refuse(Class::Exhausted)));
    let error = bed.fill(2, "t-2").await.expect_err("all are full");
    assert_eq!(error.class, Class::Exhausted);
    assert_eq!(
        error.message, "zone-a/compute: no room; zone-b/compute: no room; zone-c/compute: no room",
        "every cause is told"
    );

    next(0, Fault::Refuse(Class::Conflict));
    assert_eq!(bed.fill(3, "t-3").await.expect_err("another leads").class, Class::Conflict);
    assert_eq!(bed.counts(), [0, 1, 1]);
}

#[tokio::test]
async fn an_instance_is_named_after_its_choice_and_found_without_it() {
    let bed = Bed::new("spread", ALL);
    for slot in 0..3 {
        bed.fill(slot, &format!("t-{slot}")).await.expect("an instance");
    }
    assert_eq!(
        bed.listed().await,
        Ok(["zone-a/compute::i-1", "zone-b/compute::i-1", "zone-c/compute::i-1"].map(String::from).into())
    );
    let selector = bed.selector();
    let labels = Tags::from([("a".into(), "b".into())]);
    let label = async |id: &str| selector.label(&id.into(), &labels, &Call::default()).await;
    label("zone-b/compute::i-1").await.expect("it is labelled");
    assert_eq!(
        bed.fakes.each_ref().map(|it| it.now().made[0].spec.tags.contains_key("a")),
        [false, true, false]
    );
    let error = label("i-1").await.expect_err("which one?");
    assert!(
        error.class == Class::Conflict && error.message.contains("as in `zone-a/compute::i-1`"),
        "{error}"
    );
    // As the selectors of Docker's InfraKit have it.
    bed.fill(3, "t-3").await.expect("an instance");
    selector.start(&"i-2".into()).await.expect("it is found");
    bed.destroy(&"i-2".into()).await.expect("it is destroyed");
    bed.destroy(&"i-2".into()).await.expect("it is gone already");
    assert_eq!(bed.counts(), [1, 1, 1]);
    let error = bed.destroy(&"zone-d/compute::i-1".into()).await.expect_err("it may be there still");
    assert!(error.message.contains("no longer configured"), "{error}");
}

#[tokio::test]
async fn a_choice_may_be_a_selector_itself() {
    let bed = Bed::new("tiered", "zone-a/compute;zone-b/compute");
    let options = BTreeMap::from([("spread".to_owned(), "selector/tiered;zone-c/compute".to_owned())]);
    let directory = Directory::new(bed.dir.path());
    let outer = crate::plugin("outer", &directory, &options).expect("a selector");
    let _outer = spi::serve(bed.dir.path(), "outer", outer).expect("it is served");
    let client = directory.find(&"outer".into()).expect("found").client();
    assert_eq!(client.hello().await.expect("a hello").class(), PluginClass::C);
    let properties = r#"{"selector/tiered": {"default": {}}, "zone-c/compute": {}}"#;
    let whole = InstanceSpec { properties: Opaque::from_json(properties), ..spec(Tags::new()) };
    let outer = client.instances("spread");
    let id = outer.provision(&whole, &Call::default()).await.expect("an instance");
    assert_eq!(id.as_str(), "selector/tiered::zone-a/compute::i-1");
    outer.destroy(&id, "terminate", &Call::default()).await.expect("it is destroyed");
    assert_eq!(bed.counts(), [0, 0, 0]);
}

#[tokio::test]
async fn each_choice_gets_its_own_properties_and_is_asked_about_them() {
    let bed = Bed::new("spread", ALL);
    let selector = bed.selector();
    let validate = async |properties: &str| selector.validate(&Opaque::from_json(properties)).await;
    for fine in ["null", "{}", r#"{"default": {}}"#, r#"{"zone-a/compute": 1, "default": {}}"#] {
        assert_eq!(validate(fine).await, Ok(()), "{fine}");
    }
    bed.fakes[1].now().rejects = Some("Size: too large".into());
    let error = validate(r#"{"zone-a/comptue": 1, "zone-b/compute": {}, "zone-c/compute": {}}"#).await;
    let error = error.expect_err("three things are wrong");
    assert_eq!(error.class, Class::InvalidSpec);
    for problem in [
        "zone-a/comptue: not one of this selector's plugins; did you mean `zone-a/compute`?",
        "zone-a/compute: no properties are set for this plugin",
        "zone-b/compute: Size: too large",
    ] {
        assert!(error.message.contains(problem), "{problem}\n{error}");
    }
    assert_eq!(validate("[]").await.expect_err("a list").class, Class::InvalidSpec);

    let properties = Opaque::from_json(r#"{"zone-b/compute": {"own": 1.50}, "default": {"all": 2}}"#);
    for slot in 0..3 {
        let tags = Tags::from([(tags::SLOT.to_owned(), slot.to_string())]);
        let spec = InstanceSpec { properties: properties.clone(), ..spec(tags) };
        selector.provision(&spec, &Call::default()).await.expect("an instance");
    }
    let given = bed.fakes.each_ref().map(|it| it.now().made[0].spec.properties.as_json().to_owned());
    assert_eq!(given, [r#"{"all": 2}"#, r#"{"own": 1.50}"#, r#"{"all": 2}"#]);
}

#[tokio::test]
async fn a_closed_choice_keeps_its_instances_and_gets_no_more() {
    let fakes: [Fake; 3] = Default::default();
    let options = [("tiered", ALL), ("closed", "zone-a/compute")];
    let bed = Bed::of(fakes, &options, Duration::from_secs(15));
    let old = spec(Tags::new());
    bed.fakes[0].provision(&old, &Call::default()).await.expect("an older instance");
    bed.fill(0, "t-0").await.expect("an instance");
    assert_eq!(bed.counts(), [1, 1, 0]);
    assert_eq!(bed.listed().await.expect("a listing").len(), 2);
    bed.destroy(&"zone-a/compute::i-1".into()).await.expect("it is destroyed");
    assert_eq!(bed.counts(), [0, 1, 0]);
}

#[tokio::test]
async fn a_logical_id_may_belong_to_a_choice() {
    let list = r#"[{"Name": "zone-a/compute"}, {"Name": "zone-b/compute", "Instances": ["db-1", "db-2"]}]"#;
    for rule in ["spread", "tiered"] {
        let bed = Bed::new(rule, list);
        for id in ["db-1", "db-2"] {
            let spec = InstanceSpec { logical_id: Some(id.into()), ..spec(Tags::new()) };
            bed.selector().provision(&spec, &with(id)).await.expect("an instance");
        }
        assert_eq!(bed.counts(), [0, 2, 0], "{rule}");
    }
}

#[tokio::test]
async fn the_leader_its_token_and_its_powers_pass_through() {
    let mut bed = Bed::new("spread", ALL);
    let of_term = |term| {
        let epoch = Epoch { cluster: "c".into(), lineage: 1, term };
        Call { epoch: Some(epoch), ..with("t") }
    };
    let hello = bed.client().hello_as(&of_term(5)).await.expect("a hello");
    assert!(hello.serves(interface::START, "spread") && !hello.serves(interface::RESTART, "spread"));
    // The choices have heard of that leader, too.
    let choice = Directory::new(bed.dir.path()).find(&"zone-a".into()).expect("found").client();
    let deposed = choice.instances("compute").provision(&spec(Tags::new()), &of_term(4)).await;
    assert_eq!(deposed.expect_err("it was deposed").class, Class::Conflict);
    let slot = Tags::from([(tags::SLOT.to_owned(), "0".to_owned())]);
    bed.selector().provision(&spec(slot), &of_term(5)).await.expect("an instance");
    assert_eq!(bed.fakes[0].now().asked, [(Some("t".to_owned()), Some(5))]);
    // One that has ended is remembered; the listing says that it is not there.
    drop(bed.running.remove(2));
    assert_eq!(bed.client().hello().await.expect("a hello").class(), PluginClass::A);
    assert!(bed.listed().await.expect_err("one is missing").message.contains("zone-c/compute"));
}

#[tokio::test]
async fn a_choice_that_never_answered_promises_nothing() {
    let bed = Bed::new("spread", "zone-a/compute;zone-x/compute");
    assert_eq!(bed.client().hello().await.expect("a hello").class(), PluginClass::D);
}

#[tokio::test]
async fn events_of_the_choices_have_the_names_of_the_selector() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let events = spi::Events::new(["compute/lost"]);
    let plugin = spi::Plugin::default().with_events(events.clone());
    let _choice = spi::serve(dir.path(), "zone-a", plugin).expect("it is served");
    let options = BTreeMap::from([("spread".to_owned(), "zone-a/compute".to_owned())]);
    let directory = Directory::new(dir.path());
    let plugin = crate::plugin("selector", &directory, &options).expect("a selector");
    let _selector = spi::serve(dir.path(), "selector", plugin).expect("it is served");
    let client = directory.find(&"selector".into()).expect("found").client();
    let mut told = std::pin::pin!(client.events("spread/").await.expect("a stream"));
    let event = |topic: &str, id: &str| spi::Event {
        topic: topic.into(),
        kind: "Lost".into(),
        id: id.into(),
        message: String::new(),
    };
    let lost = async {
        loop {
            events.publish(event("compute/lost", "i-1"));
            // It is published again until the selector has subscribed.
            let next = tokio::time::timeout(Duration::from_millis(100), told.next()).await;
            if let Ok(Some(event)) = next
                && event.topic == "spread/lost"
            {
                return event;
            }
        }
    };
    let lost = tokio::time::timeout(Duration::from_secs(10), lost).await.expect("an event");
    assert_eq!(lost, event("spread/lost", "zone-a/compute::i-1"));
}

#[tokio::test]
async fn no_interface_is_lost_and_each_rule_has_those_of_its_own_choices() {
    let options = [("spread", "full/compute"), ("weighted", "full/compute=1;zone-a/compute=1")];
    let bed = Bed::of(Default::default(), &options, Duration::from_secs(15));
    let full = spi::Plugin::default()
        .with_instances("compute", std::sync::Arc::new(Fake::default()))
        .wrapping(interface::INSTANCE)
        .knowing_tokens()
        .listing_at_most_every(types::Millis(7));
    let _full = spi::serve(bed.dir.path(), "full", full).expect("it is served");
    let hello = bed.client().hello().await.expect("a hello");
    for extension in spi::extensions::forwarded(interface::INSTANCE) {
        assert!(hello.interfaces.contains_key(extension.id), "{}", extension.id);
    }
    assert_eq!(hello.listing_interval(), types::Millis(7));
    assert_eq!(hello.interfaces[interface::STOP], ["spread"]);
    assert_eq!(hello.interfaces[interface::DATA], ["spread", "weighted"]);
}

//! The conformance tests: they check a running plugin against the plugin contract.
//!
//! The checks come from defects of real plugins. All created instances are destroyed again, also after a
//! failure.

mod creation;
mod flavor;
mod repeats;

use std::fmt;
use std::time::{Duration, Instant};

use types::description::Items;
use types::plugin::PluginClass;
use types::tags::{self, Tags};
use types::{Description, InstanceId, Opaque};

use crate::call::Call;
use crate::client::Client;
use crate::interface;
use crate::interface::handshake::Hello;
use crate::interface::instance::{Follower, InstanceSpec, Instances, has_state};

pub use flavor::flavors;

/// The results of a run.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Report {
    /// Each check with its outcome, in order.
    pub checks: Vec<(&'static str, Outcome)>,
    /// The measured class of an instance plugin; none if it could not be measured.
    pub class: Option<PluginClass>,
}

/// The outcome of one check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The plugin conforms.
    Passed,
    /// The plugin does not conform, with the reason.
    Failed(String),
    /// The plugin does not claim this, with the reason.
    Skipped(String),
}

impl Outcome {
    /// The line of a report that says this of a check.
    pub fn line(&self, check: &str) -> String {
        match self {
            Outcome::Passed => format!("ok    {check}"),
            Outcome::Failed(why) => format!("FAIL  {check}: {why}"),
            Outcome::Skipped(why) => format!("skip  {check}: {why}"),
        }
    }
}

impl Report {
    /// Whether there were checks and none failed.
    pub fn passed(&self) -> bool {
        !self.checks.is_empty()
            && !self.checks.iter().any(|(_, outcome)| matches!(outcome, Outcome::Failed(_)))
    }
}

/// A run that goes on, and who is told of each check when it is over.
struct Run<'a> {
    report: Report,
    tell: &'a (dyn Fn(&str, &Outcome) + Sync),
}

impl Run<'_> {
    /// The first check: the handshake, and whether the plugin serves the interface.
    async fn open(
        &mut self,
        client: &Client,
        check: &'static str,
        interface: &str,
        subtype: &str,
    ) -> Option<Hello> {
        match client.hello().await {
            Ok(hello) if hello.serves(interface, subtype) => {
                self.note(check, Ok(()));
                Some(hello)
            }
            Ok(hello) => {
                self.note(check, Err(hello.lacks(interface, subtype)));
                None
            }
            Err(error) => {
                self.note("the plugin responds to Handshake.Hello", Err(error.message));
                None
            }
        }
    }

    fn note(&mut self, check: &'static str, result: Result<(), String>) {
        self.push(check, result.map_or_else(Outcome::Failed, |()| Outcome::Passed));
    }

    fn push(&mut self, check: &'static str, outcome: Outcome) {
        (self.tell)(check, &outcome);
        self.report.checks.push((check, outcome));
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (check, outcome) in &self.checks {
            writeln!(f, "{}", outcome.line(check))?;
        }
        match self.class {
            Some(class) => writeln!(f, "class {class}"),
            None => Ok(()),
        }
    }
}

/// More instances than any provider lists on its smallest page.
const MANY: usize = 12;

/// A boot script with everything that has broken one: quotes, semicolons, spaces, non-ASCII letters.
fn awkward_init() -> String {
    let mut init = "#!/bin/sh\n# ü — \"quoted\" 'single'; $HOME `x` \\ <&>\necho done; exit 0\n".to_owned();
    while init.len() < 16 * 1024 {
        init.push_str("# padding, so that sixteen kilobytes arrive\n");
    }
    // EC2 accepts not one byte more.
    init.truncate(16 * 1024 - 1);
    init + "\n"
}

/// Tests the instance plugin at `subtype`, with instances of `properties`.
pub async fn instances(client: &Client, subtype: &str, properties: &Opaque) -> Report {
    instances_telling(client, subtype, properties, &|_, _| ()).await
}

/// The same, and tells of each check when it is over: it makes about thirty instances, and real machines take minutes.
pub async fn instances_telling(
    client: &Client,
    subtype: &str,
    properties: &Opaque,
    tell: &(dyn Fn(&str, &Outcome) + Sync),
) -> Report {
    let mut run = Run { report: Report::default(), tell };
    let Some(hello) =
        run.open(client, "the plugin implements Instance/0.6.1", interface::INSTANCE, subtype).await
    else {
        return run.report;
    };
    let mark = format!("{:016x}", rand::random::<u64>());
    let bench = Bench {
        plugin: client.instances(subtype),
        properties: properties.clone(),
        mark,
        repeats: hello.class_of(subtype).dedupes(),
        lag: Duration::from_millis(hello.lists_within().unwrap_or_default().0),
    };
    let mut follower = hello.serves(interface::CHANGES, subtype).then(Follower::default);
    let mut follow = async |run: &mut Run<'_>, check| {
        if let Some(follower) = &mut follower {
            run.note(check, bench.follows(follower, client, subtype).await);
        }
    };
    follow(&mut run, "DescribeChanges works without a cursor").await;
    bench.run(&mut run).await;
    if hello.serves(interface::CREATION, subtype) {
        let result = bench.creation_ends_and_resumes().await;
        bench
            .note(&mut run, "PollCreation reports completion, and BeginCreation is idempotent", result)
            .await;
    }
    follow(&mut run, "DescribeChanges reports created and labelled instances").await;
    let states = bench.states(client, subtype).await.unwrap_or_else(Outcome::Failed);
    run.push("State has the required format", states);
    let cleared = bench.clear().await;
    run.note("no test instances remain after Destroy", cleared);
    follow(&mut run, "DescribeChanges reports destroyed instances").await;
    run.report
}

struct Bench<P> {
    plugin: P,
    properties: Opaque,
    /// The tag value of every instance of this run; only these are destroyed.
    mark: String,
    /// Whether the plugin says that a call may be repeated with its token.
    repeats: bool,
    /// The listing lag that the plugin declares.
    lag: Duration,
}

/// A call that has taken so long and has no outcome was too short for its provider.
const SLOW_CALL: Duration = Duration::from_secs(5);
/// How long a provider may take for one instance.
const SLOW_PROVIDER: Duration = Duration::from_secs(15 * 60);
/// How long a call may be throttled. The shortest window of a provider's rate limit is about a minute.
const MAX_THROTTLING: Duration = Duration::from_secs(90);

/// The pause between two listings while a change is awaited.
const LISTING_INTERVAL: Duration = Duration::from_millis(500);

fn has(id: &InstanceId) -> impl Fn(&[Description]) -> bool {
    move |found| found.iter().any(|it| it.id == *id)
}

const MARK: &str = "infrakit.conformance";

impl<P: Instances> Bench<P> {
    /// Whether the changes so far come to what a whole listing has of this run.
    async fn follows(&self, follower: &mut Follower, client: &Client, subtype: &str) -> Result<(), String> {
        let marked = |items: Items| -> Vec<_> {
            let own = items.values().filter(|it| it.tags.get(MARK) == Some(&self.mark));
            own.map(|it| (it.id.clone(), it.tags.clone())).collect()
        };
        let told = marked(follower.catch_up(client, subtype).await.map_err(|error| error.message)?);
        let listed = marked(Follower::default().list(client, subtype).await.map_err(|error| error.message)?);
        if told == listed {
            Ok(())
        } else {
            Err(format!(
                "the changes from DescribeChanges result in the instances {told:?}, but DescribeInstances \
                 lists {listed:?}; the two must match"
            ))
        }
    }

    fn spec(&self, more: &[(&str, &str)]) -> InstanceSpec {
        let mut tags = Tags::from([(MARK.to_owned(), self.mark.clone())]);
        tags.extend(more.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        InstanceSpec {
            properties: self.properties.clone(),
            tags,
            init: String::new(),
            logical_id: None,
            attachments: Vec::new(),
        }
    }

    async fn make(&self, spec: &InstanceSpec) -> Result<InstanceId, String> {
        self.make_by(spec, Call::default()).await
    }

    async fn make_by(&self, spec: &InstanceSpec, call: Call) -> Result<InstanceId, String> {
        self.provision(spec, call).await.map_err(|error| format!("Provision: {error}"))
    }

    async fn provision(&self, spec: &InstanceSpec, mut call: Call) -> Result<InstanceId, crate::Error> {
        if self.repeats {
            call.token.get_or_insert_with(|| format!("conf-{:016x}", rand::random::<u64>()));
        }
        self.patiently(self.repeats, || self.plugin.provision(spec, &call)).await
    }

    /// Repeats a call while its provider throttles it or is still at work, as managers do: real machines take longer than a call may.
    async fn patiently<T, F>(&self, is_repeatable: bool, call: impl Fn() -> F) -> Result<T, crate::Error>
    where
        F: Future<Output = Result<T, crate::Error>>,
    {
        let first = Instant::now();
        loop {
            let began = Instant::now();
            let error = match call().await {
                Err(error) if first.elapsed() < SLOW_PROVIDER => error,
                result => return result,
            };
            let is_slow =
                is_repeatable && error.class == crate::Class::Unsure && began.elapsed() >= SLOW_CALL;
            if error.shortage() == Some(crate::Shortage::Throttled) && first.elapsed() < MAX_THROTTLING {
                tokio::time::sleep(
                    error.retry_after().unwrap_or_default().clamp(LISTING_INTERVAL, MAX_THROTTLING),
                )
                .await;
            } else if !is_slow {
                return Err(error);
            }
        }
    }

    async fn list(&self, more: &[(&str, &str)]) -> Result<Vec<Description>, String> {
        let tags = self.spec(more).tags;
        self.patiently(false, || self.plugin.describe(&tags, true))
            .await
            .map_err(|error| format!("DescribeInstances: {error}"))
    }

    /// Lists until the result is as expected, or the plugin's listing lag has passed.
    async fn list_until(
        &self,
        more: &[(&str, &str)],
        is_expected: impl Fn(&[Description]) -> bool,
    ) -> Result<Vec<Description>, String> {
        let began = Instant::now();
        loop {
            let is_last = began.elapsed() >= self.lag;
            let found = self.list(more).await?;
            if is_last || is_expected(&found) {
                return Ok(found);
            }
            tokio::time::sleep(LISTING_INTERVAL).await;
        }
    }

    /// A listing that shows every earlier change, so that it proves an absence too.
    async fn list_settled(&self, more: &[(&str, &str)]) -> Result<Vec<Description>, String> {
        tokio::time::sleep(self.lag).await;
        self.list(more).await
    }

    async fn destroy(&self, id: &InstanceId) -> Result<(), String> {
        let call = Call::default();
        let destroyed = self.patiently(true, || self.plugin.destroy(id, "terminate", &call)).await;
        destroyed.map_err(|error| format!("Destroy: {error}"))
    }

    async fn clear(&self) -> Result<(), String> {
        let mut result = Ok(());
        for found in self.list_settled(&[]).await? {
            result = result.and(self.destroy(&found.id).await);
        }
        result?;
        match self.list_until(&[], <[_]>::is_empty).await?.len() {
            0 => Ok(()),
            left => Err(format!("{left} instances are still listed")),
        }
    }

    async fn note(&self, run: &mut Run<'_>, check: &'static str, result: Result<(), String>) {
        self.push(run, check, result.map_or_else(Outcome::Failed, |()| Outcome::Passed)).await;
    }

    /// Records an outcome. The instances of a failed check are destroyed, because the next check may need their quota.
    async fn push(&self, run: &mut Run<'_>, check: &'static str, outcome: Outcome) {
        let has_failed = matches!(outcome, Outcome::Failed(_));
        run.push(check, outcome);
        if has_failed {
            // The last check reports what cannot be destroyed.
            let _ = self.clear().await;
        }
    }

    async fn run(&self, run: &mut Run<'_>) {
        let valid = self.plugin.validate(&self.properties).await.map_err(|error| error.message);
        run.note("Validate accepts the properties", valid);
        self.note(run, "created instances are listed with their tags unchanged", self.tags_come_back().await)
            .await;
        self.note(run, "listings match tags exactly", self.tags_match_exactly().await).await;
        let complete = self.lists_are_whole().await.unwrap_or_else(Outcome::Failed);
        self.push(run, "listings are complete", complete).await;
        self.note(run, "listings include the logical ID", self.logical_id_comes_back().await).await;
        self.push(run, "a boot script of 16 KiB is accepted", self.boot_script().await).await;
        self.note(run, "Label adds tags and keeps the others", self.labels_merge().await).await;
        self.note(run, "Label of an unknown instance is an error", self.unknown_label_is_refused().await)
            .await;
        self.note(run, "Destroy twice succeeds", self.destroying_twice_is_fine().await).await;
        self.note(run, "concurrent calls do not interfere", self.concurrency_is_safe().await).await;
        // Measured, regardless of what the plugin reports.
        let knows_tokens = self.tokens_are_known().await;
        let overlaps = self.overlapping_calls_create_one().await;
        run.report.class = match (knows_tokens.clone().and(overlaps.clone()), self.is_listed_in_time().await)
        {
            (Ok(()), _) => Some(PluginClass::A),
            (Err(_), Ok(true)) => Some(PluginClass::C),
            (Err(_), Ok(false)) => Some(PluginClass::D),
            (Err(_), Err(_)) => None,
        };
        for (check, result) in [
            ("a repeated token creates no second instance", knows_tokens),
            ("overlapping calls with one token create one instance", overlaps),
            (
                "a call from a former leader is rejected and creates nothing",
                self.the_deposed_are_refused().await,
            ),
            ("a call after its deadline is rejected and creates nothing", self.the_late_are_refused().await),
        ] {
            if self.repeats {
                self.note(run, check, result).await;
            } else {
                let why = "the plugin does not implement Fence/0.1.0 for this type".to_owned();
                run.push(check, Outcome::Skipped(why));
            }
        }
    }

    async fn tags_come_back(&self) -> Result<(), String> {
        let spec = self.spec(&[
            (tags::GROUP, "conformance"),
            ("Upper.Case/slash", "v"),
            ("empty", ""),
            ("unicode", "ü—"),
        ]);
        let id = self.make(&spec).await?;
        let found = self.list_until(&[("Upper.Case/slash", "v")], has(&id)).await?;
        let one = found.iter().find(|found| found.id == id).ok_or("the created instance is not listed")?;
        for (key, value) in &spec.tags {
            if one.tags.get(key) != Some(value) {
                return Err(format!("the tag {key}={value:?} was listed as {:?}", one.tags.get(key)));
            }
        }
        self.destroy(&id).await
    }

    async fn tags_match_exactly(&self) -> Result<(), String> {
        let id = self.make(&self.spec(&[("tier", "web"), ("unrelated", "x")])).await?;
        self.list_until(&[], has(&id)).await?;
        for (tags, matches) in [
            (&[("tier", "web")][..], true),
            (&[("tier", "web"), ("unrelated", "x")], true),
            (&[("tier", "db")], false),
            (&[("tie", "web")], false),
            (&[("nosuch", "web")], false),
            (&[("nosuch", "")], false),
            (&[("tier", "web"), ("nosuch", "x")], false),
        ] {
            let listed = self.list(tags).await?.iter().any(|found| found.id == id);
            if listed != matches {
                let not = if matches { "not " } else { "" };
                return Err(format!("an instance with tier=web was {not}listed for the tag filter {tags:?}"));
            }
        }
        self.destroy(&id).await
    }

    /// New accounts often have a limit of ten machines. Their listing must be complete too, but that proves less.
    async fn lists_are_whole(&self) -> Result<Outcome, String> {
        let spec = self.spec(&[("page", "yes")]);
        let is_limit = |it: &crate::Error| {
            it.class == crate::Class::Exhausted && it.shortage() != Some(crate::Shortage::Throttled)
        };
        let (mut created, mut outcome) = (0, Outcome::Passed);
        while created < MANY {
            match self.provision(&spec, Call::default()).await {
                Ok(_) => created += 1,
                Err(error) if created > 0 && is_limit(&error) => {
                    outcome =
                        Outcome::Skipped(format!("checked with only {created} of {MANY} instances: {error}"));
                    break;
                }
                Err(error) => return Err(format!("Provision: {error}")),
            }
        }
        let found = self.list_until(&[("page", "yes")], |it| it.len() == created).await?;
        if found.len() != created {
            return Err(format!("{created} instances were created, but {} are listed", found.len()));
        }
        for one in found {
            self.destroy(&one.id).await?;
        }
        Ok(outcome)
    }

    async fn logical_id_comes_back(&self) -> Result<(), String> {
        let name = format!("conf-{}", &self.mark[..8]);
        let spec = InstanceSpec {
            logical_id: Some(name.as_str().into()),
            ..self.spec(&[(tags::LOGICAL_ID, &name)])
        };
        let id = self.make(&spec).await?;
        let found = self.list_until(&[(tags::LOGICAL_ID, &name)], has(&id)).await?;
        let one = found.iter().find(|found| found.id == id).ok_or("the created instance is not listed")?;
        if one.logical_id.as_ref().map(|id| id.as_str()) != Some(name.as_str()) {
            return Err(format!("the logical ID {name} was listed as {:?}", one.logical_id));
        }
        self.destroy(&id).await
    }

    async fn init_is_accepted(&self) -> Result<(), String> {
        let spec = InstanceSpec { init: awkward_init(), ..self.spec(&[("init", "long")]) };
        let id = self.make(&spec).await?;
        self.destroy(&id).await
    }

    /// A provider may be unable to pass any boot data. Its plugin must then refuse all of it.
    async fn boot_script(&self) -> Outcome {
        let Err(why) = self.init_is_accepted().await else { return Outcome::Passed };
        let shortest = InstanceSpec { init: "true".into(), ..self.spec(&[("init", "short")]) };
        match self.plugin.provision(&shortest, &Call::default()).await {
            Err(error) if error.class == crate::Class::InvalidSpec => {
                Outcome::Skipped("the plugin refuses all boot data".into())
            }
            Ok(_) | Err(_) => Outcome::Failed(why),
        }
    }

    async fn labels_merge(&self) -> Result<(), String> {
        let id = self.make(&self.spec(&[("keep", "me"), ("change", "old")])).await?;
        let labels = Tags::from([("change".into(), "new".into()), ("added".into(), "x".into())]);
        self.plugin.label(&id, &labels, &Call::default()).await.map_err(|error| format!("Label: {error}"))?;
        let found = self.list_until(&[("keep", "me"), ("change", "new"), ("added", "x")], has(&id)).await?;
        if !found.iter().any(|found| found.id == id) {
            return Err(
                "after Label added tags, the instance is not listed when filtering by its existing and new \
                 tags together"
                    .into(),
            );
        }
        if self.list(&[("change", "old")]).await?.iter().any(|found| found.id == id) {
            return Err(
                "the instance is still listed when filtering by the old value of a changed tag".into()
            );
        }
        self.destroy(&id).await
    }

    async fn unknown_label_is_refused(&self) -> Result<(), String> {
        let labels = Tags::from([("a".into(), "b".into())]);
        match self.plugin.label(&"no-such-instance".into(), &labels, &Call::default()).await {
            Err(_) => Ok(()),
            Ok(()) => Err("Label succeeded for an instance that does not exist".into()),
        }
    }

    async fn destroying_twice_is_fine(&self) -> Result<(), String> {
        let id = self.make(&self.spec(&[])).await?;
        self.list_until(&[], has(&id)).await?;
        self.destroy(&id).await?;
        if has(&id)(&self.list_until(&[], |it| !has(&id)(it)).await?) {
            return Err("the instance is still listed after Destroy".into());
        }
        self.destroy(&id).await.map_err(|why| format!("the second call failed: {why}"))
    }

    async fn concurrency_is_safe(&self) -> Result<(), String> {
        let names: Vec<String> = (0..6).map(|n| format!("c{n}")).collect();
        let specs: Vec<InstanceSpec> = names.iter().map(|name| self.spec(&[("who", name)])).collect();
        let made = futures_util::future::join_all(specs.iter().map(|spec| self.make(spec))).await;
        for (name, id) in names.iter().zip(made) {
            let id = id?;
            let found = self.list_until(&[("who", name)], has(&id)).await?;
            if found.len() != 1 || found[0].id != id {
                return Err(format!(
                    "filtering by the tag who={name} must list the instance {id} and no other, but \
                     returned a different list of {} instances",
                    found.len()
                ));
            }
            self.destroy(&id).await?;
        }
        Ok(())
    }

    /// A plugin need not list a `State`; if it does, it has the form of the contract.
    async fn states(&self, client: &Client, subtype: &str) -> Result<Outcome, String> {
        let id = self.make(&self.spec(&[("state", "yes")])).await?;
        self.list_until(&[], has(&id)).await?;
        let tags = self.spec(&[("state", "yes")]).tags;
        let items = client.listed(subtype, &tags, true).await.map_err(|error| error.message)?;
        self.destroy(&id).await?;
        let mut outcome = Outcome::Skipped("the plugin does not report State".into());
        for item in &items {
            if has_state(item)? {
                outcome = Outcome::Passed;
            }
        }
        Ok(outcome)
    }
}

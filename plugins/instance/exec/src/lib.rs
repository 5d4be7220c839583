//! Any program as a plugin: each call runs it once, with words as arguments, JSON on its standard input and what it says
//! on its standard output.
//!
//! ```text
//! PROGRAM interfaces                        says what it is: instance, flavor, start, restart, stop, logs, update,
//!                                           maintenance, tokens, lists-within=3s|never, listing-interval=5s
//! PROGRAM instance validate                 in: the properties
//! PROGRAM instance provision TOKEN          in: the spec         out: the id, alone or as {"ID": …}
//! PROGRAM instance describe                 in: the tags         out: a description after another
//! PROGRAM instance label ID                 in: the labels
//! PROGRAM instance destroy ID REASON        REASON is terminate or rolling_update
//! PROGRAM instance start ID
//! PROGRAM instance restart ID
//! PROGRAM instance stop ID
//! PROGRAM instance logs ID                  out: the log, or its last part; a program that says `logs`
//! PROGRAM flavor validate                   in: {"Properties": …, "Size": 3}, or "LogicalIDs": […]
//! PROGRAM flavor prepare                    in: the same with "Spec" and "Group"   out: the spec; nothing leaves it
//! PROGRAM flavor healthy ID                 in: {"Properties": …, "Instance": …}
//! PROGRAM flavor drain ID                   in: the same
//! PROGRAM flavor can-update                 in: {"From": …, "To": …}, properties; a program that says `update`
//! PROGRAM flavor update ID                  in: {"Properties": …, "Instance": …}
//! PROGRAM flavor enter-maintenance ID       in: the same; a program that says `maintenance`
//! PROGRAM flavor leave-maintenance ID       in: the same
//! ```
//!
//! A spec is `{"Properties", "Tags", "Init", "LogicalID", "Attachments"}`, a description `{"ID", "LogicalID", "Tags",
//! "Properties", "State"}` as [`spi::Instances::describe`] has it. Instead of its tags, logical id and properties, a
//! description may have `Spec`, what `provision` got, and `Labels`, a list of what `label` got. A program may list more
//! than is asked for: what lacks the tags is left out here.
//!
//! The token is empty when there is none. A program that says `tokens` creates no second instance for a token, whoever
//! asks and however often: it looks for it at its provider first. `INFRAKIT_DEADLINE` has the seconds until the
//! program is killed. Whenever it ends, what it has started and left in its process group ends too: `setsid`, with its
//! output elsewhere, is for what must go on.
//!
//! | exit code | meaning |
//! |---|---|
//! | 0 | done; for `healthy`: healthy; for `can-update`: yes, none has to be made in its place |
//! | 1 | for `can-update`: no |
//! | 64 | the program does not know these words: nothing to validate, to change or to drain; the health is unknown |
//! | 65 | what it was given is invalid |
//! | 66 | there is no such instance |
//! | 69, 75 | nothing was done; try again later. For `healthy`: unknown |
//! | 126, 127, or ended by a signal | the program has told nothing. For `healthy`: unknown |
//! | any other | for `healthy`: unhealthy. For `validate`: invalid |
//!
//! For `provision`, `label`, `destroy`, `start`, `restart` and `stop`, any other failure may have taken effect. A plugin that is
//! killed, and not stopped, cannot end its programs.
//!
//! Its standard error is the reason of a failure, and is logged at the level `debug`.
//!
//! With a `deadline` above 15 s, a run continues after its caller has given up, and a repeated call joins it. `describe`,
//! `healthy` and `prepare` always have at most 15 s.

mod convert;
mod program;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use kit::operations::{self, Operations};
use spi::{
    Call, Class, Error, Flavors, Index, InstanceSpec, Instances, Kind, KindOption, LogChunk, NotMade, Plugin,
    Schema, Setup, Verdict,
};
use types::tags::Tags;
use types::{Allocation, Description, Health, InstanceId, Millis, Opaque};

use program::{Ended, Program};

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "exec",
    summary: "runs a script or program as an instance or flavor plugin, with JSON on standard input and \
              output",
    options: &[
        KindOption {
            key: "program",
            summary: "path of the program to run for each call; required",
            variable: None,
        },
        KindOption {
            key: "deadline",
            summary: "timeout for one run, after which the program is killed; `describe`, `healthy` and \
                      `prepare` are always limited to 15s [default: 15s]",
            variable: None,
        },
        KindOption {
            key: "parallel",
            summary: "maximum number of concurrent runs, from 1 to 1000, counted separately for calls \
                      that make changes and read-only calls [default: 16]",
            variable: None,
        },
    ],
    // The program reads them.
    schema: Schema::of_anything("1.0.0"),
    make: |setup| Box::pin(make(setup)),
};

/// How long a call takes at most, unless it is said: managers wait for no reply longer than that.
const DEADLINE: Duration = Duration::from_secs(15);

/// How many programs run at once, unless it is said.
const PARALLEL: usize = 16;

async fn make(setup: Setup) -> Result<Plugin, NotMade> {
    let options = &setup.options;
    let path = options.get("program").ok_or_else(|| {
        NotMade::Options("the exec plugin requires a program; give --set program=PATH".to_owned())
    })?;
    let deadline = match options.get("deadline") {
        None => DEADLINE,
        Some(text) => Millis::parse_go(text)
            .map(|span| Duration::from_millis(span.0))
            .map_err(|why| NotMade::Options(format!("deadline: {why}")))?,
    };
    let parallel = match options.get("parallel").map(|text| text.parse()) {
        None => PARALLEL,
        Some(Ok(number)) if (1..=1000).contains(&number) => number,
        Some(_) => return Err(NotMade::Options("parallel: expected a number from 1 to 1000".into())),
    };
    plugin(Program::new(PathBuf::from(path), deadline, parallel)).await
}

/// Asks the program what it is.
async fn plugin(program: Program) -> Result<Plugin, NotMade> {
    let ended = program.run(&["interfaces"], "", &Call::default()).await;
    let said = ended.and_then(|it| it.done("the program did not list its interfaces", Class::Internal));
    let said = said.map_err(|error| NotMade::Failed(format!("`{program} interfaces`: {error}")))?;
    let exec = Arc::new(Exec::new(program, said.split_whitespace().any(|it| it == "tokens")));
    let mut plugin = Plugin::default();
    let mut serves = false;
    for word in said.split_whitespace() {
        plugin = match word {
            "instance" => plugin.with_instances("", exec.clone()),
            "flavor" => plugin.with_flavor("", exec.clone()),
            "start" => plugin.starting(),
            "restart" => plugin.restarting(),
            "stop" => plugin.stopping(),
            "logs" => plugin.with_logs(),
            "update" => plugin.updating(),
            "maintenance" => plugin.maintaining(),
            "tokens" => plugin.knowing_tokens(),
            "lists-within=never" => plugin.proving_nothing(),
            _ => match word.split_once('=').map(|(key, span)| (key, Millis::parse_go(span))) {
                Some(("lists-within", Ok(span))) => plugin.listing_within(span),
                Some(("listing-interval", Ok(span))) => plugin.listing_at_most_every(span),
                _ => {
                    return Err(NotMade::Failed(format!(
                        "`{} interfaces` printed the unknown word `{word}`; valid words are instance, \
                         flavor, start, restart, stop, logs, update, maintenance, tokens, lists-within=DURATION, \
                         lists-within=never and listing-interval=DURATION",
                        exec.program
                    )));
                }
            },
        };
        serves |= matches!(word, "instance" | "flavor");
    }
    if !serves {
        return Err(NotMade::Failed(format!(
            "`{} interfaces` printed neither instance nor flavor; the program must print at least one of \
             these two words to declare its plugin type",
            exec.program
        )));
    }
    Ok(plugin)
}

struct Exec {
    program: Arc<Program>,
    knows_tokens: bool,
    provisions: Operations<Ended>,
    validations: Operations<Ended>,
    others: Operations<Ended>,
    /// Numbers the provisions without a token, which must not join each other.
    untokened: AtomicU64,
}

impl Exec {
    fn new(program: Program, knows_tokens: bool) -> Self {
        let (provisions, others, untokened) = Default::default();
        let validations = Operations::reusing_results();
        Self { program: Arc::new(program), knows_tokens, provisions, validations, others, untokened }
    }

    async fn call(&self, words: &[&str], input: &str, call: &Call) -> Result<Ended, Error> {
        let what = format!("`{}`", words.join(" "));
        let (operations, key) = match words {
            _ if !self.program.outlives_its_call(words) => return self.program.run(words, input, call).await,
            [_, "provision", ""] => {
                (&self.provisions, self.untokened.fetch_add(1, Ordering::Relaxed).to_string())
            }
            [_, "provision", _] => (&self.provisions, what.clone()),
            [_, "validate"] => (&self.validations, format!("{what}{input}")),
            // A finished run may belong to an earlier request, and the instance may have changed its state since.
            [_, "start" | "restart" | "stop", _] => {
                self.others.discard_result(&what);
                (&self.others, what.clone())
            }
            // The description in their input changes from call to call.
            [_, "drain" | "enter-maintenance" | "leave-maintenance", _] => (&self.others, what.clone()),
            _ => (&self.others, format!("{what}{input}")),
        };
        let (program, input, until) =
            (Arc::clone(&self.program), input.to_owned(), operations::deadline(call));
        let (words, call): (Vec<String>, _) =
            (words.iter().map(|it| (*it).to_owned()).collect(), call.clone());
        let work = async move {
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            program.run(&words, &input, &call).await
        };
        operations.run(&key, &what, until, work).await
    }
}

/// One that does not know the words, and need not.
const UNKNOWN: i32 = 64;
/// Nothing was done, and it may be tried again (`EX_UNAVAILABLE`, `EX_TEMPFAIL`).
const LATER: [i32; 2] = [69, 75];
/// What a shell says when it cannot run a program, or when a signal ended it.
const SHELL: std::ops::RangeInclusive<i32> = 126..=255;

impl Ended {
    /// What it said, or why it failed: `odd` is the class of what is not told by the exit code.
    fn done(self, instead: &str, odd: Class) -> Result<String, Error> {
        let class = match self.code {
            Some(0) => return Ok(self.output),
            Some(UNKNOWN) => return Err(Error::internal(self.why(instead))),
            Some(65) => Class::InvalidSpec,
            Some(66) => Class::NotFound,
            Some(code) if LATER.contains(&code) => Class::Exhausted,
            Some(code) if !SHELL.contains(&code) => odd,
            // It has told nothing: what is certain otherwise, such as that a spec is invalid, is not.
            Some(_) | None if odd == Class::InvalidSpec => Class::Unavailable,
            Some(_) | None => odd,
        };
        Err(Error::new(class, self.why(instead)))
    }

    /// Whether the properties are valid: who does not know the words has nothing against them.
    fn valid(self) -> Result<(), Error> {
        if self.is_unknown() {
            return Ok(());
        }
        let refused = self.done("the program rejected the properties", Class::InvalidSpec);
        refused.map(drop).map_err(|error| match error.class {
            // It is as if the plugin did not answer.
            Class::Exhausted => Error::new(Class::Unavailable, error.message),
            _ => error,
        })
    }

    fn is_unknown(&self) -> bool {
        self.code == Some(UNKNOWN)
    }
}

#[async_trait]
impl Instances for Exec {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        self.call(&["instance", "validate"], properties.as_json(), &Call::default()).await?.valid()
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let token = spec.token(call);
        let words = ["instance", "provision", token.map_or("", String::as_str)];
        let ended = self.call(&words, &spi::instance_spec_to_json(spec), call).await?;
        convert::id(&ended.done("`instance provision` failed", Class::Unsure)?)
    }

    async fn label(&self, instance: &InstanceId, labels: &Tags, call: &Call) -> Result<(), Error> {
        let labels = serde_json::to_string(labels).map_err(Error::internal)?;
        let ended = self.call(&["instance", "label", instance.as_str()], &labels, call).await?;
        ended.done("`instance label` failed", Class::Unsure).map(drop)
    }

    async fn destroy(&self, instance: &InstanceId, reason: &str, call: &Call) -> Result<(), Error> {
        let ended = self.call(&["instance", "destroy", instance.as_str(), reason], "", call).await?;
        match ended.done("`instance destroy` failed", Class::Unsure) {
            Ok(_) | Err(Error { class: Class::NotFound, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn start(&self, instance: &InstanceId) -> Result<(), Error> {
        let words = ["instance", "start", instance.as_str()];
        let ended = self.call(&words, "", &Call::default()).await?;
        ended.done("`instance start` failed", Class::Unsure).map(drop)
    }

    async fn restart(&self, instance: &InstanceId) -> Result<(), Error> {
        let words = ["instance", "restart", instance.as_str()];
        let ended = self.call(&words, "", &Call::default()).await?;
        ended.done("`instance restart` failed", Class::Unsure).map(drop)
    }

    async fn stop(&self, instance: &InstanceId) -> Result<(), Error> {
        let ended = self.call(&["instance", "stop", instance.as_str()], "", &Call::default()).await?;
        ended.done("`instance stop` failed", Class::Unsure).map(drop)
    }

    async fn logs(&self, instance: &InstanceId, cursor: &str) -> Result<LogChunk, Error> {
        let ended = self.call(&["instance", "logs", instance.as_str()], "", &Call::default()).await?;
        let log = ended.done("the program does not support `infrakit logs`", Class::Internal)?;
        Ok(kit::instance_log::of_buffer(log.as_bytes(), cursor))
    }

    async fn describe(&self, tags: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        // Without tokens, the managers take a listing after a call's deadline as proof that the call created nothing.
        if !self.knows_tokens && self.provisions.has_unattended() {
            let why = format!(
                "cannot list instances: a provision {} after its call timed out, so the \
                 list could be incomplete; to avoid this, make the program support idempotency tokens and \
                 print `tokens` from `interfaces`",
                spi::STILL_RUNNING
            );
            return Err(Error::new(Class::Unavailable, why));
        }
        let asked = serde_json::to_string(tags).map_err(Error::internal)?;
        let ended = self.call(&["instance", "describe"], &asked, &Call::default()).await?;
        let mut all = convert::descriptions(&ended.done("`instance describe` failed", Class::Internal)?)?;
        all.retain(|it| tags.iter().all(|(key, value)| it.tags.get(key) == Some(value)));
        if !properties {
            all.iter_mut().for_each(|it| it.properties = None);
        }
        Ok(all)
    }
}

#[async_trait]
impl Flavors for Exec {
    async fn validate(&self, properties: &Opaque, allocation: &Allocation) -> Result<(), Error> {
        let input = convert::about_group(properties, allocation, None);
        self.call(&["flavor", "validate"], &input, &Call::default()).await?.valid()
    }

    async fn prepare(
        &self,
        properties: &Opaque,
        spec: InstanceSpec,
        allocation: &Allocation,
        index: &Index,
    ) -> Result<InstanceSpec, Error> {
        let input = convert::about_group(properties, allocation, Some((&spec, index)));
        let ended = self.call(&["flavor", "prepare"], &input, &Call::default()).await?;
        if ended.is_unknown() {
            return Ok(spec);
        }
        let said = ended.done("`flavor prepare` failed", Class::Internal)?;
        if said.trim().is_empty() {
            return Ok(spec);
        }
        // It is the program that is wrong, and not what somebody declared.
        spi::instance_spec_from_json(&said).map_err(|error| Error::internal(error.message))
    }

    async fn healthy(&self, properties: &Opaque, instance: &Description) -> Result<Verdict, Error> {
        let input = convert::about_instance(properties, instance);
        let words = ["flavor", "healthy", instance.id.as_str()];
        let ended = self.call(&words, &input, &Call::default()).await?;
        let health = match ended.code {
            Some(0) => {
                return Ok(Verdict::new(Health::Healthy, ended.output.trim().to_owned()));
            }
            Some(UNKNOWN) => return Ok(Verdict::new(Health::Unknown, String::new())),
            Some(code) if LATER.contains(&code) || SHELL.contains(&code) => Health::Unknown,
            Some(_) => Health::Unhealthy,
            None => Health::Unknown,
        };
        Ok(Verdict::new(health, ended.why("the health check printed no reason")))
    }

    async fn drain(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let input = convert::about_instance(properties, instance);
        let words = ["flavor", "drain", instance.id.as_str()];
        let ended = self.call(&words, &input, &Call::default()).await?;
        if ended.is_unknown() {
            return Ok(());
        }
        ended.done("`flavor drain` failed", Class::Internal).map(drop)
    }

    async fn can_update(&self, from: &Opaque, to: &Opaque) -> Result<bool, Error> {
        let ended =
            self.call(&["flavor", "can-update"], &convert::change(from, to), &Call::default()).await?;
        match ended.code {
            Some(1 | UNKNOWN) => Ok(false),
            _ => ended.done("`flavor can-update` failed", Class::Internal).map(|_| true),
        }
    }

    async fn update(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let input = convert::about_instance(properties, instance);
        let words = ["flavor", "update", instance.id.as_str()];
        let ended = self.call(&words, &input, &Call::default()).await?;
        ended.done("`flavor update` failed", Class::Internal).map(drop)
    }

    async fn enter_maintenance(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        self.maintain("enter-maintenance", properties, instance).await
    }

    async fn leave_maintenance(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        self.maintain("leave-maintenance", properties, instance).await
    }
}

impl Exec {
    async fn maintain(&self, word: &str, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let input = convert::about_instance(properties, instance);
        let ended = self.call(&["flavor", word, instance.id.as_str()], &input, &Call::default()).await?;
        ended.done("entering or leaving maintenance failed", Class::Internal).map(drop)
    }
}

#[cfg(test)]
mod tests;

//! Progress: one line that is redrawn on a terminal, lines of a log otherwise.

use cluster_ops::console::StepDisplay;
use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use api::proto as pb;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle, WeakProgressBar};
use kit::escape;
use parking_lot::Mutex;

/// In a log, a cause is told when it is new, and then at most this often.
const AT_MOST_EVERY: Duration = Duration::from_secs(10);
/// How often the line of a terminal is redrawn in a second, at most.
const REDRAWS: u8 = 5;

static LATEST_BAR: Mutex<Option<WeakProgressBar>> = Mutex::new(None);

/// A line that is redrawn, if there is a terminal.
fn bar(template: &str) -> Option<ProgressBar> {
    std::io::stderr().is_terminal().then(|| {
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr_with_hz(REDRAWS));
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        keep_redrawing(&bar);
        *LATEST_BAR.lock() = Some(bar.downgrade());
        bar
    })
}

fn keep_redrawing(bar: &ProgressBar) {
    bar.enable_steady_tick(Duration::from_secs(1) / u32::from(REDRAWS));
}

/// While this exists, no timer redraws the line, which would erase the prompt of another program.
pub(crate) struct Pause(Option<ProgressBar>);

impl Pause {
    pub(crate) fn new() -> Self {
        let latest = LATEST_BAR.lock();
        Self(latest.as_ref().and_then(WeakProgressBar::upgrade).inspect(ProgressBar::disable_steady_tick))
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        self.0.iter().for_each(keep_redrawing);
    }
}

/// The steps of a long command: those that are done stay, each with its time, above the present one.
pub(crate) struct Steps {
    bar: Option<ProgressBar>,
    began: Instant,
    log: Log,
}

impl Steps {
    pub(crate) fn new() -> Self {
        Self { bar: bar("{elapsed:>7}    {wide_msg}"), began: Instant::now(), log: Log::default() }
    }

    fn line(&self, what: &str) -> String {
        format!("{:7.1} s  {}", self.began.elapsed().as_secs_f64(), escape::line(what))
    }
}

impl StepDisplay for Steps {
    #[allow(clippy::print_stderr)]
    fn done(&self, what: &str) {
        let line = self.line(what);
        match &self.bar {
            Some(bar) => bar.println(line),
            None => eprintln!("{line}"),
        }
    }

    #[allow(clippy::print_stderr)]
    fn waits(&mut self, what: &str, why: &str) {
        match &self.bar {
            Some(bar) if why.is_empty() => bar.set_message(escape::line(what)),
            Some(bar) => bar.set_message(escape::line(&format!("{what}; {why}"))),
            None if self.log.is_due(what, Instant::now()) => eprintln!("{}", self.line(what)),
            None => {}
        }
    }

    fn explains(&mut self, what: &str, why: &str) {
        if self.bar.is_some() || why.is_empty() {
            self.waits(what, why);
        } else if self.log.is_due(what, Instant::now()) {
            self.done(&format!("{what}; {why}"));
        }
    }
}

impl Drop for Steps {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

pub(crate) struct Progress {
    bar: Option<ProgressBar>,
    group: String,
    began: Instant,
    log: Log,
}

/// When each cause was told.
#[derive(Default)]
struct Log {
    told: BTreeMap<String, Instant>,
    last: Option<Instant>,
}

impl Log {
    /// Whether a line with this cause is due: the cause was not told for a while, or nothing was.
    fn is_due(&mut self, cause: &str, now: Instant) -> bool {
        let is_old = |at: Option<&Instant>| at.is_none_or(|at| now.duration_since(*at) >= AT_MOST_EVERY);
        let is_due = is_old(self.told.get(cause)) || is_old(self.last.as_ref());
        if is_due {
            self.told.insert(cause.to_owned(), now);
            self.last = Some(now);
        }
        is_due
    }
}

impl Progress {
    pub(crate) fn new(group: &str) -> Self {
        // The message takes what is left of the width.
        let bar = bar("{prefix:.32} {elapsed} {wide_msg}").inspect(|bar| bar.set_prefix(group.to_owned()));
        Self { bar, group: group.to_owned(), began: Instant::now(), log: Log::default() }
    }

    #[allow(clippy::print_stderr)]
    pub(crate) fn show(&mut self, group: &pb::Group) {
        let first = group.waits.first();
        let mut text = group.summary.clone();
        if let Some(first) = first {
            // That summary would only repeat the wait.
            text = if group.state == "PendingValidation" {
                first.message.clone()
            } else {
                format!("{text}. {}", first.message)
            };
        }
        let text = escape::line(&text);
        match &self.bar {
            Some(bar) => {
                bar.set_message(text);
            }
            None => {
                let cause = first.map_or("", |first| first.reason.as_str());
                if self.log.is_due(cause, Instant::now()) {
                    eprintln!("{} [{:6.2}s] {text}", self.group, self.began.elapsed().as_secs_f64());
                }
            }
        }
    }

    #[allow(clippy::print_stderr)]
    pub(crate) fn done(self, text: &str) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
        eprintln!("{} {} after {:.2} s", self.group, escape::line(text), self.began.elapsed().as_secs_f64());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_told_when_it_is_new_and_then_every_ten_seconds() {
        let (mut log, begin) = (Log::default(), Instant::now());
        let mut told = Vec::new();
        for (second, cause) in
            [(0, "a"), (1, "a"), (2, "b"), (3, "a"), (4, "b"), (9, "a"), (10, "a"), (11, "b"), (12, "b")]
        {
            if log.is_due(cause, begin + Duration::from_secs(second)) {
                told.push((second, cause));
            }
        }
        assert_eq!(told, [(0, "a"), (2, "b"), (10, "a"), (12, "b")]);
        let mut quiet = Log::default();
        let told = (0..100).filter(|second| quiet.is_due("", begin + Duration::from_secs(*second))).count();
        assert_eq!(told, 10);
    }
}

//! The pages on the names that scripts rely on: error codes, wait reasons and events.

use std::collections::BTreeMap;

use api::Code;

use super::source::{Items, read, table};
use crate::report::Failure;

pub(super) fn errors() -> String {
    use Code::*;
    let all = [
        Invalid,
        PluginUnavailable,
        PluginRefused,
        NotFound,
        Conflict,
        Guarded,
        Forbidden,
        Unavailable,
        Busy,
        Internal,
    ];
    let row = |(name, doc): (String, String)| {
        let code =
            all.into_iter().find(|it| format!("{it:?}") == name).expect("the list above has every code");
        let exit = Failure::from(api::Error::new(code, "")).exit;
        [format!("`E{}`", code.number()), name, exit.to_string(), doc]
    };
    let number = |it: &syn::Lit| if let syn::Lit::Int(it) = it { Some(it.to_string()) } else { None };
    let exits =
        Items::of("cluster/ops/src/exit.rs").constants(number).into_iter().map(|(code, doc)| [code, doc]);
    format!(
        "# Error codes and exit codes

## Error codes

An error is printed as `error[E1301]: ...`, followed by its cause and what to do. With `-o json` it is a JSON object on standard
error. Errors of the command line itself, such as wrong usage, have no code. Codes never change between releases; messages may.

{}
## Exit codes

{}",
        table(["code", "name", "exit code", "meaning"], Items::of("api/src/error.rs").variants("Code").into_iter().map(row)),
        table(["exit code", "meaning"], [["0", "Success."].map(str::to_owned)].into_iter().chain(exits))
    )
}

pub(super) fn waits() -> String {
    let (waiting, status) =
        (Items::of("model/src/planner/plan/waiting.rs"), Items::of("model/src/planner/status.rs"));
    let mut reasons = waiting.coded("Wait");
    reasons.extend(Items::of("model/src/group/remediation.rs").coded("Breaker"));
    reasons.extend(Items::of("model/src/group/rollout.rs").coded("Cause"));
    reasons.sort();
    format!(
        "# Wait reasons, states and conditions

`infrakit why GROUP` and `infrakit describe GROUP -o json` show these names. They never change between releases.

## Wait reasons

A wait says why a group is not making progress at the moment.

{}
## Group states

{}
## Conditions

{}
A condition's reason is a wait reason or one of these:

{}",
        table(["reason", "meaning"], reasons),
        table(["state", "meaning"], status.coded("GroupProgress")),
        table(["condition", "meaning"], status.coded("ConditionType")),
        table(["reason", "meaning"], [status.coded("Reason"), Items::of("model/src/planner/plan/anomaly.rs").coded("Anomaly")].concat())
    )
}

pub(super) fn events() -> String {
    let kinds = read("model/src/event.rs").replace("\nkinds! {", "\nenum Kind {");
    let mut docs: BTreeMap<String, String> = Items::parse(&kinds)
        .variants("Kind")
        .into_iter()
        .map(|(name, doc)| (format!("`{name}`"), doc))
        .collect();
    docs.extend(Items::of("model/src/command.rs").coded("Verb").into_iter().map(|[name, doc]| (name, doc)));
    let mut rows: Vec<_> = model::event::Kind::all()
        .map(|it| format!("`{}`", it.as_str()))
        .map(|name| [name.clone(), docs[&name].clone()])
        .collect();
    rows.sort();
    format!(
        "# Events

`infrakit events [GROUP]` lists what happened and who caused it, and `--follow` keeps printing new events. A client that follows
too slowly gets `EventsLost` in place of the events that it missed. Event names never change between releases; messages may.

{}",
        table(["event", "meaning"], rows)
    )
}

//! The script that makes a machine a node: the built-in one, and the script of the group's author after it.

use std::net::IpAddr;

use ipnet::Ipv4Net;
use kit::boot;
use template::shell_quote;

use crate::engine::Node;
use crate::token::JoinToken;

/// The built-in script, without its values.
const SCRIPT: &str = include_str!("init.sh");
/// How it puts labels into the configuration of the engine: of all tools, `awk` alone is on every machine.
const MERGE: &str = include_str!("labels.awk");
/// The step that a machine with GPUs runs in addition, and the script that this step installs.
const GPU_STEP: &str = include_str!("gpus-init.sh");
const GPU_HELPER: &str = include_str!("gpus.sh");
/// The line of [`SCRIPT`] that follows [`GPU_STEP`]. A placeholder would change the script of machines without GPUs.
const AFTER_GPU_STEP: &str = "new=$file.infrakit-new";
/// What a manager without a fixed address runs first.
const ASSIGNED_ADDRESS: &str = include_str!("assigned.sh");
/// Where managers listen.
pub(crate) const PORT: u16 = 2377;

/// What the built-in script needs to know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Machine<'a> {
    /// The address that other nodes see it at; without one, the engine finds out.
    pub(crate) address: Option<IpAddr>,
    /// Whether it uses the address that the boot service finds instead.
    pub(crate) is_assigned: bool,
    /// All labels of its engine, as `NAME=VALUE`.
    pub(crate) labels: &'a [String],
    /// The value of its link.
    pub(crate) link: &'a str,
    /// How many GPUs it announces.
    pub(crate) gpus: Option<u32>,
    pub(crate) entry: Entry<'a>,
}

/// How a machine gets into the Swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Entry<'a> {
    /// It makes the Swarm, unless one of the other managers has one.
    First {
        others: Vec<IpAddr>,
        /// The addresses for overlay networks, unless they are Docker's default.
        pool: Option<Ipv4Net>,
    },
    Join {
        cluster: &'a str,
        token: &'a JoinToken,
        managers: Vec<String>,
    },
}

/// The built-in script for this machine. It holds the join token.
pub(crate) fn built_in(machine: &Machine<'_>) -> String {
    let (cluster, token, managers, others) = match &machine.entry {
        Entry::First { others, .. } => ("", "", String::new(), others.as_slice()),
        Entry::Join { cluster, token, managers } => (*cluster, token.reveal(), managers.join(" "), &[][..]),
    };
    let others: Vec<String> = others.iter().map(IpAddr::to_string).collect();
    // The engine's configuration is JSON, and so is each label.
    let labels: Vec<String> =
        machine.labels.iter().map(|label| serde_json::Value::from(label.as_str()).to_string()).collect();
    let address = machine.address.map(|it| it.to_string()).unwrap_or_default();
    let pool = match machine.entry {
        Entry::First { pool: Some(pool), .. } => pool.to_string(),
        Entry::First { pool: None, .. } | Entry::Join { .. } => String::new(),
    };
    let values = [
        ("ADDRESS", address.as_str()),
        ("OTHERS", &others.join(" ")),
        ("JOIN", &managers),
        ("TOKEN", token),
        ("CLUSTER", cluster),
        ("POOL", &pool),
        ("LINK", machine.link),
        ("LABELS", &labels.join("\n")),
    ];
    let mut values: Vec<String> =
        values.iter().map(|(name, value)| format!("{name}={}", shell_quote(value))).collect();
    values.extend(machine.is_assigned.then(|| boot::minify(ASSIGNED_ADDRESS)));
    let script = machine.gpus.map_or_else(|| SCRIPT.to_owned(), with_gpus);
    let script = script.replace("@MERGE@", MERGE).replace("@APT@", boot::APT_INSTALL);
    let script = boot::minify(&script).replace("@VALUES@", &values.join("\n"));
    format!("#!/bin/sh\n{script}")
}

fn with_gpus(count: u32) -> String {
    // The `awk` program is there only once, because EC2 takes only 16 KiB.
    let step = GPU_STEP.replace("@HELPER@", GPU_HELPER).replace("@COUNT@", &count.to_string());
    let script = SCRIPT.replace("'\n@MERGE@\n'", "-f $gpus/labels.awk");
    script.replacen(AFTER_GPU_STEP, &format!("{step}\n{AFTER_GPU_STEP}"), 1)
}

/// The addresses to join at, in the order in which they are tried: the declared one, unless it is known to be gone or is
/// that of the machine itself, and then those of the other managers that can be reached.
pub(crate) fn managers_to_join(declared: Option<IpAddr>, own: Option<IpAddr>, nodes: &[Node]) -> Vec<String> {
    let place = |address: IpAddr| std::net::SocketAddr::new(address, PORT).to_string();
    let managers = || nodes.iter().filter_map(|node| node.manager.as_ref());
    let at = |address: IpAddr, it: &str| {
        it.parse::<std::net::SocketAddr>().is_ok_and(|known| known.ip() == address)
    };
    let is_gone = |address| managers().any(|it| at(address, &it.address) && it.reachable == Some(false));
    let mut all = Vec::from_iter(declared.filter(|it| !is_gone(*it) && own != Some(*it)).map(place));
    for it in managers().filter(|it| it.reachable != Some(false) && !it.address.is_empty()) {
        if !own.is_some_and(|own| at(own, &it.address)) && !all.contains(&it.address) {
            all.push(it.address.clone());
        }
    }
    all
}

/// The script with that of the group's author after it. One for another interpreter runs as a file of its own, so that
/// a machine without cloud-init can run both. Boot data of other kinds is joined as MIME.
pub(crate) fn followed_by(script: &str, own: &str) -> Result<String, String> {
    let own = own.trim_start();
    if own.is_empty() {
        return Ok(script.to_owned());
    }
    let first = own.lines().next().unwrap_or_default().trim_end();
    if !boot::format(script).is_script() || !boot::format(own).is_script() {
        return boot::join(&[("the Swarm flavor", script), ("Init", own)]).map_err(|why| why.to_string());
    }
    let before = script.lines().next().unwrap_or_default().trim_end();
    let mut whole = script.trim_end().to_owned();
    whole.push('\n');
    if !first.starts_with("#!") || first == before {
        whole.push_str(own);
        return Ok(whole);
    }
    if !is_shell(before) {
        return Err(format!(
            "the `Init` property begins with `{first}`, but the script in `InitScriptTemplateURL` begins with \
             `{before}`; use the same interpreter for both"
        ));
    }
    let (interpreter, argument) = match first[2..].trim().split_once(char::is_whitespace) {
        Some((interpreter, argument)) => (interpreter, format!(" {}", shell_quote(argument.trim()))),
        None => (first[2..].trim(), String::new()),
    };
    let mut ends = (0..).map(|n| format!("infrakit-end-{n}"));
    let end = ends.find(|end| !own.contains(end.as_str())).unwrap_or_default();
    let newline = if own.ends_with('\n') { "" } else { "\n" };
    whole.push_str(&format!(
        "infrakit_own=$(mktemp) || exit 1\n\
         cat >\"$infrakit_own\" <<'{end}'\n{own}{newline}{end}\n\
         {}{argument} \"$infrakit_own\"\n\
         infrakit_status=$?\nrm -f \"$infrakit_own\"\n[ \"$infrakit_status\" = 0 ] || exit \"$infrakit_status\"\n",
        shell_quote(interpreter)
    ));
    Ok(whole)
}

fn is_shell(first: &str) -> bool {
    let words = first.trim_start_matches("#!").split_whitespace();
    let programs = words.filter_map(|word| word.rsplit('/').next());
    let mut programs = programs.skip_while(|program| *program == "env");
    programs.next().is_some_and(|program| ["sh", "bash", "dash", "ash", "ksh", "zsh"].contains(&program))
}

#[cfg(test)]
mod tests;

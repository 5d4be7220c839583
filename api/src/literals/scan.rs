//! The places of credentials in a text: a script, a URL, a manifest or a message. Each search takes linear time.

use std::collections::BTreeMap;
use std::ops::Range;

use model::redaction::HIDDEN;
use model::secret;
use model::text::{Piece, Text};

use super::mask::masks_in;

/// How the name of a credential ends, without its case and punctuation.
const NAME_ENDINGS: [&str; 15] = [
    "password",
    "passwd",
    "passphrase",
    "secret",
    "token",
    "apikey",
    "accesskey",
    "secretkey",
    "privatekey",
    "authkey",
    "encryptionkey",
    "secretkeybase",
    "authorization",
    "webhook",
    "webhookurl",
];
/// After these, the rest of a URL is a credential.
const WEBHOOK_HOSTS: [&str; 3] = ["hooks.slack.com/", "discord.com/api/webhooks/", ".webhook.office.com/"];
/// The settings that the built-in cloud controllers and storage drivers get through Secrets. If they counted as credentials, no
/// viewer could plan the file of such a cluster.
const CLOUD_SETTINGS: [&str; 10] = [
    "AWS_REGION",
    "ENABLE_METRICS",
    "HCLOUD_LOAD_BALANCERS_DISABLE_PRIVATE_INGRESS",
    "HCLOUD_LOAD_BALANCERS_LOCATION",
    "HCLOUD_LOAD_BALANCERS_USE_PRIVATE_IP",
    "HCLOUD_METRICS_ENABLED",
    "HCLOUD_NETWORK",
    "HCLOUD_NETWORK_ROUTES_ENABLED",
    "HCLOUD_VOLUME_DEFAULT_LOCATION",
    "HCLOUD_VOLUME_EXTRA_LABELS",
];
/// How a value begins that is computed, or that is hidden already.
const NO_VALUES: [&str; 7] = ["${", "$(", "{{", "`", "…", "[secret", HIDDEN];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    Spec,
    /// Prose, in which `token: expired` and `--token is required` have no credential.
    Message,
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_-.".contains(c)
}

fn ends_word(c: char) -> bool {
    c.is_whitespace() || "\"'`".contains(c)
}

pub(super) fn is_credential_name(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    let plain = lower.replace(['_', '-', '.'], "");
    name.chars().all(|it| is_name_char(it) || it == '/')
        && (["_pass", "_pwd"].iter().any(|it| lower.ends_with(it))
            || NAME_ENDINGS.iter().any(|it| plain.ends_with(it)))
}

fn is_masked(text: &str) -> bool {
    masks_in(text).any(|it| text.ends_with(it))
}

/// Whether a value has more than placeholders. No other syntax has a meaning in a Secret's data or in a webhook's URL.
pub(super) fn is_data(value: &str) -> bool {
    let has_text = |it: &Piece| matches!(it, Piece::Literal(text) if !text.trim().is_empty());
    !is_masked(value) && Text::parse(value).0.iter().any(has_text)
}

/// Whether the value of a credential's name is the credential itself.
pub(super) fn is_literal(value: &str) -> bool {
    let is_variable = value
        .strip_prefix('$')
        .is_some_and(|name| name.chars().all(|it| it.is_ascii_uppercase() || it == '_'));
    matches!(Text::parse(value).0[..], [Piece::Literal(_)])
        && !(is_variable || is_masked(value) || ["true", "false"].contains(&value))
        && !NO_VALUES.iter().any(|it| value.starts_with(it))
}

/// From `start` to the first such character, or to the end.
fn until(text: &str, start: usize, ends: impl Fn(char) -> bool) -> Range<usize> {
    start..text[start..].find(ends).map_or(text.len(), |it| start + it)
}

fn skip_blanks(text: &str, start: usize) -> usize {
    until(text, start, |it| it != ' ' && it != '\t').end
}

/// The value of an entry `NAME=VALUE` in a list of variables, which may have any character.
pub(super) fn variable(entry: &str) -> Option<Range<usize>> {
    let (name, value) = entry.split_once('=')?;
    (is_credential_name(name) && is_literal(value)).then_some(name.len() + 1..entry.len())
}

/// The spans may overlap.
pub(super) fn passwords(text: &str, syntax: Syntax) -> Vec<Range<usize>> {
    let mut found = named_values(text, syntax);
    found.extend(text.match_indices("://").filter_map(|(at, mark)| login(text, at + mark.len())));
    for host in WEBHOOK_HOSTS {
        found.extend(each_after(text, host, |start| until(text, start, ends_word)));
    }
    found.retain(|it| is_literal(&text[it.clone()]));
    if syntax == Syntax::Spec {
        let keys = each_after(text, "-----BEGIN", |start| private_key(text, start));
        found.extend(keys.filter(|it| is_data(&text[it.clone()])));
    }
    found
}

/// The span that `read` finds after each `mark`. The search continues behind that span.
fn each_after<'a>(
    text: &'a str,
    mark: &'a str,
    read: impl Fn(usize) -> Range<usize> + 'a,
) -> impl Iterator<Item = Range<usize>> + 'a {
    let mut done = 0;
    std::iter::from_fn(move || {
        let span = read(done + text[done..].find(mark)? + mark.len());
        done = span.end;
        Some(span)
    })
}

/// The body of the PEM block whose label begins at `start`, if that is a private key.
fn private_key(text: &str, start: usize) -> Range<usize> {
    const LABEL_END: &str = "-----";
    let label = until(text, start, |it| it == '-');
    if !text[label.clone()].ends_with("PRIVATE KEY") || !text[label.end..].starts_with(LABEL_END) {
        return start..start;
    }
    let body = label.end + LABEL_END.len();
    body..text[body..].find("-----END").map_or(text.len(), |it| body + it)
}

/// The password of the URL whose authority begins at `start`. An HTTP URL may have a token in place of the user.
fn login(text: &str, start: usize) -> Option<Range<usize>> {
    let authority = &text[until(text, start, |it| it == '/' || ends_word(it))];
    let end = authority.rfind('@')?;
    let is_http = ["http://", "https://"].iter().any(|it| text[..start].ends_with(it));
    let from = authority[..end].find(':').map(|it| it + 1).or(is_http.then_some(0))?;
    Some(start + from..start + end)
}

/// The values of `NAME=VALUE` and `"NAME": "VALUE"`. In a spec, also those of `NAME: VALUE` and `--NAME VALUE`.
fn named_values(text: &str, syntax: Syntax) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut done = 0;
    // Whether the latest `name:` has named a credential, whose `value:` follows.
    let mut awaits_value = false;
    while done < text.len() {
        let word = until(text, until(text, done, is_name_char).end, |it| !is_name_char(it));
        let name = &text[word.clone()];
        done = word.end;
        let is_quoted = text[done..].starts_with('"');
        let sign = skip_blanks(text, done + usize::from(is_quoted));
        let rest = &text[sign..];
        let is_yaml = syntax == Syntax::Spec && rest.starts_with(": ");
        let is_assigned = rest.starts_with('=') || is_yaml || is_quoted && rest.starts_with(':');
        let is_flag =
            syntax == Syntax::Spec && name.starts_with("--") && sign > done && !rest.starts_with('-');
        if !is_assigned && !is_flag {
            continue;
        }
        let start = skip_blanks(text, sign + usize::from(is_assigned));
        // In a shell, `NAME= command` gives an empty value.
        if rest.starts_with("= ") && sign == done {
            continue;
        }
        if is_yaml && name == "name" {
            let own = until(text, until(text, start, is_name_char).end, |it| !is_name_char(it));
            awaits_value = is_credential_name(&text[own]);
        } else if is_credential_name(name) || name == "value" && std::mem::take(&mut awaits_value) {
            let value = value_at(text, start, is_yaml && !is_quoted);
            done = value.end;
            found.push(value);
        }
    }
    found
}

fn value_at(text: &str, start: usize, is_yaml: bool) -> Range<usize> {
    match text[start..].chars().next() {
        Some(quote @ ('"' | '\'')) => {
            let mut is_escaped = false;
            let end = text[start + 1..].find(|it| {
                let ends = it == '\n' || it == quote && !is_escaped;
                is_escaped = quote == '"' && it == '\\' && !is_escaped;
                ends
            });
            start + 1..end.map_or(text.len(), |it| start + 1 + it)
        }
        // A map or a list.
        Some('{' | '[') if is_yaml => start..start,
        Some('|' | '>') if is_yaml => block(text, start),
        _ if is_yaml => until(text, start, |it| it == '\n'),
        _ => until(text, start, |it| ends_word(it) || ";&".contains(it)),
    }
}

/// From `start` to the end of its line, and the lines below that are indented further.
fn block(text: &str, start: usize) -> Range<usize> {
    let indentation = |line: &str| line.len() - line.trim_start_matches([' ', '-']).len();
    let own = indentation(&text[text[..start].rfind('\n').map_or(0, |it| it + 1)..start]);
    let mut end = until(text, start, |it| it == '\n').end;
    let mut at = end;
    for line in text[end..].split('\n').skip(1) {
        at += 1 + line.len();
        if line.trim().is_empty() || line.trim_start().starts_with('#') {
            continue;
        }
        if line.len() - line.trim_start().len() <= own {
            break;
        }
        end = at;
    }
    start..end
}

/// The whole `data` and `stringData` of each Secret in a manifest's text.
pub(super) fn secrets_data(text: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    if !text.contains("Secret") {
        return found;
    }
    let mut offset = 0;
    for document in text.split_inclusive("\n---") {
        let plain = document.replace([' ', '"', '\''], "");
        let mut kinds = plain.split("kind:Secret").skip(1);
        if kinds.any(|rest| !rest.starts_with(char::is_alphanumeric)) {
            found.extend(data_fields(document).into_iter().map(|it| offset + it.start..offset + it.end));
        }
        offset += document.len();
    }
    found
}

fn data_fields(document: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut done = 0;
    while done < document.len() {
        let word = until(document, until(document, done, is_name_char).end, |it| !is_name_char(it));
        done = word.end;
        let colon = done + usize::from(document[done..].starts_with('"'));
        if !["data", "stringData"].contains(&&document[word]) || !document[colon..].starts_with(':') {
            continue;
        }
        let Range { start, end } = block(document, colon + 1);
        done = end;
        let data = document[start..end].trim_start();
        if !is_masked(data) && !has_only_references(data) && !has_only_cloud_settings(data) {
            found.push(end - data.len()..end);
        }
    }
    found
}

/// Whether each value of a map in YAML is a `secret://NAME`.
fn has_only_references(map: &str) -> bool {
    let plain = map.replace(['"', '\''], "");
    let mut words = plain.split(|it: char| it.is_whitespace() || "{},".contains(it));
    let is_reference = |word: &str| word.find(secret::SCHEME).is_some_and(|at| !is_data(&word[at..]));
    words.all(|it| it.is_empty() || it.ends_with(':') || is_reference(it))
}

/// Whether each entry of a map in JSON is one of the [`CLOUD_SETTINGS`] or a placeholder.
fn has_only_cloud_settings(map: &str) -> bool {
    let Ok(entries) = serde_json::from_str::<BTreeMap<String, String>>(map) else { return false };
    entries.iter().all(|(name, value)| CLOUD_SETTINGS.contains(&name.as_str()) || !is_data(value))
}

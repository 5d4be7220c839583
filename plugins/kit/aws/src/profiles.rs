//! The user's `config` and `credentials` files, and the profile that is selected in them.

use std::path::PathBuf;

use aws_config::profile::ProfileSet;
use aws_runtime::env_config::file::{EnvConfigFileKind, EnvConfigFiles};
use aws_types::os_shim_internal::{Env, Fs};
use futures_util::FutureExt;
use spi::Error;
use spi::credential::variable;

const MAX_FILE: usize = 16 << 20;
const FILES: [(EnvConfigFileKind, &str, &str); 2] = [
    (EnvConfigFileKind::Config, "AWS_CONFIG_FILE", "~/.aws/config"),
    (EnvConfigFileKind::Credentials, "AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials"),
];
/// In the order of the AWS CLI 2. Version 1 prefers the second.
const PROFILE_VARIABLES: [&str; 2] = ["AWS_PROFILE", "AWS_DEFAULT_PROFILE"];

pub(crate) struct Profiles {
    /// The selected profile.
    pub(crate) name: String,
    /// The option or the variable that has selected it.
    selected_by: Option<&'static str>,
    /// For the SDK.
    pub(crate) files: EnvConfigFiles,
    paths: Vec<String>,
    parsed: Result<ProfileSet, Error>,
}

impl Profiles {
    /// `option` is the plugin's option `profile`.
    pub(crate) fn read(option: Option<&str>) -> Self {
        let from_option = option.map(|it| (it.to_owned(), Some("the option `profile`")));
        let from_variable = || PROFILE_VARIABLES.into_iter().find_map(|it| Some((variable(it)?, Some(it))));
        let (name, selected_by) = from_option.or_else(from_variable).unwrap_or(("default".to_owned(), None));
        let mut files = EnvConfigFiles::builder();
        let mut paths = Vec::new();
        let mut damage = None;
        for (kind, variable_name, default) in FILES {
            let path = expand_home(&variable(variable_name).unwrap_or_else(|| default.to_owned()));
            // As for the AWS CLI, an unreadable file is empty: a service may have no access to its home directory.
            let bytes = spi::read_limited(&path, MAX_FILE).unwrap_or_default();
            let text = in_sdk_syntax(&types::document::decode_text_lossy(&bytes));
            // The SDK's error has no file name, so each file is parsed alone first.
            if let Err(why) = parse(&EnvConfigFiles::builder().with_contents(kind, &text).build()) {
                let why = why.replacen("error parsing  on ", "", 1);
                damage.get_or_insert(Error::internal(format!(
                    "cannot read {}: {why}; correct that line, which must be like `[name]` or `key = value`",
                    path.display()
                )));
            }
            files = files.with_contents(kind, text);
            paths.push(path.display().to_string());
        }
        let files = files.build();
        let parsed = damage.map_or_else(|| parse(&files).map_err(Error::internal), Err);
        Self { name, selected_by, files, paths, parsed }
    }

    /// A setting of the selected profile.
    pub(crate) fn setting(&self, key: &str) -> Option<&str> {
        self.parsed.as_ref().ok()?.get_profile(&self.name)?.get(key)
    }

    /// Fails for a damaged file and for an unknown profile, where a further search could find the credentials of another account.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let all = self.parsed.as_ref().map_err(Error::clone)?;
        match self.selected_by {
            Some(by) if self.name != "default" && all.get_profile(&self.name).is_none() => {
                Err(Error::internal(format!(
                    "the AWS profile `{}` is not in {}; correct {by}",
                    self.name,
                    self.paths.join(" or ")
                )))
            }
            _ => Ok(()),
        }
    }

    /// Why the SDK cannot load the selected profile, although the AWS CLI can.
    pub(crate) fn obstacle(&self) -> Option<&'static str> {
        if !self.name.chars().all(|it| it.is_ascii_alphanumeric() || "_-/.%@:+".contains(it)) {
            return Some("has a name with spaces or special characters");
        }
        let all = self.parsed.as_ref().ok()?;
        let chain = std::iter::successors(all.get_profile(&self.name), |it| {
            let source = all.get_profile(it.get("source_profile")?)?;
            // The keys of a source profile take precedence over its role.
            source.get("aws_access_key_id").is_none().then_some(source)
        });
        let mut roles = chain.take(all.profiles().count()).take_while(|it| it.get("role_arn").is_some());
        roles.any(|it| it.get("mfa_serial").is_some()).then_some("needs an MFA code (mfa_serial)")
    }
}

pub(crate) fn expand_home(path: &str) -> PathBuf {
    match path.strip_prefix("~/").zip(std::env::home_dir()) {
        Some((rest, home)) => home.join(rest),
        None => path.into(),
    }
}

/// The messages of an error's sources. The error's own says only that loading failed.
pub(crate) fn causes(error: &dyn std::error::Error) -> String {
    let sources: Vec<String> =
        std::iter::successors(error.source(), |it| it.source()).map(|it| it.to_string()).collect();
    if sources.is_empty() { error.to_string() } else { sources.join(": ") }
}

fn parse(files: &EnvConfigFiles) -> Result<ProfileSet, String> {
    let parsed = aws_config::profile::load(&Fs::real(), &Env::real(), files, None).now_or_never();
    let parsed = parsed.expect("the contents are in memory");
    parsed.map_err(|it| causes(&it).replace("\n ", ""))
}

/// The AWS CLI reads these files with Python's `configparser`, which also allows indentation, `key: value` and any line end.
/// Every line keeps its number.
fn in_sdk_syntax(text: &str) -> String {
    let mut key_indent = None;
    let mut converted = String::new();
    for line in text.replace("\r\n", "\n").split(['\n', '\r']) {
        let content = line.trim();
        let indent = line.chars().take_while(|it| it.is_whitespace()).count();
        if content.is_empty() || content.starts_with(['#', ';']) {
            // A comment does not end a value of several lines.
        } else if key_indent.is_some_and(|it| indent > it) {
            converted += &format!(" {content}");
        } else if let Some(end) = content.rfind(']').filter(|_| content.starts_with('[')) {
            key_indent = None;
            converted += &content[..=end].replace(['"', '\''], "");
        } else {
            key_indent = Some(indent);
            converted += &match content.split_once(['=', ':']) {
                Some((key, value)) => format!("{key}={value}"),
                None => content.to_owned(),
            };
        }
        converted.push('\n');
    }
    converted
}

//! The options that every command takes.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

/// The version that every printed object carries.
pub(crate) const API_VERSION: &str = "infrakit/v1";

#[derive(Args, Clone)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Managers to connect to: HOST:PORT[,HOST:PORT...], a socket path, or a context name
    ///
    /// Defaults to the context from `infrakit context use`, then to the context `default`, then to ports 7701 to 7703 on 127.0.0.1.
    #[arg(short = 'H', long, global = true, env = "INFRAKIT_HOST", hide_env_values = true)]
    pub(crate) host: Option<String>,
    /// Output format
    #[arg(short, long, global = true, value_enum, default_value_t = Format::Table, value_name = "FORMAT")]
    pub(crate) output: Format,
    /// Directory containing the plugin sockets [default: $INFRAKIT_HOME/plugins or ~/.infrakit/plugins]
    #[arg(long, global = true, env = "INFRAKIT_PLUGINS_DIR", hide_env_values = true, value_name = "DIR")]
    pub(crate) plugins_dir: Option<PathBuf>,
    /// Log level for managers and plugins: off, error, warn, info, debug, trace, or TARGET=LEVEL,...
    /// [default: info]
    #[arg(long, alias = "log", global = true, env = "INFRAKIT_LOG", hide_env_values = true, default_value = "info", hide_default_value = true, value_parser = log_level, value_name = "LEVEL")]
    pub(crate) log_level: String,
    /// Log format for managers and plugins [default: text]
    #[arg(long, global = true, value_enum, default_value_t = LogFormat::Text, hide_default_value = true, value_name = "FORMAT")]
    pub(crate) log_format: LogFormat,
    #[arg(skip)]
    pub(crate) flag_for_plugins: Option<PluginsFlag>,
}

impl Global {
    pub(crate) fn host(&self) -> Option<&str> {
        self.host.as_deref()
    }
}

/// Which flag on the command line says where the plugins are. Environment variables do not count.
#[derive(Clone, Copy)]
pub(crate) enum PluginsFlag {
    Directory,
    Host,
}

impl PluginsFlag {
    pub(crate) fn given_in(matches: &clap::ArgMatches) -> Option<Self> {
        let is_given = |id| matches.value_source(id) == Some(clap::parser::ValueSource::CommandLine);
        is_given("plugins_dir").then_some(Self::Directory).or(is_given("host").then_some(Self::Host))
    }
}

/// A level by itself must be one: as a directive, any word would be the name of a target, and silence all others.
fn log_level(text: &str) -> Result<String, String> {
    let part = |part: &str| match part.trim().to_ascii_lowercase().as_str() {
        "" => Ok("info".to_owned()),
        "warning" => Ok("warn".to_owned()),
        level @ ("off" | "error" | "warn" | "info" | "debug" | "trace" | "0" | "1" | "2" | "3" | "4"
        | "5") => Ok(level.to_owned()),
        _ if part.contains('=') => Ok(part.trim().to_owned()),
        _ => Err(format!(
            "`{part}` is not a log level; use off, error, warn, info, debug, trace, or TARGET=LEVEL,..."
        )),
    };
    text.split(',').map(part).collect::<Result<Vec<_>, _>>().map(|parts| parts.join(","))
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// A table that fits an 80-column terminal
    Table,
    /// A table with all columns
    Wide,
    /// Names only
    Name,
    /// Versioned JSON, for scripts
    Json,
    /// The same objects as `json`, in YAML
    Yaml,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    Text,
    Json,
}

#[cfg(test)]
mod tests {
    use super::log_level;

    #[test]
    fn a_word_that_is_no_level_silences_nothing() {
        for (written, read) in [
            ("", "info"),
            ("warning", "warn"),
            ("WARN", "warn"),
            ("3", "3"),
            ("debug,openraft=trace", "debug,openraft=trace"),
            ("manager=debug", "manager=debug"),
        ] {
            assert_eq!(log_level(written).as_deref(), Ok(read), "{written}");
        }
        for wrong in ["loud", "loud,x=debug", "debug,infrakit"] {
            assert!(log_level(wrong).is_err(), "{wrong}");
        }
    }
}

//! `infrakit template`: renders a template as the managers and plugins would.

use std::path::{Path, PathBuf};

use clap::Args;
use cluster_ops::console;
use model::draft::{self, Yaml};
use serde_json::{Value, json};
use template::Pass;

use crate::files::{self, Variables};
use crate::global::{Format, Global};
use crate::output;
use crate::report::{self, Failure};

#[derive(Args)]
pub(crate) struct TemplateArgs {
    /// The template: a file, a URL, `str://TEXT`, or `-` for standard input
    file: PathBuf,
    #[command(flatten)]
    variables: Variables,
    /// Print unset variables as `<no value>` instead of leaving them for a later rendering pass
    #[arg(long = "final", short = 'f')]
    is_final: bool,
    /// Fail on an unset variable or a missing map key
    #[arg(long, conflicts_with = "is_final")]
    strict: bool,
    /// Convert a JSON or YAML file to this format instead of rendering it
    #[arg(long, value_name = "FORMAT", value_parser = ["json", "yaml"], conflicts_with_all = ["is_final", "strict"])]
    convert: Option<String>,
    /// Write the result to this file instead of standard output
    ///
    /// For scripts written for Docker's InfraKit, `-o OUTPUT_FILE` is accepted too. The exception is a value of
    /// the global option --output, such as `json`, which is never taken for a file name.
    #[arg(long, value_name = "OUTPUT_FILE")]
    output_file: Option<PathBuf>,
}

pub(crate) async fn run(args: TemplateArgs, global: &Global) -> Result<u8, Failure> {
    let pass = match (args.is_final, args.strict) {
        (true, _) => Pass::Final,
        (_, true) => Pass::Strict,
        _ => Pass::Early,
    };
    let output_file = args.output_file.filter(|path| path.as_os_str() != "-");
    let (name, bytes) = files::read(&args.file).await?;
    if let Some(format) = args.convert {
        let converted = draft::to_json(&name, &bytes, Yaml::V1_1)?;
        console::warn_of(&converted.warnings);
        let value: Value = serde_json::from_str(&converted.json)
            .map_err(|error| Failure::new(format!("{name}: {error}")))?;
        let text = if format == "json" { format!("{value:#}") } else { api::yaml::write(&value) };
        return match &output_file {
            Some(path) => write(path, &format!("{}\n", text.trim_end())).map(|()| 0),
            None => output::block(text.trim_end()).map(|()| 0),
        };
    }
    let rendered = args.variables.render(&name, bytes, pass).await?;
    // What it says is for its author, not for whoever reads the text.
    rendered.said.iter().for_each(|said| report::note(said));
    if let Some(path) = &output_file {
        write(path, &rendered.text)?;
    }
    if matches!(global.output, Format::Json | Format::Yaml) {
        let value =
            json!({"text": rendered.text, "read": rendered.read, "unknownVariables": rendered.unknown});
        output::object(global.output, "Rendered", value)?;
        return Ok(0);
    }
    if output_file.is_none() {
        output::raw(rendered.text.as_bytes())?;
    }
    Ok(0)
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    std::fs::write(path, text)
        .map_err(|error| Failure::new(format!("cannot write {}", path.display())).cause(error.to_string()))?;
    // A misspelt format, as in `-o jsno`, is taken for a file name.
    report::note(&format!("wrote {}", path.display()));
    Ok(())
}

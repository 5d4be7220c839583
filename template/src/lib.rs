//! InfraKit's templates: the syntax of Go's `text/template`, with the functions that InfraKit and Sprig add.
//!
//! A template is read once, and then rendered as often as one likes:
//!
//! ```
//! use template::{Nowhere, Pass, Scope, Template};
//!
//! let scope = Scope::default().variable("name", "web").pass(Pass::Final);
//! let text = "hostname {{ var `name` }}-{{ add 1 1 }}";
//! let template = Template::parse("file:///init.sh", text, &scope.names())?;
//! assert_eq!(template.render(&scope, &Nowhere)?.text, "hostname web-2");
//! # Ok::<(), template::Error>(())
//! ```
//!
//! What is wrong with the blocks, variables and functions of a template is found when it is read. Files, addresses,
//! clock and environment are those of a [`Host`]. A rendering that would not end is stopped: see the constants.

mod budget;
mod call;
mod error;
mod eval;
mod format;
mod functions;
mod hcl;
mod host;
mod include;
mod ini;
mod json;
mod parse;
mod pipeline;
mod query;
mod rendered;
mod run;
mod scan;
mod scope;
mod time;
mod tree;
mod url;
mod value;
mod weight;
mod yaml;

use std::collections::BTreeSet;

pub use budget::{Budget, Cost};
pub use call::Call;
pub use error::Error;
pub use format::shell_quote;
pub use host::{Host, Nowhere, Wish};
pub use parse::DEEPEST_BLOCK;
pub use rendered::Rendered;
pub use run::{DEEPEST_CALL, LARGEST_TEXT, MOST_HANDLED, MOST_STEPS};
pub use scope::{Pass, Scope};
pub use time::{Moment, Zone, duration};
pub use value::{List, Map, Value};
pub use weight::{DEEPEST_VALUE, HEAVIEST_VALUE};

use error::{Failure, Fault};

/// The URL that a path means in the template at `base`.
pub fn resolve(base: &str, path: &str) -> Result<String, String> {
    url::resolve(base, path).map_err(String::from)
}

/// The value of a YAML or JSON text, as `yamlDecode` gives it.
pub fn from_yaml(text: &str) -> Result<Value, String> {
    yaml::read(text).map_err(String::from)
}

/// A template that was read without an error.
#[derive(Debug)]
pub struct Template(tree::Tree);

impl Template {
    /// Reads a template. The URL is where it comes from: what it includes by a relative path is beside it. The
    /// names are those of the functions it may use beside the ones that all templates have.
    pub fn parse(url: &str, text: &str, names: &BTreeSet<String>) -> Result<Self, Error> {
        parse::parse(url, text, names).map(Template).map_err(|fault| fault.within(url, text))
    }

    /// What each of its pipelines calls, in the order of the text, whether it would be reached or not: for those who
    /// must know that before it is rendered. A pipeline in parentheses is one of its own, and comes first.
    pub fn pipelines(&self) -> Vec<Vec<Call>> {
        call::pipelines(&self.0, true)
    }

    /// The names of the functions that it calls.
    pub fn functions(&self) -> BTreeSet<String> {
        call::pipelines(&self.0, false).into_iter().flatten().map(|it| it.function).collect()
    }

    /// Renders the template. Nothing is changed, neither in the template nor in the scope.
    pub fn render(&self, scope: &Scope, host: &dyn Host) -> Result<Rendered, Error> {
        let tree = &self.0;
        let run = run::Run::new(&tree.url, scope, host).map_err(|failure| match failure {
            Failure::Why { why, remedy } => Fault::new(0, why, remedy).within(&tree.url, &tree.text),
            Failure::Inner(error) => error,
        })?;
        run.whole(tree)
    }
}

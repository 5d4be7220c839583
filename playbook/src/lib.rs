//! InfraKit's playbooks: scripts that declare the options they take, ask for what is missing, and say what is done with
//! their text.
//!
//! A script is a template with functions of its own. What it declares is known as soon as it is read; then it is filled
//! in, and its text is for its [`Backend`]:
//!
//! ```
//! use playbook::{Backend, Caller, Entry, Question, read};
//! use template::{Nowhere, Value};
//!
//! struct Nobody;
//!
//! impl Caller for Nobody {
//!     fn ask(&self, _: &Question) -> Result<Value, String> {
//!         Err("nobody answers".to_owned())
//!     }
//!
//!     fn env(&self, _: &str) -> Result<String, String> {
//!         Ok(String::new())
//!     }
//! }
//!
//! let text = "str://{{/* =% sh %= */}}echo {{ flag `name` `string` `Whom to greet` | prompt `Who?` `string` }}";
//! let Entry::Script(script) = read(text, &Nowhere)? else { panic!("it is a script") };
//! assert_eq!(script.flags[0].name, "name");
//! let given = [("name".to_owned(), "Ann".to_owned())].into();
//! let filled = script.fill(given, std::sync::Arc::new(Nobody), &Nowhere)?;
//! assert_eq!((filled.text.as_str(), &filled.backend), ("echo Ann", &Backend::Shell));
//! # Ok::<(), template::Error>(())
//! ```
//!
//! Nothing is read, asked, written or run here: files and addresses are those of a [`template::Host`], and whoever runs a
//! script is a [`Caller`].

mod backend;
mod caller;
mod declared;
mod entry;
mod functions;
mod kind;
mod metadata;
mod script;

pub use backend::Backend;
pub use caller::{Caller, Question};
pub use declared::Flag;
pub use entry::{Broken, Entry, Index, MOST_FILES, Whole, read, whole};
pub use kind::Kind;
pub use script::{File, Filled, Script};

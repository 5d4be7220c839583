//! The functions that only scripts have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use template::{Scope, Value};

use crate::caller::{Caller, Question};
use crate::declared::Flag;
use crate::kind::{Kind, list_of, text_of};

pub(crate) const NAMES: [&str; 10] =
    ["flag", "param", "listflag", "listparam", "prompt", "listprompt", "cond", "file", "depend", "env"];

/// What is shown in place of a password.
pub(crate) const STARS: &str = "********";

/// The key of the map by which `cond` tells `prompt` to ask nothing, and what to give instead.
const NOT_ASKED: &str = "not asked";

/// The inputs of a script, and what it records while it is rendered.
pub(crate) struct RenderContext {
    pub(crate) flags: Vec<Flag>,
    pub(crate) given: BTreeMap<String, String>,
    pub(crate) caller: Arc<dyn Caller>,
    pub(crate) notes: Mutex<Notes>,
}

/// What comes of a rendering beside its text.
#[derive(Default, Clone)]
pub(crate) struct Notes {
    /// The options that were asked for, and that nobody gave.
    pub(crate) absent: BTreeSet<String>,
    pub(crate) secrets: BTreeSet<String>,
    /// Paths and texts.
    pub(crate) files: Vec<(String, String)>,
}

/// A scope with these functions.
pub(crate) fn scope(told: &Arc<RenderContext>) -> Scope {
    NAMES.into_iter().fold(Scope::default(), |scope, name| {
        let told = Arc::clone(told);
        scope.stage(name, move |own, piped| told.call(name, own, piped))
    })
}

impl RenderContext {
    fn call(&self, name: &str, own: &[Value], piped: Option<&Value>) -> Result<Value, String> {
        let is_list = name.starts_with("list");
        match name {
            "prompt" | "listprompt" => self.prompt(own, piped, is_list),
            "cond" => cond(own, piped),
            "file" => {
                let text = own.get(1).or(piped).ok_or("takes a path and the content of the file")?;
                let file = (text_at(own, 0)?.to_owned(), text_of(text)?.unwrap_or_default());
                self.note(|notes| notes.files.push(file));
                Ok("".into())
            }
            // A resource controller resolves it. Without the quotes it is not valid JSON or YAML.
            "depend" => Ok(format!("\"@depend('{}')@\"", text_at(own, 0).or(last_text(piped))?).into()),
            "env" => self.caller.env(text_at(own, 0).or(last_text(piped))?).map(Value::from),
            _ => self.flag(own, piped, is_list),
        }
    }

    fn flag(&self, own: &[Value], piped: Option<&Value>, is_list: bool) -> Result<Value, String> {
        let (name, kind) = (text_at(own, 0)?, Kind::named(text_at(own, 1)?)?);
        if !self.flags.iter().any(|flag| flag.name == name) {
            let why = "was not found when the script was parsed; declare the option in this file, or in a file that is \
                       included by a literal path";
            return Err(format!("`{name}` {why}"));
        }
        let default = own.get(3).or(piped).map_or(Ok(None), text_of)?;
        match self.given.get(name).cloned().or(default) {
            Some(text) => self.value(kind, &text, is_list),
            None => {
                self.note(|notes| notes.absent.insert(name.to_owned()));
                Ok(if is_list { list_of("") } else { kind.absent() })
            }
        }
    }

    fn prompt(&self, own: &[Value], piped: Option<&Value>, is_list: bool) -> Result<Value, String> {
        let (question, kind) = (text_at(own, 0)?, Kind::named(text_at(own, 1)?)?);
        // Scripts of InfraKit write `nil` there when nothing is piped.
        let before = piped.or(own.get(3));
        if let Some(Value::Map(map)) = before
            && let Some(held) = map.get(NOT_ASKED)
        {
            return Ok(held);
        }
        if let Some(text) = before.map_or(Ok(None), text_of)?.filter(|text| !text.is_empty()) {
            return self.value(kind, &text, is_list);
        }
        let answers = |flag: &&Flag| flag.question.as_deref() == Some(question);
        let question = Question {
            text: question.to_owned(),
            kind,
            default: own.get(2).map_or(Ok(None), text_of)?,
            flag: self.flags.iter().find(answers).map(|flag| flag.name.clone()),
        };
        let answer = self.caller.ask(&question)?;
        match text_of(&answer)? {
            Some(text) if is_list || kind == Kind::Password => self.value(kind, &text, is_list),
            _ => Ok(answer),
        }
    }

    fn value(&self, kind: Kind, text: &str, is_list: bool) -> Result<Value, String> {
        if kind == Kind::Password && !text.is_empty() && self.caller.only_looks() {
            return Ok(STARS.into());
        }
        if kind == Kind::Password && !text.is_empty() {
            self.note(|notes| notes.secrets.insert(text.to_owned()));
        }
        if is_list { Ok(list_of(text)) } else { kind.read(text) }
    }

    fn note<T>(&self, note: impl FnOnce(&mut Notes) -> T) {
        note(&mut self.notes.lock());
    }
}

/// `cond $b` lets the question that follows pass, or hands it what came before instead.
fn cond(own: &[Value], piped: Option<&Value>) -> Result<Value, String> {
    let held = piped.or(own.get(1)).cloned().unwrap_or_default();
    let asks = match own.first().ok_or("needs a condition as its first argument")? {
        Value::String(text) => Kind::Bool.read(text) == Ok(Value::Bool(true)),
        other => other.is_true(),
    };
    Ok(if asks { held } else { Value::map([(NOT_ASKED, held)]) })
}

fn text_at(values: &[Value], at: usize) -> Result<&str, String> {
    match values.get(at) {
        Some(Value::String(text)) => Ok(text),
        _ => Err(format!("argument {} must be a string", at + 1)),
    }
}

fn last_text(piped: Option<&Value>) -> Result<&str, String> {
    piped.map_or(Err("needs a string argument".to_owned()), |value| text_at(std::slice::from_ref(value), 0))
}

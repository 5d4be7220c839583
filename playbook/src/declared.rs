//! What a script declares, found in its text without rendering it.

use template::{Call, Value};

use crate::kind::{Kind, text_of};

/// An option that a script takes on the command line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Flag {
    pub name: String,
    pub kind: Kind,
    /// Whether it is several values, with commas between them.
    pub is_list: bool,
    /// What it is for.
    pub about: String,
    /// Whether it has a value when it is not given.
    pub has_default: bool,
    /// That value, or what an empty answer to its question means; nothing where it is computed.
    pub default: Option<String>,
    /// What is asked when it is not given.
    pub question: Option<String>,
}

/// What the pipelines of a template declare: options, and questions that no option answers.
#[derive(Debug, Default)]
pub(crate) struct Declared {
    pub(crate) flags: Vec<Flag>,
    pub(crate) questions: Vec<String>,
}

/// What is wrong with a call, and what to do.
pub(crate) type Wrong = (Call, String, String);

impl Declared {
    /// Adds what one pipeline declares.
    pub(crate) fn add(&mut self, pipeline: &[Call]) -> Result<(), Wrong> {
        for (at, call) in pipeline.iter().enumerate() {
            let wrong = |why: String, remedy: &str| (call.clone(), why, remedy.to_owned());
            let next = pipeline.get(at + 1);
            match call.function.as_str() {
                "cond" if !next.is_some_and(is_prompt) => {
                    let remedy = "write `flag ... | cond $condition | prompt ...`";
                    return Err(wrong("must be followed by `prompt`".to_owned(), remedy));
                }
                "prompt" | "listprompt" => {
                    kind(call).map_err(|why| wrong(why, ""))?;
                    let is_answered = pipeline[..at].iter().any(is_flag);
                    if !is_answered && let Some(Some(Value::String(question))) = call.arguments.first() {
                        self.questions.push(question.to_string());
                    }
                }
                _ if is_flag(call) => {
                    let prompt = pipeline[at + 1..].iter().find(|it| is_prompt(it));
                    let flag = flag(call, at > 0, prompt).map_err(|why| wrong(why, ""))?;
                    self.put(flag).map_err(|why| wrong(why, "use the same type, or another name"))?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The same option may be declared in several places, such as the branches of an `if`.
    fn put(&mut self, flag: Flag) -> Result<(), String> {
        match self.flags.iter().find(|known| known.name == flag.name) {
            Some(known) if (known.kind, known.is_list) != (flag.kind, flag.is_list) => {
                Err(format!("option `{}` is already declared with type {}", flag.name, known.kind.name()))
            }
            Some(_) => Ok(()),
            None => {
                self.flags.push(flag);
                Ok(())
            }
        }
    }
}

fn is_flag(call: &Call) -> bool {
    ["flag", "param", "listflag", "listparam"].contains(&call.function.as_str())
}

fn is_prompt(call: &Call) -> bool {
    ["prompt", "listprompt"].contains(&call.function.as_str())
}

/// The kind that a call names, which has to be written out.
fn kind(call: &Call) -> Result<Kind, String> {
    match call.arguments.get(1) {
        Some(Some(Value::String(name))) => Kind::named(name),
        Some(_) => Err("write the option's type name in quotes, such as \"int\" or \"bool\"".to_owned()),
        None => {
            Err("the second argument is missing; after the option name or the question, add a type such as \
             \"string\""
                .to_owned())
        }
    }
}

fn flag(call: &Call, is_piped: bool, prompt: Option<&Call>) -> Result<Flag, String> {
    let written = |call: &Call, at: usize| call.arguments.get(at).cloned().flatten();
    let name = match written(call, 0) {
        Some(Value::String(name)) => name.to_string(),
        _ => return Err("the option name must be a string literal".to_owned()),
    };
    let fits = |c: char| c.is_ascii_alphanumeric() || "-_./".contains(c);
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !name.chars().all(fits) || name == "help" {
        return Err(format!(
            "`{name}` is not a valid option name: use letters, digits and any of - _ . /, starting with a \
             letter or digit; `help` is reserved"
        ));
    }
    let kind = kind(call)?;
    let has_default = is_piped || !matches!(call.arguments.get(3), None | Some(Some(Value::Nil)));
    let default = match written(call, 3).or_else(|| written(prompt?, 2)) {
        Some(value) => text_of(&value)?.filter(|_| kind != Kind::Password),
        None => None,
    };
    let is_list = call.function.starts_with("list");
    if let Some(default) = default.as_ref().filter(|it| !is_list && !it.is_empty()) {
        kind.read(default).map_err(|why| format!("invalid default: {why}"))?;
    }
    let text = |value: Option<Value>| match value {
        Some(Value::String(text)) => Some(text.to_string()),
        _ => None,
    };
    Ok(Flag {
        about: text(written(call, 2)).unwrap_or_default(),
        question: prompt.map(|prompt| text(written(prompt, 0)).unwrap_or_else(|| name.clone())),
        name,
        kind,
        is_list,
        has_default,
        default,
    })
}

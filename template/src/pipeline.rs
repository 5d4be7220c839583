//! Reads the pipeline of one action with the parser of `gotmpl`, and refuses what Go 1.19 reads otherwise.
//!
//! That parser gets one action at a time: it takes blocks that do not end, and comments in the wrong place.

use std::collections::BTreeSet;
use std::sync::Arc;

use gotmpl::TemplateError;
use gotmpl::parse as theirs;

use crate::error::Fault;
use crate::functions;
use crate::scan::is_blank;
use crate::tree::{Called, Command, Expr, Pipe, What};
use crate::value::Value;

/// How many variables may be in scope. Each use of a variable searches all of them.
const MAX_VARIABLES: usize = 1000;

/// Where a pipeline stands.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Verb {
    Action,
    /// After `if` or `with`.
    Branch,
    Range,
    /// After the word `template`, `block` or `define`: a name comes first.
    Named,
}

/// Reads a pipeline, which stands at this place, and adds the variables that it declares.
pub(crate) fn read(
    verb: Verb,
    at: usize,
    text: &str,
    names: &BTreeSet<String>,
    variables: &mut Vec<Arc<str>>,
) -> Result<Pipe, Fault> {
    let (node, mut reader) = node(verb, at, text, names, variables)?;
    match node {
        theirs::Node::Action(theirs::ActionNode { pipe, .. })
        | theirs::Node::Range(theirs::BranchNode { pipe, .. }) => reader.pipe(pipe),
        _ => Err(reader.odd("this keyword is allowed only at the start of an action")),
    }
}

/// Reads a name in quotes, and the pipeline that may follow.
pub(crate) fn named(
    at: usize,
    text: &str,
    names: &BTreeSet<String>,
    variables: &mut Vec<Arc<str>>,
) -> Result<(Expr, Option<Pipe>), Fault> {
    let (node, mut reader) = node(Verb::Named, at, text, names, variables)?;
    match node {
        theirs::Node::Template(theirs::TemplateNode { name, pipe, .. }) => {
            let name = Expr { at, what: What::Literal(Value::from(name.as_str())) };
            Ok((name, pipe.map(|pipe| reader.pipe(pipe)).transpose()?))
        }
        _ => Err(reader.odd("the name of the template is missing")),
    }
}

fn node<'a>(
    verb: Verb,
    at: usize,
    text: &'a str,
    names: &'a BTreeSet<String>,
    variables: &'a mut Vec<Arc<str>>,
) -> Result<(theirs::Node, Reader<'a>), Fault> {
    let word = match verb {
        Verb::Action | Verb::Branch => "",
        Verb::Range => "range",
        Verb::Named => "template",
    };
    // The blanks keep a `-` at either end from being taken for a mark that trims.
    let before = format!("{{{{{word} ");
    let whole = format!("{before}{text} }}}}");
    let reader = Reader { text, at, before: before.len(), names, variables };
    if text.trim_matches(is_blank).is_empty() {
        let why = if verb == Verb::Action {
            "the `{{ }}` action is empty"
        } else {
            "the keyword needs a value after it"
        };
        return Err(Fault::new(at, why, "add an expression, for example `{{ .Name }}`"));
    }
    let parsed = theirs::Parser::new(&whole, "{{", "}}").and_then(theirs::Parser::parse);
    let (list, _) = parsed.map_err(|error| reader.refused(&error))?;
    let mut nodes = list.nodes.into_iter();
    match (nodes.next(), nodes.next()) {
        (Some(node), None) => Ok((node, reader)),
        _ => Err(reader.odd("this keyword is allowed only at the start of an action")),
    }
}

struct Reader<'a> {
    text: &'a str,
    /// The place of the text in the template.
    at: usize,
    /// How many bytes the parser saw before it.
    before: usize,
    names: &'a BTreeSet<String>,
    variables: &'a mut Vec<Arc<str>>,
}

impl Reader<'_> {
    fn place(&self, pos: theirs::Pos) -> usize {
        self.at + pos.offset.saturating_sub(self.before).min(self.text.len())
    }

    fn odd(&self, why: &str) -> Fault {
        let text = self.text.trim_matches(is_blank);
        Fault::new(self.at, format!("cannot parse `{text}`: {why}"), "")
    }

    fn refused(&self, error: &TemplateError) -> Fault {
        match error {
            TemplateError::Lex { message, .. } | TemplateError::Parse { message, .. } => self.odd(message),
            other => self.odd(&other.to_string()),
        }
    }

    fn pipe(&mut self, pipe: theirs::PipeNode) -> Result<Pipe, Fault> {
        let at = self.place(pipe.pos);
        let declared: Vec<Arc<str>> = pipe.decl.iter().map(|name| name.as_str().into()).collect();
        let commas = || self.text.split('=').next().map_or(0, |before| before.matches(',').count());
        if !declared.is_empty() && commas() != declared.len() - 1 {
            return Err(Fault::new(
                at,
                "two variables must be separated by one comma",
                "write `$i, $v := ..`",
            ));
        }
        let mut commands = Vec::new();
        for (index, command) in pipe.commands.into_iter().enumerate() {
            commands.push(self.command(command, index > 0)?);
        }
        // What a variable gets cannot ask for the variable itself.
        if pipe.is_assign {
            for name in &declared {
                self.known(at, name)?;
            }
        } else {
            self.variables.extend(declared.iter().cloned());
            if self.variables.len() > MAX_VARIABLES {
                let why = format!("more than {MAX_VARIABLES} variables are declared");
                return Err(Fault::new(at, why, "assign with `=` instead of declaring with `:=`"));
            }
        }
        Ok(Pipe { at, variables: declared, assigns: pipe.is_assign, commands })
    }

    fn command(&mut self, command: theirs::CommandNode, is_later: bool) -> Result<Command, Fault> {
        let mut exprs = Vec::new();
        for (index, argument) in command.args.into_iter().enumerate() {
            let at = self.place(argument.pos());
            if index > 0 && !self.text[..at - self.at].ends_with(is_blank) {
                return Err(Fault::new(at, "a space is missing between two operands", "add a space"));
            }
            exprs.push(self.expr(at, argument)?);
        }
        let mut exprs = exprs.into_iter();
        let first = exprs.next().ok_or_else(|| self.odd("a command in the pipeline is empty"))?;
        let arguments: Vec<Expr> = exprs.collect();
        let is_value = matches!(first.what, What::Literal(_) | What::Dot);
        if is_value && (is_later || !arguments.is_empty()) {
            let why = "a value that is not a function cannot be called";
            return Err(Fault::new(first.at, why, "start the command with a function name"));
        }
        if matches!(first.what, What::Literal(Value::Nil)) {
            return Err(Fault::new(first.at, "`nil` cannot be used as a command", "remove it"));
        }
        Ok(Command { first, arguments })
    }

    fn expr(&mut self, at: usize, expr: theirs::Expr) -> Result<Expr, Fault> {
        let fields = |names: Vec<theirs::SmolStr>| names.iter().map(ToString::to_string).collect();
        let what = match expr {
            theirs::Expr::Dot(_) => What::Dot,
            theirs::Expr::Field(_, names) => {
                if self.text[at - self.at..].starts_with("..") {
                    return Err(Fault::new(
                        at,
                        "the field reference has two consecutive dots",
                        "remove one of them",
                    ));
                }
                What::Field(fields(names))
            }
            theirs::Expr::Variable(_, name, names) => {
                self.known(at, &name)?;
                What::Variable(name.as_str().into(), fields(names))
            }
            theirs::Expr::Identifier(_, name) => {
                let called = self.called(at, &name)?;
                What::Function(name.as_str().into(), called)
            }
            theirs::Expr::String(_, text) => What::Literal(Value::String(text)),
            theirs::Expr::Number(_, theirs::Number::Int(it)) => {
                let digits = self.text[at - self.at..].trim_start_matches(['+', '-']);
                let end = digits.find(|c: char| !c.is_ascii_digit()).unwrap_or(digits.len());
                // Go reads `017` as 15, and `08` not at all.
                if digits.starts_with('0') && digits[..end].contains(['8', '9']) {
                    return Err(Fault::new(
                        at,
                        "a number with a leading 0 is octal and cannot contain 8 or 9",
                        "remove the leading 0",
                    ));
                }
                What::Literal(Value::Int(it))
            }
            theirs::Expr::Number(_, theirs::Number::Float(it)) if it.is_finite() => {
                What::Literal(Value::Float(it))
            }
            theirs::Expr::Number(_, theirs::Number::Float(_)) => {
                return Err(Fault::new(at, "the number is too large", ""));
            }
            theirs::Expr::Number(_, theirs::Number::Uint(it)) => {
                let why = format!("{it} is too large for an integer");
                return Err(Fault::new(at, why, "write it as a float by appending `.0`"));
            }
            theirs::Expr::Bool(_, it) => What::Literal(Value::Bool(it)),
            theirs::Expr::Nil(_) => What::Literal(Value::Nil),
            theirs::Expr::Pipe(_, pipe) => What::Pipe(self.pipe(pipe)?),
            theirs::Expr::Chain(_, inner, names) => {
                let inner = self.expr(at, *inner)?;
                What::Chain(Box::new(inner), fields(names))
            }
        };
        Ok(Expr { at, what })
    }

    fn known(&self, at: usize, name: &str) -> Result<(), Fault> {
        match self.variables.iter().any(|known| **known == *name) {
            true => Ok(()),
            false => {
                let remedy =
                    format!("declare it earlier in this or an enclosing block with `{name} := VALUE`");
                Err(Fault::new(at, format!("the variable `{name}` is not declared"), remedy))
            }
        }
    }

    fn called(&self, at: usize, name: &str) -> Result<Called, Fault> {
        if self.names.contains(name) {
            return Ok(Called::OfScope);
        }
        match name {
            "and" => return Ok(Called::Logic { until: false }),
            "or" => return Ok(Called::Logic { until: true }),
            _ => {}
        }
        functions::find(name).map(Called::Builtin).ok_or_else(|| {
            let (why, remedy) = functions::unknown(name, self.names);
            Fault::new(at, why, remedy)
        })
    }
}

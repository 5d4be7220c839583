//! Renders a tree, by the rules of Go 1.19.

use std::sync::Arc;

use crate::error::{Error, Failure, Fault};
use crate::format::plain;
use crate::functions;
use crate::run::Run;
use crate::time::Moment;
use crate::tree::{Branch, Called, Command, Expr, Node, Pipe, Tree, What};
use crate::value::Value;
use crate::weight::PART;

/// A value, or none at all: an absent key is another thing than a key with nothing, whose fields are an error.
type Found = Option<Value>;

/// What ends a rendering.
enum Halt {
    Here(Fault),
    /// In a template that was included.
    Inner(Box<Error>),
}

type Outcome<T> = Result<T, Halt>;

/// Where the rendering goes on after a node.
#[derive(PartialEq)]
enum Flow {
    Next,
    Break,
    Continue,
}

fn halt(at: usize) -> impl FnOnce(Failure) -> Halt {
    move |failure| match failure {
        Failure::Why { why, remedy } => Halt::Here(Fault { at, why, remedy }),
        Failure::Inner(error) => Halt::Inner(Box::new(error)),
    }
}

/// Puts the name of the function or method that failed before the reason.
fn named(name: &str, failure: Failure) -> Failure {
    match failure {
        Failure::Why { why, remedy } => Failure::Why { why: format!("{name}: {why}"), remedy },
        inner => inner,
    }
}

/// The arguments after a chain of fields. The last field gets them if it is a method.
struct Passed<'p> {
    arguments: &'p [Expr],
    dot: &'p Found,
    /// The value of the previous command of the pipeline.
    last: Option<Found>,
}

fn stop<T>(at: usize, why: impl Into<String>, remedy: impl Into<String>) -> Outcome<T> {
    Err(Halt::Here(Fault::new(at, why, remedy)))
}

/// The text of a template, for this value of the dot.
pub(crate) fn render(tree: &Tree, context: &Value, run: &mut Run<'_>) -> Result<String, Error> {
    let dot = some(context.clone());
    let mut walk = Walk { tree, run, variables: vec![("$".into(), dot.clone())], text: String::new() };
    match walk.list(&tree.root, &dot) {
        Ok(_) => Ok(walk.text),
        Err(Halt::Here(fault)) => Err(fault.within(&tree.url, &tree.text)),
        Err(Halt::Inner(error)) => Err(*error),
    }
}

/// A pipeline makes no difference between nothing and no value.
fn some(value: Value) -> Found {
    (value != Value::Nil).then_some(value)
}

struct Walk<'t, 'r, 'a> {
    tree: &'t Tree,
    run: &'r mut Run<'a>,
    variables: Vec<(Arc<str>, Found)>,
    text: String,
}

impl Walk<'_, '_, '_> {
    fn list(&mut self, nodes: &[Node], dot: &Found) -> Outcome<Flow> {
        for node in nodes {
            self.run.handle(PART).map_err(halt(0))?;
            let flow = self.node(node, dot)?;
            if flow != Flow::Next {
                return Ok(flow);
            }
        }
        Ok(Flow::Next)
    }

    fn node(&mut self, node: &Node, dot: &Found) -> Outcome<Flow> {
        match node {
            Node::Text(text) => match &self.run.scope.text_filter {
                Some(filter) => self.write(0, &filter(text))?,
                None => self.write(0, text)?,
            },
            Node::Action(pipe) => {
                let value = self.pipe(pipe, dot)?;
                if pipe.variables.is_empty() {
                    self.print(pipe.at, value)?;
                }
            }
            Node::If(branch) => return self.branch(branch, dot, false),
            Node::With(branch) => return self.branch(branch, dot, true),
            Node::Range(branch) => return self.range(branch, dot),
            Node::Template { at, name, pipe } => self.template(*at, name, pipe.as_ref(), dot)?,
            Node::Break => return Ok(Flow::Break),
            Node::Continue => return Ok(Flow::Continue),
        }
        Ok(Flow::Next)
    }

    fn print(&mut self, at: usize, value: Found) -> Outcome<()> {
        match value {
            None => self.write(at, "<no value>"),
            Some(value) => {
                let mut text = plain(&value).map_err(halt(at))?;
                if let Some(filter) = &self.run.scope.output_filter {
                    text = filter(&text);
                }
                self.write(at, &text)
            }
        }
    }

    fn write(&mut self, at: usize, text: &str) -> Outcome<()> {
        self.run.wrote(text.len()).map_err(halt(at))?;
        self.text.push_str(text);
        Ok(())
    }

    fn branch(&mut self, branch: &Branch, dot: &Found, is_with: bool) -> Outcome<Flow> {
        self.run.enter().map_err(halt(branch.pipe.at))?;
        let seen = self.variables.len();
        let value = self.pipe(&branch.pipe, dot)?;
        let flow = match value.as_ref().is_some_and(Value::is_true) {
            true if is_with => self.list(&branch.then, &value)?,
            true => self.list(&branch.then, dot)?,
            false => self.list(&branch.otherwise, dot)?,
        };
        self.variables.truncate(seen);
        self.run.leave();
        Ok(flow)
    }

    fn range(&mut self, branch: &Branch, dot: &Found) -> Outcome<Flow> {
        let at = branch.pipe.at;
        self.run.enter().map_err(halt(at))?;
        let seen = self.variables.len();
        let flow = match self.pipe(&branch.pipe, dot)? {
            Some(Value::List(list)) if !list.is_empty() => {
                let turns = list.iter().enumerate();
                self.turns(branch, turns.map(|(index, item)| (count(index), item.clone())))?
            }
            Some(Value::Map(map)) if !map.is_empty() => {
                self.run.handle(map.len() * PART).map_err(halt(at))?;
                let turns = map.entries().into_iter();
                self.turns(branch, turns.map(|(name, item)| (Value::String(name), item)))?
            }
            // The variables of the loop hold the whole value here, as in Go.
            None | Some(Value::List(_) | Value::Map(_)) => self.list(&branch.otherwise, dot)?,
            Some(other) => {
                return stop(at, format!("`range` needs a list or a map, not {}", other.kind()), "");
            }
        };
        self.variables.truncate(seen);
        self.run.leave();
        Ok(flow)
    }

    fn turns(&mut self, branch: &Branch, turns: impl Iterator<Item = (Value, Value)>) -> Outcome<Flow> {
        let mark = self.variables.len();
        for (key, item) in turns {
            self.run.step().map_err(halt(branch.pipe.at))?;
            let item = Some(item);
            let declared = branch.pipe.variables.len();
            if declared > 0 {
                self.variables[mark - 1].1 = item.clone();
            }
            if declared > 1 {
                self.variables[mark - 2].1 = Some(key);
            }
            let flow = self.list(&branch.then, &item)?;
            self.variables.truncate(mark);
            if flow == Flow::Break {
                break;
            }
        }
        Ok(Flow::Next)
    }

    fn template(&mut self, at: usize, name: &str, pipe: Option<&Pipe>, dot: &Found) -> Outcome<()> {
        let tree = self.tree;
        self.run.handle(name.len()).and_then(|()| self.run.step()).map_err(halt(at))?;
        let Some(body) = tree.defined.get(name) else {
            return stop(
                at,
                format!("template `{name}` is not defined"),
                format!("add a `define` block for it ({})", known(tree)),
            );
        };
        self.run.enter().map_err(halt(at))?;
        let dot = match pipe {
            Some(pipe) => self.pipe(pipe, dot)?,
            None => None,
        };
        let outer = std::mem::replace(&mut self.variables, vec![("$".into(), dot.clone())]);
        self.list(body, &dot)?;
        self.variables = outer;
        self.run.leave();
        Ok(())
    }

    fn pipe(&mut self, pipe: &Pipe, dot: &Found) -> Outcome<Found> {
        let mut value = None;
        for (index, command) in pipe.commands.iter().enumerate() {
            self.run.step().map_err(halt(command.first.at))?;
            let last = (index > 0).then_some(value);
            let next = pipe.commands.get(index + 1).map(|it| &it.first.what);
            self.run.has_default = matches!(next, Some(What::Function(name, _)) if &**name == "default");
            value = self.command(command, dot, last)?.and_then(some);
        }
        for name in &pipe.variables {
            self.charge_lookup(pipe.at, name)?;
            match self.variables.iter_mut().rev().find(|(known, _)| pipe.assigns && known == name) {
                Some((_, held)) => held.clone_from(&value),
                None => self.variables.push((name.clone(), value.clone())),
            }
        }
        Ok(value)
    }

    /// The value of a command; `last` is what the command before it gave.
    fn command(&mut self, command: &Command, dot: &Found, last: Option<Found>) -> Outcome<Found> {
        let Expr { at, what } = &command.first;
        let has_arguments = !command.arguments.is_empty() || last.is_some();
        let passed = |last| has_arguments.then_some(Passed { arguments: &command.arguments, dot, last });
        match what {
            What::Function(name, called) => self.call(*at, name, *called, &command.arguments, dot, last),
            What::Field(names) => self.fields(*at, dot.clone(), names, passed(last)),
            What::Variable(name, names) if !names.is_empty() => {
                let value = self.variable(*at, name)?;
                self.fields(*at, value, names, passed(last))
            }
            What::Chain(inner, names) => {
                let value = self.expr(inner, dot)?;
                self.fields(*at, value, names, passed(last))
            }
            _ if has_arguments => stop(
                *at,
                "a value that is not a function cannot be called",
                "start the command with a function name",
            ),
            _ => self.expr(&command.first, dot),
        }
    }

    /// The value of something that stands alone.
    fn expr(&mut self, expr: &Expr, dot: &Found) -> Outcome<Found> {
        self.run.handle(PART).map_err(halt(expr.at))?;
        match &expr.what {
            What::Dot => Ok(dot.clone()),
            What::Literal(value) => match (value, &self.run.scope.literal_filter) {
                (Value::String(text), Some(filter)) => {
                    self.run.handle(text.len()).map_err(halt(expr.at))?;
                    Ok(Some(filter(text).into()))
                }
                _ => Ok(Some(value.clone())),
            },
            What::Field(names) => self.fields(expr.at, dot.clone(), names, None),
            What::Variable(name, names) => {
                let value = self.variable(expr.at, name)?;
                self.fields(expr.at, value, names, None)
            }
            What::Function(name, called) => self.call(expr.at, name, *called, &[], dot, None),
            What::Pipe(pipe) => {
                self.run.enter().map_err(halt(expr.at))?;
                let value = self.pipe(pipe, dot)?;
                self.run.leave();
                Ok(value)
            }
            What::Chain(inner, names) => {
                let value = self.expr(inner, dot)?;
                self.fields(expr.at, value, names, None)
            }
        }
    }

    /// Reading has made sure that it was declared.
    fn variable(&mut self, at: usize, name: &str) -> Outcome<Found> {
        self.charge_lookup(at, name)?;
        Ok(self
            .variables
            .iter()
            .rev()
            .find(|(known, _)| **known == *name)
            .and_then(|(_, value)| value.clone()))
    }

    fn charge_lookup(&mut self, at: usize, name: &str) -> Outcome<()> {
        self.run.handle(self.variables.len() * (1 + name.len() / PART)).map_err(halt(at))
    }

    fn fields(
        &mut self,
        at: usize,
        value: Found,
        names: &[String],
        mut passed: Option<Passed<'_>>,
    ) -> Outcome<Found> {
        self.run.handle(names.iter().map(String::len).sum()).map_err(halt(at))?;
        let mut value = value;
        for (index, name) in names.iter().enumerate() {
            let passed = passed.take_if(|_| index + 1 == names.len());
            value = match value {
                Some(Value::Time(time)) => self.method(at, &time, name, passed)?,
                None if self.run.is_strict() => {
                    return stop(at, format!("cannot read field `{name}` of nil"), "");
                }
                None => None,
                Some(Value::Map(_)) if passed.is_some() => {
                    return stop(
                        at,
                        format!("`{name}` is a value, not a function"),
                        "remove the arguments after it",
                    );
                }
                Some(Value::Map(map)) => match map.get(name) {
                    None if self.run.is_strict() => {
                        return stop(at, format!("the map has no key `{name}`"), "");
                    }
                    found => found,
                },
                Some(other) => {
                    let why = format!("cannot read field `{name}` of {}", other.kind());
                    return stop(at, why, "guard optional values with `if`");
                }
            };
        }
        Ok(value)
    }

    fn method(&mut self, at: usize, time: &Moment, name: &str, passed: Option<Passed<'_>>) -> Outcome<Found> {
        let mut values = Vec::new();
        if let Some(Passed { arguments, dot, last }) = passed {
            // The frames of `fields` and of this function are on the stack while the arguments are evaluated.
            self.run.enter().map_err(halt(at))?;
            for argument in arguments {
                values.push(self.expr(argument, dot)?.unwrap_or_default());
            }
            self.run.leave();
            values.extend(last.map(Option::unwrap_or_default));
        }
        let answer = functions::call_time_method(self.run, time, name, &values);
        answer.map(Some).map_err(|failure| halt(at)(named(name, failure)))
    }

    fn call(
        &mut self,
        at: usize,
        name: &str,
        called: Called,
        arguments: &[Expr],
        dot: &Found,
        last: Option<Found>,
    ) -> Outcome<Found> {
        if let Called::Logic { until } = called {
            return self.logic(at, name, until, arguments, dot, last);
        }
        let mut values = Vec::with_capacity(arguments.len() + 1);
        for argument in arguments {
            values.push(self.expr(argument, dot)?.unwrap_or_default());
        }
        let is_piped = last.is_some();
        values.extend(last.map(Option::unwrap_or_default));
        let answer = match called {
            Called::Builtin(builtin) => functions::call(builtin, self.run, &values),
            _ => functions::call_of_scope(name, self.run, &values, is_piped),
        };
        answer.map(Some).map_err(|failure| halt(at)(named(name, failure)))
    }

    /// `and` gives the first value that is not true, `or` the first that is, or else the last.
    fn logic(
        &mut self,
        at: usize,
        name: &str,
        until: bool,
        arguments: &[Expr],
        dot: &Found,
        last: Option<Found>,
    ) -> Outcome<Found> {
        let mut value = None;
        for argument in arguments {
            value = self.expr(argument, dot)?;
            if value.as_ref().is_some_and(Value::is_true) == until {
                return Ok(value);
            }
        }
        match last {
            Some(last) => Ok(last),
            None if arguments.is_empty() => stop(at, format!("{name}: an argument is missing"), ""),
            None => Ok(value),
        }
    }
}

fn count(index: usize) -> Value {
    Value::Int(i64::try_from(index).unwrap_or(i64::MAX))
}

fn known(tree: &Tree) -> String {
    match tree.defined.is_empty() {
        true => "no templates are defined".to_owned(),
        false => format!("defined: {}", tree.defined.keys().cloned().collect::<Vec<_>>().join(", ")),
    }
}

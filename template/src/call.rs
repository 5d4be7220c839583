//! What a template calls, as it is written.

use crate::error::place;
use crate::tree::{Branch, Expr, Node, Pipe, Tree, What};
use crate::value::Value;

/// A call of a function in the text of a template.
#[derive(Debug, Clone, PartialEq)]
pub struct Call {
    pub function: String,
    /// The line, and the character in it, from 1.
    pub line: usize,
    pub column: usize,
    /// What is written out of its arguments; nothing where one is computed. What a pipeline adds is not among them.
    pub arguments: Vec<Option<Value>>,
}

/// Finding the place of each call takes quadratic time.
pub(crate) fn pipelines(tree: &Tree, with_places: bool) -> Vec<Vec<Call>> {
    let mut walk = Walk { tree, with_places, found: Vec::new() };
    walk.nodes(&tree.root);
    tree.defined.values().for_each(|body| walk.nodes(body));
    walk.found
}

/// Recursion goes as deep as that of reading did.
struct Walk<'t> {
    tree: &'t Tree,
    with_places: bool,
    found: Vec<Vec<Call>>,
}

impl Walk<'_> {
    fn nodes(&mut self, nodes: &[Node]) {
        for node in nodes {
            match node {
                Node::Action(pipe) | Node::Template { pipe: Some(pipe), .. } => self.pipe(pipe),
                Node::If(Branch { pipe, then, otherwise })
                | Node::With(Branch { pipe, then, otherwise })
                | Node::Range(Branch { pipe, then, otherwise }) => {
                    self.pipe(pipe);
                    self.nodes(then);
                    self.nodes(otherwise);
                }
                Node::Text(_) | Node::Template { pipe: None, .. } | Node::Break | Node::Continue => {}
            }
        }
    }

    fn pipe(&mut self, pipe: &Pipe) {
        let mut calls = Vec::new();
        for command in &pipe.commands {
            command.arguments.iter().for_each(|argument| self.within(argument));
            match &command.first.what {
                What::Function(name, _) => calls.push(self.call(name, &command.first, &command.arguments)),
                _ => self.within(&command.first),
            }
        }
        if !calls.is_empty() {
            self.found.push(calls);
        }
    }

    fn within(&mut self, expr: &Expr) {
        match &expr.what {
            What::Function(name, _) => {
                let call = self.call(name, expr, &[]);
                self.found.push(vec![call]);
            }
            What::Pipe(pipe) => self.pipe(pipe),
            What::Chain(inner, _) => self.within(inner),
            What::Dot | What::Field(_) | What::Variable(..) | What::Literal(_) => {}
        }
    }

    fn call(&self, name: &str, expr: &Expr, arguments: &[Expr]) -> Call {
        let (line, column) = if self.with_places { place(&self.tree.text, expr.at) } else { (0, 0) };
        let written = |argument: &Expr| match &argument.what {
            What::Literal(value) => Some(value.clone()),
            _ => None,
        };
        Call { function: name.to_owned(), line, column, arguments: arguments.iter().map(written).collect() }
    }
}

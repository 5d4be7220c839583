//! Reads the blocks of a template. What a pipeline says is read by `pipeline`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::error::Fault;
use crate::pipeline::{self, Verb};
use crate::scan::{Piece, is_blank, scan};
use crate::tree::{Branch, Node, Pipe, Tree, What};

/// Blocks may nest this deep, and `else if` may follow each other this often: reading is done by recursion.
pub const DEEPEST_BLOCK: usize = 100;

/// The actions of one template have at most this many bytes together. Parsed, they take about a hundred times as much.
const MAX_CODE: usize = 1 << 20;

/// How many bytes of a template are actions.
pub(crate) fn code_length(text: &str) -> usize {
    scan(text).map_or(0, |pieces| length_of(&pieces))
}

fn length_of(pieces: &[Piece<'_>]) -> usize {
    let length = |piece: &Piece<'_>| match piece {
        Piece::Action { inner, .. } => inner.len() + "{{}}".len(),
        Piece::Text(_) => 1,
    };
    pieces.iter().map(length).sum()
}

pub(crate) fn parse(url: &str, text: &str, names: &BTreeSet<String>) -> Result<Tree, Fault> {
    let pieces = scan(text)?;
    if length_of(&pieces) > MAX_CODE {
        return Err(Fault::new(
            0,
            "the `{{ }}` actions of the template are together larger than 1 MiB",
            "split the template",
        ));
    }
    let mut reader = Reader {
        pieces: pieces.into_iter(),
        names,
        variables: vec!["$".into()],
        loops: 0,
        depth: 0,
        defined: BTreeMap::new(),
    };
    let root = reader.root()?;
    Ok(Tree { url: url.to_owned(), text: text.to_owned(), root, defined: reader.defined })
}

struct Reader<'a> {
    pieces: std::vec::IntoIter<Piece<'a>>,
    names: &'a BTreeSet<String>,
    /// The variables that can be seen.
    variables: Vec<Arc<str>>,
    /// How many `range` are open.
    loops: usize,
    depth: usize,
    defined: BTreeMap<String, Vec<Node>>,
}

/// What ends a list of nodes.
enum Stop<'a> {
    End,
    /// With what stands after the word, and where.
    Else(usize, &'a str),
}

impl<'a> Reader<'a> {
    fn root(&mut self) -> Result<Vec<Node>, Fault> {
        let mut root = Vec::new();
        while let Some(piece) = self.pieces.next() {
            match piece {
                Piece::Text(text) => root.push(Node::Text(text.to_owned())),
                Piece::Action { at, inner } => {
                    let (keyword, from, rest) = first_word(at, inner);
                    match keyword {
                        "end" | "else" => {
                            return Err(Fault::new(
                                at,
                                format!("`{keyword}` has no matching block, such as `if`, `range` or `with`"),
                                "remove it",
                            ));
                        }
                        "define" => self.define(at, from, rest)?,
                        _ => root.push(self.node(at, inner)?),
                    }
                }
            }
        }
        Ok(root)
    }

    /// Reads up to the `end` or `else` of the block that was opened at this place.
    fn list(&mut self, opened: usize, word: &str) -> Result<(Vec<Node>, Stop<'a>), Fault> {
        let mut nodes = Vec::new();
        while let Some(piece) = self.pieces.next() {
            let (at, inner) = match piece {
                Piece::Text(text) => {
                    nodes.push(Node::Text(text.to_owned()));
                    continue;
                }
                Piece::Action { at, inner } => (at, inner),
            };
            match first_word(at, inner) {
                ("end", from, rest) => {
                    nothing_after("end", from, rest)?;
                    return Ok((nodes, Stop::End));
                }
                ("else", from, rest) => return Ok((nodes, Stop::Else(from, rest))),
                ("define", ..) => {
                    return Err(Fault::new(
                        at,
                        "`define` is not allowed inside a block",
                        "move it out of all blocks",
                    ));
                }
                _ => nodes.push(self.node(at, inner)?),
            }
        }
        Err(Fault::new(opened, format!("`{word}` has no `end`"), "close the block with `{{ end }}`"))
    }

    fn node(&mut self, at: usize, inner: &'a str) -> Result<Node, Fault> {
        let (word, from, rest) = first_word(at, inner);
        // A function of the scope hides these two words, as in Go.
        let is_jump = !self.names.contains(word);
        match word {
            "if" | "with" | "range" => self.branch(word, at, from, rest),
            "template" => {
                let (name, pipe) = self.named("template", at, from, rest)?;
                Ok(Node::Template { at, name, pipe })
            }
            "block" => {
                let (name, pipe) = self.named("block", at, from, rest)?;
                if pipe.is_none() {
                    return Err(Fault::new(at, "`block` needs a value", "add ` .` after its name"));
                }
                let body = self.apart("block", at)?;
                self.add(at, &name, body)?;
                Ok(Node::Template { at, name, pipe })
            }
            "break" | "continue" if is_jump => {
                nothing_after(word, from, rest)?;
                if self.loops == 0 {
                    return Err(Fault::new(
                        at,
                        format!("`{word}` is allowed only inside a `range` loop"),
                        "remove it",
                    ));
                }
                Ok(if word == "break" { Node::Break } else { Node::Continue })
            }
            _ => Ok(Node::Action(self.pipe(Verb::Action, at, inner)?)),
        }
    }

    fn branch(&mut self, word: &str, at: usize, from: usize, rest: &str) -> Result<Node, Fault> {
        self.depth += 1;
        if self.depth > DEEPEST_BLOCK {
            let why = format!("the template has more than {DEEPEST_BLOCK} nested blocks");
            return Err(Fault::new(
                at,
                why,
                "move inner blocks into named templates with `define` and `template`",
            ));
        }
        let seen = self.variables.len();
        let is_range = word == "range";
        let pipe = self.pipe(if is_range { Verb::Range } else { Verb::Branch }, from, rest)?;
        if is_range && pipe.assigns {
            let why = "`range` cannot assign to existing variables";
            return Err(Fault::new(at, why, "write `:=` instead of `=`"));
        }
        self.loops += usize::from(is_range);
        let (then, stop) = self.list(at, word)?;
        self.loops -= usize::from(is_range);
        let otherwise = match stop {
            Stop::End => Vec::new(),
            Stop::Else(from, rest) => self.otherwise(word, at, from, rest)?,
        };
        self.variables.truncate(seen);
        self.depth -= 1;
        let branch = Branch { pipe, then, otherwise };
        Ok(match word {
            "if" => Node::If(branch),
            "with" => Node::With(branch),
            _ => Node::Range(branch),
        })
    }

    fn otherwise(&mut self, word: &str, at: usize, from: usize, rest: &str) -> Result<Vec<Node>, Fault> {
        let (next, after, condition) = first_word(from, rest);
        if word == "if" && next == "if" {
            // One `end` is for both.
            return Ok(vec![self.branch("if", from, after, condition)?]);
        }
        nothing_after("else", from, rest)?;
        match self.list(at, word)? {
            (nodes, Stop::End) => Ok(nodes),
            (_, Stop::Else(at, _)) => Err(Fault::new(at, "the block has a second `else`", "remove it")),
        }
    }

    fn define(&mut self, at: usize, from: usize, rest: &'a str) -> Result<(), Fault> {
        let (name, pipe) = self.named("define", at, from, rest)?;
        if pipe.is_some() {
            return Err(Fault::new(at, "`define` takes only a name", "remove the rest"));
        }
        let body = self.apart("define", at)?;
        self.add(at, &name, body)
    }

    /// The body of a template of its own: it sees no variable and no loop from outside.
    fn apart(&mut self, word: &str, at: usize) -> Result<Vec<Node>, Fault> {
        self.depth += 1;
        if self.depth > DEEPEST_BLOCK {
            let why = format!("the template has more than {DEEPEST_BLOCK} nested blocks");
            return Err(Fault::new(
                at,
                why,
                "move inner blocks into named templates with `define` and `template`",
            ));
        }
        let variables = std::mem::replace(&mut self.variables, vec!["$".into()]);
        let loops = std::mem::take(&mut self.loops);
        let (body, stop) = self.list(at, word)?;
        if let Stop::Else(at, _) = stop {
            return Err(Fault::new(at, format!("`else` is not allowed in `{word}`"), "remove it"));
        }
        self.variables = variables;
        self.loops = loops;
        self.depth -= 1;
        Ok(body)
    }

    fn add(&mut self, at: usize, name: &str, body: Vec<Node>) -> Result<(), Fault> {
        let is_blank = |nodes: &[Node]| {
            nodes.iter().all(|node| matches!(node, Node::Text(text) if text.trim().is_empty()))
        };
        match self.defined.get(name) {
            Some(before) if !is_blank(before) => match is_blank(&body) {
                true => Ok(()),
                false => {
                    Err(Fault::new(at, format!("template `{name}` is defined twice"), "rename one of them"))
                }
            },
            _ => {
                self.defined.insert(name.to_owned(), body);
                Ok(())
            }
        }
    }

    /// The name of a template in quotes, and the pipeline after it.
    fn named(
        &mut self,
        word: &str,
        at: usize,
        from: usize,
        rest: &str,
    ) -> Result<(String, Option<Pipe>), Fault> {
        let (name, pipe) = pipeline::named(from, rest, self.names, &mut self.variables)?;
        match name.what {
            What::Literal(crate::Value::String(name)) => Ok((name.to_string(), pipe)),
            _ => Err(Fault::new(at, format!("`{word}` needs a name"), format!("write `{word} \"name\"`"))),
        }
    }

    fn pipe(&mut self, verb: Verb, at: usize, text: &str) -> Result<Pipe, Fault> {
        pipeline::read(verb, at, text, self.names, &mut self.variables)
    }
}

/// The word that an action begins with, and what follows, with its place.
fn first_word(at: usize, inner: &str) -> (&str, usize, &str) {
    let from = inner.len() - inner.trim_start_matches(is_blank).len();
    let word = &inner[from..];
    let length = word.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(word.len());
    let (word, rest) = word.split_at(length);
    (word, at + from + length, rest)
}

fn nothing_after(word: &str, at: usize, rest: &str) -> Result<(), Fault> {
    match rest.trim_matches(is_blank).is_empty() {
        true => Ok(()),
        false => Err(Fault::new(at, format!("`{word}` takes no arguments"), "remove what follows")),
    }
}

//! A whole rendering, and templates within it.

use std::collections::BTreeMap;

use crate::error::{Error, Failure};
use crate::rendered::Rendered;
use crate::run::Run;
use crate::tree::Tree;
use crate::value::Value;
use crate::weight::{BUILT_PART, build_cost};
use crate::{eval, parse, url};

/// An included template takes as much of the stack as so many levels of others.
const LEVELS_OF_INCLUDE: usize = 5;

/// What one byte of an action costs to parse.
const PARSE_COST: usize = 64;

impl Run<'_> {
    pub(crate) fn whole(mut self, tree: &Tree) -> Result<Rendered, Error> {
        let text = eval::render(tree, &self.context.clone(), &mut self);
        if let Some(budget) = &self.scope.budget {
            *budget.lock() = self.used;
        }
        let Run { read, unknown, variables, said, .. } = self;
        Ok(Rendered { text: text?, read, unknown, variables, said })
    }

    /// Renders the template at a URL in place of a function. Variables that it sets with `var` stay set, as in Docker's
    /// InfraKit. Those that it sets with `global` and `def` stay set only if `is_shared`.
    pub(crate) fn include(
        &mut self,
        path: &str,
        headers: &[(String, String)],
        context: Option<Value>,
        is_shared: bool,
    ) -> Result<String, Failure> {
        let text = self.fetch(path, headers)?;
        let url = match path.starts_with(url::LITERAL) {
            // What it names stands beside the template that wrote it.
            true => self.url.clone(),
            false => url::resolve(&self.url, path)?,
        };
        let shown = if path.starts_with(url::LITERAL) { "str://" } else { url.as_str() };
        self.handle(parse::code_length(&text) * PARSE_COST + self.url.len())?;
        let tree = parse::parse(shown, &text, &self.names);
        let tree = tree.map_err(|fault| Failure::Inner(fault.within(shown, &text)))?;
        let context = match context {
            Some(context) => context,
            None if is_shared => self.context.clone(),
            None => {
                self.handle(build_cost(&self.context)?)?;
                self.context.apart()
            }
        };
        let mut outer_defaults = None;
        if !is_shared {
            self.handle(self.defaults.keys().map(|name| BUILT_PART + name.len()).sum())?;
            outer_defaults = Some(self.defaults.clone());
            self.shadowed.push(BTreeMap::new());
        }
        let outer_url = std::mem::replace(&mut self.url, url);
        let outer_context = std::mem::replace(&mut self.context, context.clone());
        self.enter_by(LEVELS_OF_INCLUDE)?;
        let rendered = eval::render(&tree, &context, self).map_err(Failure::Inner)?;
        self.depth -= LEVELS_OF_INCLUDE;
        self.url = outer_url;
        self.context = outer_context;
        if let Some(defaults) = outer_defaults {
            self.defaults = defaults;
            for (name, earlier) in self.shadowed.pop().unwrap_or_default() {
                match earlier {
                    Some(value) => self.variables.insert(name, value),
                    None => self.variables.remove(&name),
                };
            }
        }
        Ok(rendered)
    }
}

//! What a template is rendered with: functions, variables, and the value of the dot.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use crate::budget::Budget;
use crate::value::Value;

/// A function that a scope gives to templates, with whether its last argument came through a pipeline.
pub(crate) type Function = Arc<dyn Fn(&[Value], bool) -> Result<Value, String> + Send + Sync>;

type Filter = Arc<dyn Fn(&str) -> String + Send + Sync>;

/// What becomes of a variable that nobody has set.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Pass {
    /// It is written out as it was asked for, ``{{ var `name` }}``, for a later pass. Whatever a pipeline does
    /// next is done to that text: a `default` is lost, as in InfraKit.
    #[default]
    Early,
    /// It is nothing, which is printed as `<no value>`.
    Final,
    /// It is an error, unless `default` follows, and so is an absent key of a map.
    Strict,
    /// It is an error in the same way, and an absent key of a map is nothing.
    Complete,
}

/// What a template is rendered with, beside what comes from its [`crate::Host`].
#[derive(Clone, Default)]
pub struct Scope {
    pub(crate) functions: BTreeMap<String, Function>,
    pub(crate) variables: BTreeMap<String, Value>,
    pub(crate) context: Value,
    pub(crate) pass: Pass,
    pub(crate) literal_filter: Option<Filter>,
    pub(crate) output_filter: Option<Filter>,
    pub(crate) text_filter: Option<Filter>,
    pub(crate) budget: Option<Budget>,
}

impl Scope {
    /// Adds a function. It wins over one of the same name that every template has. Its error is a sentence without
    /// the name of the function.
    #[must_use]
    pub fn function(
        mut self,
        name: impl Into<String>,
        function: impl Fn(&[Value]) -> Result<Value, String> + Send + Sync + 'static,
    ) -> Self {
        self.functions.insert(name.into(), Arc::new(move |values, _| function(values)));
        self
    }

    /// The same for a function that tells what a pipeline gives it from its own arguments: in `a | f b`, that is `a`.
    #[must_use]
    pub fn stage(
        mut self,
        name: impl Into<String>,
        function: impl Fn(&[Value], Option<&Value>) -> Result<Value, String> + Send + Sync + 'static,
    ) -> Self {
        let called = move |values: &[Value], is_piped: bool| match values.split_last() {
            Some((last, own)) if is_piped => function(own, Some(last)),
            _ => function(values, None),
        };
        self.functions.insert(name.into(), Arc::new(called));
        self
    }

    /// Sets a variable, for `var`.
    #[must_use]
    pub fn variable(mut self, name: impl Into<String>, value: impl Into<Value>) -> Self {
        self.variables.insert(name.into(), value.into());
        self
    }

    /// Sets the value of the dot.
    #[must_use]
    pub fn context(mut self, value: impl Into<Value>) -> Self {
        self.context = value.into();
        self
    }

    #[must_use]
    pub fn pass(mut self, pass: Pass) -> Self {
        self.pass = pass;
        self
    }

    /// Passes every string literal through `filter` after it has been parsed. A value that the filter inserts is never read as
    /// template syntax.
    #[must_use]
    pub fn filter_literals(mut self, filter: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        self.literal_filter = Some(Arc::new(filter));
        self
    }

    /// Passes what each action prints through `filter`, for example to escape it.
    #[must_use]
    pub fn filter_output(mut self, filter: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        self.output_filter = Some(Arc::new(filter));
        self
    }

    /// Passes the text between actions through `filter`.
    #[must_use]
    pub fn filter_text(mut self, filter: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        self.text_filter = Some(Arc::new(filter));
        self
    }

    /// Makes all renderings with this scope share one budget, in place of the limits of each.
    #[must_use]
    pub fn budget(mut self, budget: Budget) -> Self {
        self.budget = Some(budget);
        self
    }

    /// The names of its functions, which [`crate::Template::parse`] must know.
    pub fn names(&self) -> BTreeSet<String> {
        self.functions.keys().cloned().collect()
    }
}

impl fmt::Debug for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Variables may be secret: their names are told, not their values.
        f.debug_struct("Scope")
            .field("functions", &self.functions.keys())
            .field("variables", &self.variables.keys())
            .field("pass", &self.pass)
            .finish_non_exhaustive()
    }
}

//! Recognizes the templates of owned groups, which have no flavor plugin.

use model::objects::owned::NO_FLAVOR;
use model::text::Origin;
use model::{Part, Template};

pub(super) fn is_none(flavor: &Part) -> bool {
    flavor.plugin.as_str() == NO_FLAVOR
}

pub(super) fn origin(template: &Template) -> Origin {
    if is_none(&template.flavor) { Origin::Controller } else { Origin::Author }
}

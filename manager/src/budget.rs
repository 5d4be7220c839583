//! What the objects of one request, or one pass of an object's controller, may cost together.
//!
//! The budget belongs to the task, so a controller cannot render a template or add a line to a plan outside it. Any other work that
//! multiplies two parts of a spec must be charged before it is done.

use template::{Budget, Cost};

const MAX_STEPS: usize = 1_000_000;
/// This also keeps the specs that one pass declares within one log entry.
const MAX_OUTPUT: usize = 8 << 20;
const MAX_HANDLED: usize = 128 << 20;
/// One instance may use this fraction of the budget.
const INSTANCE_DIVISOR: usize = 8;

tokio::task_local! {
    static BUDGET: Budget;
}

#[derive(Debug, thiserror::Error)]
#[error("the templates, references, selectors, backends and planned actions together exceed the limit of {MAX_STEPS} steps, {} MiB of output or {} MiB of processed data", MAX_OUTPUT >> 20, MAX_HANDLED >> 20)]
pub(crate) struct Exceeded;

impl From<Exceeded> for String {
    fn from(error: Exceeded) -> Self {
        error.to_string()
    }
}

fn fraction(divisor: usize) -> Budget {
    Budget::new(Cost {
        steps: MAX_STEPS / divisor,
        written: MAX_OUTPUT / divisor,
        handled: MAX_HANDLED / divisor,
    })
}

/// Runs `work` with a new budget, and also returns the share that it used.
pub(crate) async fn within<T>(work: impl Future<Output = T>) -> (Result<T, Exceeded>, f64) {
    let measured = async {
        let result = work.await;
        (check().map(|()| result), share_used())
    };
    BUDGET.scope(fraction(1), measured).await
}

fn share_used() -> f64 {
    BUDGET.try_with(Budget::share_used).unwrap_or_default()
}

/// After an error, renderings fail whatever their templates are, so their results must be neither stored nor cached.
pub(crate) fn check() -> Result<(), Exceeded> {
    if share_used() < 1.0 { Ok(()) } else { Err(Exceeded) }
}

/// Whether another instance certainly fits. A controller leaves further ones to its next pass.
pub(crate) fn has_room() -> bool {
    share_used() < 0.25
}

fn charge(cost: Cost) {
    // The call that creates an instance has only that instance's budget.
    let _ = BUDGET.try_with(|it| it.charge(cost));
}

pub(crate) fn charge_output(written: usize) {
    charge(Cost { written, ..Cost::default() });
}

/// Fails if the work must not be done.
pub(crate) fn charge_processed(handled: usize) -> Result<(), Exceeded> {
    charge(Cost { handled, ..Cost::default() });
    check()
}

/// The bytes of a group's properties.
pub(crate) fn size(spec: &model::GroupSpec) -> usize {
    spec.weight()
}

/// Renders the templates of one instance.
pub(crate) fn for_instance<T>(render: impl FnOnce(&Budget) -> T) -> Result<T, Exceeded> {
    check()?;
    let budget = fraction(INSTANCE_DIVISOR);
    let result = render(&budget);
    charge(budget.used());
    Ok(result)
}

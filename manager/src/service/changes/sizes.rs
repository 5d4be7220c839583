//! Warns of a size that an autoscaler will change again.

use model::objects::autoscaler::Autoscaler;
use model::{GroupSpec, State};

/// `spec` is about to replace the group's spec in `state`.
pub(crate) fn autoscaler_warning(state: &State, spec: &GroupSpec) -> Option<String> {
    state
        .group(&spec.id)
        .filter(|it| it.spec.allocation != spec.allocation && !state.is_size_taken_back(&spec.id))?;
    let object = state.objects.get(state.size_controller(&spec.id)?).filter(|it| it.paused.is_none())?;
    let (Autoscaler { min, max, dry_run, .. }, name) =
        (object.spec.read(Autoscaler::read), object.spec.key.path());
    (!dry_run).then(|| {
        format!(
            "{name} controls the size (Min {min}, Max {max}), and may undo this resize; to keep the size, change \
             those limits or run `infrakit pause {name}`"
        )
    })
}

//! The step by which a machine joins, if the machine was created before its cluster existed. See [`spi::boot::DEFER_TAG`].

use kit::boot::{step_name, steps_of};
use model::access::Seat;
use model::boot::DEFERRED_STEP;
use model::joining::Joining;
use spi::boot::BootData;
use spi::{Class, Error, InstanceSpec};

use super::Plugins;
use crate::lease::Lease;

pub(super) fn deferred_position(script: &str) -> Option<usize> {
    steps_of(script)?.into_iter().position(|it| step_name(it) == Some(DEFERRED_STEP))
}

/// The step of the `complete` script that the `deferred` one lacks.
fn missing_step<'a>(deferred: &str, complete: &'a str) -> Option<&'a str> {
    let steps =
        steps_of(complete).filter(|it| steps_of(deferred).is_some_and(|own| own.len() == it.len()))?;
    steps.get(deferred_position(deferred)?).copied().filter(|it| step_name(it) != Some(DEFERRED_STEP))
}

impl Plugins {
    /// The error says why the machine has to wait.
    pub(crate) async fn deferred_step(
        &self,
        seat: &Seat,
        data: &BootData,
        lease: &Lease,
    ) -> Result<String, String> {
        self.prepare_again(seat, data, lease).await.map_err(|error| self.redact_error(error).message)
    }

    async fn prepare_again(&self, seat: &Seat, data: &BootData, lease: &Lease) -> Result<String, Error> {
        let state = self.state();
        let wait = |why: &str| Error::new(Class::Unavailable, why);
        if deferred_position(&data.script).is_none() {
            return Err(Error::invalid("the machine's boot has no deferred step"));
        }
        if state.is_founding() {
            return Err(wait("the first machine has not finished its boot"));
        }
        let found = state.group(&seat.group).zip(state.member_on(seat).filter(|it| it.terminating.is_none()));
        let (group, member) = found.ok_or_else(|| wait("the machine is not a member of its group"))?;
        let template = &group.template_of(member.template).template;
        let base = InstanceSpec {
            properties: template.instance.properties.clone(),
            tags: data.deferred_tags.clone(),
            init: String::new(),
            logical_id: seat.slot.logical_id().cloned(),
            attachments: Vec::new(),
        };
        let stand_ins = self.stand_ins(template)?;
        let prepared =
            self.call_prepare(&group.spec, &template.flavor, &seat.slot, &base, &stand_ins, lease).await?;
        let step = missing_step(&data.script, &prepared.init)
            .ok_or_else(|| Error::invalid("the flavor now has other boot steps; replace the machine"))?;
        let managers = Vec::from_iter(state.managers.values().map(|it| it.address.as_str())).join(",");
        Ok(Joining { token: data.join_token.clone(), managers }.insert_for(&stand_ins, step))
    }
}

#[cfg(test)]
mod tests {
    use kit::boot::{named_step, supervise};

    use super::*;

    #[test]
    fn only_the_step_at_the_deferred_position_is_taken() {
        let script =
            |names: &[&str]| supervise(&Vec::from_iter(names.iter().map(|it| named_step(it, "true"))));
        let deferred = script(&["install", DEFERRED_STEP, "own"]);
        let complete = script(&["install", "join", "own"]);
        assert_eq!(missing_step(&deferred, &complete).and_then(step_name), Some("join"));
        assert_eq!(missing_step(&deferred, &script(&["install", "more", "join", "own"])), None);
        assert_eq!(missing_step(&deferred, &deferred), None);
        assert_eq!(missing_step(&complete, &complete), None);
    }
}

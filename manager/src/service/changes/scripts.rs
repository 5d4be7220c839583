//! Warns about boot scripts.

use futures_util::{FutureExt, StreamExt, stream};
use model::command::Declaration;
use model::{Observed, Spec, State};

use super::set::Checked;
use crate::service::Service;

/// A script can have 16 MiB.
const MAX_CONCURRENT_SCRIPTS: usize = 4;

impl Service {
    /// For each group, the warnings about its rendered boot script, and those of its flavor.
    pub(super) async fn script_warnings(&self, checked: &Checked) -> Vec<Vec<String>> {
        let mut pending = Vec::new();
        for (item, waits) in checked.groups.iter().zip(&checked.waits) {
            let warnings = async move {
                let Some(spec) = item.spec.as_group().filter(|_| waits.is_none()) else { return Vec::new() };
                let (of_script, of_flavor) =
                    tokio::join!(self.world.check_script(spec), self.world.change_warnings(spec));
                of_script.into_iter().chain(of_flavor).collect()
            };
            pending.push(warnings.boxed());
        }
        stream::iter(pending).buffered(MAX_CONCURRENT_SCRIPTS).collect().await
    }

    /// A warning for each file that has changed since members booted from it. The spec has only the file's URL,
    /// so the change starts no rollout.
    pub(crate) async fn changed_scripts(
        &self,
        state: &State,
        item: &Declaration,
        observed: &Observed,
    ) -> Vec<String> {
        let Spec::Group(spec) = &item.spec;
        // A new template replaces the members in any case.
        let Some(group) = state.group(&spec.id).filter(|it| it.spec.template == spec.template) else {
            return Vec::new();
        };
        // The flavor has just validated the spec, which fails for a file that cannot be read.
        let sources = self.world.source_tags(spec).await.unwrap_or_default();
        let changed = sources.into_iter().filter_map(|(url, key, hash)| {
            let members = group.members().filter_map(|it| observed.seen(it));
            let outdated = members.filter(|it| it.tag(&key).is_some_and(|theirs| theirs != hash)).count();
            (outdated > 0).then(|| {
                format!(
                    "{url} has changed since {outdated} of the members booted from it. New members get the new script, \
                     but no rollout starts; run `infrakit rollout restart {}` to replace all members",
                    spec.id
                )
            })
        });
        changed.collect()
    }
}

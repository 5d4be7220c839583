//! The property `NodeLabels`. A node records which of its labels are declared, so that labels that were set by hand stay.

use spi::{Class, Error};

use crate::engine::{Engine, Labels, Node, NodeSpec};
use crate::link::{DECLARED, is_declared};
use crate::pinning;

/// Whether the node has never had declared labels, as when it has just joined.
pub(crate) fn is_unlabelled(node: &Node, declared: &Labels) -> bool {
    !declared.is_empty() && !node.spec.labels.contains_key(DECLARED)
}

/// Another value for a label that was set by hand would stop the tasks that the label has placed there.
fn labelled(node: &Node, declared: &Labels) -> Result<Labels, Error> {
    let mut labels = node.spec.labels.clone();
    labels.retain(|name, _| !is_declared(node, name));
    for (name, value) in declared {
        if let Some(own) = labels.insert(name.clone(), value.clone()).filter(|own| own != value) {
            let node = &node.hostname;
            let why = format!(
                "swarm: the label {name}={own} was set by hand on the node {node}; declare another name, or run \
                 `docker node update --label-rm {name} {node}`"
            );
            return Err(Error::new(Class::Conflict, why));
        }
    }
    if !declared.is_empty() || labels.contains_key(DECLARED) {
        labels.insert(DECLARED.to_owned(), Vec::from_iter(declared.keys().map(String::as_str)).join(" "));
    }
    Ok(labels)
}

/// Fails if the labels would let Swarm start a task without its data, where that is not possible yet.
pub(crate) async fn check_forks_nothing(
    engine: &dyn Engine,
    node: &Node,
    declared: &Labels,
) -> Result<(), Error> {
    let labels = labelled(node, declared)?;
    if labels.iter().all(|(name, value)| node.spec.labels.get(name) == Some(value)) {
        return Ok(());
    }
    let mut schedule = engine.schedule().await?;
    let before = pinning::unpinned_tasks(&schedule);
    if let Some(changed) = schedule.nodes.iter_mut().find(|it| it.id == node.id) {
        changed.spec.labels = labels;
    }
    let mut after = pinning::unpinned_tasks(&schedule);
    after.retain(|task| !before.iter().any(|it| it.node_id == task.node_id && it.service == task.service));
    let Some(task) = after.pop() else { return Ok(()) };
    let spi::Finding { what, remedy, .. } = task.finding;
    let why = format!(
        "swarm: the node {} does not get its new labels, because then {what}; {remedy}",
        node.hostname
    );
    Err(Error::new(Class::Conflict, why))
}

/// Fails if the node has changed since it was read.
pub(crate) async fn apply(engine: &dyn Engine, node: &Node, declared: &Labels) -> Result<(), Error> {
    let labels = labelled(node, declared)?;
    if labels != node.spec.labels {
        engine.update(&node.id, node.version, &NodeSpec { labels, ..node.spec.clone() }).await?;
    }
    Ok(())
}

/// Gives an adopted node the link that its engine lacks. Only the link finds the node after its machine is lost.
pub(crate) async fn link(engine: &dyn Engine, node: &Node, link: String) -> Result<(), Error> {
    let mut spec = node.spec.clone();
    spec.labels.insert(crate::link::KEY.to_owned(), link);
    Ok(engine.update(&node.id, node.version, &spec).await?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake;

    fn labels(pairs: &[(&str, &str)]) -> Labels {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[tokio::test]
    async fn a_label_that_pins_a_database_is_not_given_to_another_node() {
        let mut home = fake::node("a", "a");
        home.spec.labels = labels(&[("db", "true")]);
        let other = fake::node("b", "b");
        let fake = fake::Fake::of(vec![home, other.clone()]);
        let database = serde_json::json!({"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": "data"}]},
            "Placement": {"Constraints": ["node.labels.db==true"]}});
        fake.world().deploy("db", "a", database);
        assert_eq!(check_forks_nothing(&fake, &other, &labels(&[("rack", "1")])).await, Ok(()));
        let error = check_forks_nothing(&fake, &other, &labels(&[("db", "true")])).await.unwrap_err();
        assert!(error.message.contains("service `db` keeps `volume/data`"), "{error}");
    }

    #[test]
    fn a_change_touches_only_the_declared_labels() {
        let mut node = fake::node("a", "a");
        node.spec.labels = labels(&[("db", "primary")]);
        assert_eq!(labelled(&node, &labels(&[])), Ok(node.spec.labels.clone()));
        assert!(labelled(&node, &labels(&[("db", "true")])).is_err_and(|it| it.message.contains("by hand")));

        node.spec.labels = labelled(&node, &labels(&[("rack", "1"), ("tier", "web")])).unwrap();
        node.spec.labels = labelled(&node, &labels(&[("rack", "2")])).unwrap();
        assert_eq!(node.spec.labels, labels(&[("db", "primary"), ("rack", "2"), (DECLARED, "rack")]));

        node.spec.labels = labelled(&node, &labels(&[])).unwrap();
        assert_eq!(node.spec.labels, labels(&[("db", "primary"), (DECLARED, "")]));
    }
}

//! Gives a member's successor the node labels that were set by hand. Until the successor has joined, a Swarm config keeps them.

use types::tags::Tags;

use crate::engine::{Engine, Labels, Node, NodeSpec, State, Trouble};
use crate::link;
use crate::verdict::Who;

/// The old member's link follows.
const NOTE_PREFIX: &str = "infrakit-labels-";

fn set_by_hand(node: &Node) -> Labels {
    let mut labels = node.spec.labels.clone();
    labels.retain(|name, _| !name.starts_with("infrakit") && !link::is_declared(node, name));
    labels
}

/// Records the labels of a member that is about to leave. A successor that has joined gets them now, so that the drained tasks can move there.
pub(crate) async fn leave(engine: &dyn Engine, tags: &Tags) -> Result<(), Trouble> {
    let Some(own) = link::of(tags) else { return Ok(()) };
    let nodes = engine.nodes().await?;
    let labels = Labels::from_iter(Who::Link(own.clone()).among(&nodes).into_iter().flat_map(set_by_hand));
    if labels.is_empty() {
        return Ok(());
    }
    let successor =
        |link: String| Who::Link(link).among(&nodes).into_iter().find(|it| it.state == State::Ready);
    if let Some(node) = link::after(tags).into_iter().rev().find_map(successor) {
        return add(engine, node, labels).await;
    }
    let name = format!("{NOTE_PREFIX}{own}");
    if !engine.notes(&name).await?.contains_key(&name) {
        engine.add_note(&name, &labels).await?;
    }
    Ok(())
}

/// Gives a new member the labels that an earlier member of its slot has left.
pub(crate) async fn inherit(engine: &dyn Engine, tags: &Tags) -> Result<(), Trouble> {
    let (Some(own), earlier) = (link::of(tags), link::before(tags)) else { return Ok(()) };
    let mut notes = engine.notes(NOTE_PREFIX).await?;
    for (name, labels) in
        earlier.iter().filter_map(|link| notes.remove_entry(&format!("{NOTE_PREFIX}{link}")))
    {
        let nodes = engine.nodes().await?;
        let node = Who::Link(own.clone()).among(&nodes).into_iter().find(|it| it.state == State::Ready);
        add(engine, node.ok_or(Trouble::Outdated)?, labels).await?;
        engine.remove_note(&name).await?;
    }
    Ok(())
}

/// The node's own labels take precedence.
async fn add(engine: &dyn Engine, node: &Node, mut labels: Labels) -> Result<(), Trouble> {
    labels.extend(node.spec.labels.clone());
    if labels == node.spec.labels {
        return Ok(());
    }
    engine.update(&node.id, node.version, &NodeSpec { labels, ..node.spec.clone() }).await
}

#[cfg(test)]
mod tests {
    use types::tags;

    use super::*;
    use crate::fake::{self, Fake};

    fn labels(pairs: &[(&str, &str)]) -> Labels {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn member(slot: &str, generation: &str) -> (Tags, Node) {
        let tags = labels(&[
            (tags::OWNER, "c"),
            (tags::GROUP, "g"),
            (tags::SLOT, slot),
            (tags::GENERATION, generation),
        ]);
        let node = fake::node(&format!("{slot}-{generation}"), &link::of(&tags).unwrap());
        (tags, node)
    }

    fn old_member() -> (Tags, Node) {
        let (tags, mut node) = member("0", "1");
        node.spec.labels = labels(&[("edge", "yes"), ("tier", "old"), ("infrakit_link_declared", "tier")]);
        (tags, node)
    }

    #[tokio::test]
    async fn a_successor_that_has_joined_gets_the_labels_before_the_drain() {
        let (tags, old) = old_member();
        let fake = Fake::of(vec![old, member("0", "2").1, member("1", "2").1]);
        leave(&fake, &tags).await.unwrap();
        let world = fake.world();
        assert_eq!(world.nodes[1].spec.labels, labels(&[("edge", "yes")]));
        assert!(world.nodes[2].spec.labels.is_empty() && world.notes.is_empty());
    }

    #[tokio::test]
    async fn a_later_successor_gets_the_labels_once() {
        let (tags, old) = old_member();
        let fake = Fake::of(vec![old]);
        fake.world().mute = 1;
        assert!(leave(&fake, &tags).await.is_err());
        leave(&fake, &tags).await.unwrap();
        let ((new_tags, new), (other_tags, other)) = (member("0", "3"), member("1", "3"));
        fake.world().nodes = vec![new, other];
        inherit(&fake, &other_tags).await.unwrap();
        inherit(&fake, &new_tags).await.unwrap();
        let world = fake.world();
        assert_eq!(world.nodes[0].spec.labels, labels(&[("edge", "yes")]));
        assert!(world.nodes[1].spec.labels.is_empty() && world.notes.is_empty());
    }
}

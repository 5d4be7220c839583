//! Which choice an instance belongs to.
//!
//! The slot of an instance decides, where there is one, and nothing that changes: so every attempt to create it comes to the
//! same choice, whichever manager's selector is asked. And the managers fill the lowest free slots and give up the highest,
//! so neighbouring slots in different choices keep a group even when it gets smaller, too.

use std::cmp::Reverse;

use spi::InstanceSpec;
use types::tags;

/// The number by which an instance finds its choice; none if nothing of it lasts from one attempt to the next.
pub(crate) fn number(spec: &InstanceSpec, token: Option<&str>) -> Option<u64> {
    let tag = |name| spec.tags.get(name).map(String::as_str);
    let slot = tag(tags::SLOT).or(spec.logical_id.as_ref().map(|id| id.as_str())).or(tag(tags::LOGICAL_ID));
    let own = slot.map(numbered).or_else(|| token.map(hashed))?;
    // Small groups do not all begin with the same choice.
    Some(own + tag(tags::GROUP).map_or(0, hashed))
}

/// The number at the end of a name, as those of `zk-1`, `zk-2`, `zk-3` or `10.0.0.7`; of any other, its hash.
fn numbered(name: &str) -> u64 {
    let digits = name.bytes().rev().take_while(u8::is_ascii_digit).count();
    // More digits than nine are no counting.
    match digits {
        1..=9 => name[name.len() - digits..].parse().unwrap_or_default(),
        _ => hashed(name),
    }
}

/// FNV-1a, of which the upper half is taken. It must never change: instances would move to other choices.
fn hashed(text: &str) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    text.bytes().fold(0xcbf2_9ce4_8422_2325, step) >> 32
}

/// The choice of the instance with this number; none if no choice has a weight.
///
/// Of any instances with successive numbers, each choice has its share, but for one or so.
pub(crate) fn of_number(weights: &[u32], number: u64) -> Option<usize> {
    let total: u64 = weights.iter().copied().map(u64::from).sum();
    let mut counts = vec![0; weights.len()];
    let mut last = None;
    for _ in 0..=number.checked_rem(total)? {
        let choice = neediest(weights, &counts)?;
        counts[choice] += 1;
        last = Some(choice);
    }
    last
}

/// The choice of the instance with this number, after `detour` choices have had no capacity for it. The instances of a full choice
/// are divided among the others. When all have been tried, it begins again with its own.
pub(crate) fn after_detour(weights: &[u32], number: u64, detour: u32) -> Option<usize> {
    let own = of_number(weights, number)?;
    let others: Vec<usize> = (0..weights.len()).filter(|at| *at != own && weights[*at] > 0).collect();
    let Some(step) = (detour as usize % (others.len() + 1)).checked_sub(1) else { return Some(own) };
    let round = number / weights.iter().copied().map(u64::from).sum::<u64>();
    Some(others[((round + step as u64) % others.len() as u64) as usize])
}

/// The choice that lacks most of its share, once there is one instance more than these; the first of several.
pub(crate) fn neediest(weights: &[u32], counts: &[u64]) -> Option<usize> {
    let open = || (0..weights.len()).filter(|at| weights[*at] > 0);
    let total: i128 = open().map(|at| i128::from(weights[at])).sum();
    let all: i128 = open().map(|at| i128::from(counts[at])).sum();
    let lacks = |at: usize| (all + 1) * i128::from(weights[at]) - total * i128::from(counts[at]);
    open().max_by_key(|at| (lacks(*at), Reverse(*at)))
}

#[cfg(test)]
mod tests {
    use types::Opaque;
    use types::tags::Tags;

    use super::*;

    fn spec(tags: &[(&str, &str)], logical_id: Option<&str>) -> InstanceSpec {
        InstanceSpec {
            properties: Opaque::null(),
            tags: tags.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect::<Tags>(),
            init: String::new(),
            logical_id: logical_id.map(Into::into),
            attachments: vec![],
        }
    }

    /// Every window of successive slots, for every number of choices.
    #[test]
    fn successive_slots_are_never_more_than_one_apart() {
        for choices in 1..6 {
            let weights = vec![1; choices];
            for from in 0..choices as u64 {
                let mut counts = vec![0; choices];
                for number in from..from + 20 {
                    counts[of_number(&weights, number).expect("a choice")] += 1;
                    let (least, most) = (counts.iter().min(), counts.iter().max());
                    assert!(most.expect("one") - least.expect("one") <= 1, "{counts:?} from {from}");
                }
            }
        }
    }

    /// Every mixture of small weights, and each size on the way.
    #[test]
    fn each_choice_has_its_share_at_every_size() {
        for (a, b, c) in (0..9).flat_map(|a| (0..9).flat_map(move |b| (0..9).map(move |c| (a, b, c)))) {
            let weights = [a, b, c];
            let total: u32 = weights.iter().sum();
            let mut counts = [0; 3];
            for size in 1..=2 * u64::from(total) {
                counts[of_number(&weights, size - 1).expect("a choice")] += 1;
                for (count, weight) in counts.iter().zip(weights) {
                    let apart = (count * u64::from(total)).abs_diff(size * u64::from(weight));
                    assert!(apart <= u64::from(total), "{counts:?} for {weights:?}");
                }
            }
            assert_eq!(of_number(&weights, 0).is_none(), total == 0);
        }
    }

    #[test]
    fn detours_try_every_open_choice_once_and_divide_the_overflow() {
        let weights = [1, 1, 0, 1];
        for number in 0..12 {
            let mut tried: Vec<_> =
                (0..3).filter_map(|detour| after_detour(&weights, number, detour)).collect();
            assert_eq!(Some(tried[0]), of_number(&weights, number));
            assert_eq!(Some(tried[0]), after_detour(&weights, number, 3));
            tried.sort_unstable();
            assert_eq!(tried, [0, 1, 3]);
        }
        assert_eq!([1, 4, 7, 10].map(|number| after_detour(&weights, number, 1)), [0, 3, 0, 3].map(Some));
        assert_eq!(after_detour(&[1], 5, 2), Some(0));
    }

    #[test]
    fn what_lasts_of_an_instance_decides() {
        let of = |tags: &[(&str, &str)], id, token| number(&spec(tags, id), token);
        assert_eq!(of(&[(tags::SLOT, "12")], None, Some("t")), Some(12));
        assert_eq!(of(&[], Some("zk-3"), Some("t")), Some(3));
        assert_eq!(of(&[(tags::LOGICAL_ID, "10.0.0.7")], None, None), Some(7));
        assert_eq!(of(&[("other", "12")], None, None), None);
        // Promises: they must be the same after an upgrade.
        assert_eq!(of(&[], Some("alpha"), None), Some(hashed("alpha")));
        assert_eq!(hashed("web"), 1_587_601_689);
        assert_eq!(of(&[(tags::SLOT, "1"), (tags::GROUP, "web")], None, None), Some(1 + hashed("web")));
        assert_eq!(of(&[], None, Some("t-1")), Some(hashed("t-1")));
    }
}

//! Sends of a snapshot only what the follower lacks.
//!
//! Both cut what they have into pieces at places that the content decides (FastCDC; Xia et al., 2020), so that a change
//! alters only the pieces around it. The follower names its pieces by their digests, and the leader sends the digest in
//! place of each that it has too. The digest of the whole is checked as that of any snapshot.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use fastcdc::v2020::FastCDC;

use crate::codec::Corrupt;
use crate::proto as pb;

/// The usual size of a piece: some hundred members. The digests of a state of 4 GiB fit into a message.
const PIECE: usize = 16 << 10;

/// The pieces of `data` in their order, each behind its digest.
fn cut(data: &Bytes) -> impl Iterator<Item = (Bytes, Bytes)> {
    FastCDC::new(data, PIECE / 4, PIECE, PIECE * 4).map(|it| {
        let piece = data.slice(it.offset..it.offset + it.length);
        (Bytes::copy_from_slice(blake3::hash(&piece).as_bytes()), piece)
    })
}

/// The pieces that a follower has, by their digests.
pub(crate) struct Pieces(BTreeMap<Bytes, Bytes>);

impl Pieces {
    pub(crate) fn of(data: &Bytes) -> Self {
        Self(cut(data).collect())
    }

    pub(crate) fn digests(&self) -> Vec<Bytes> {
        self.0.keys().cloned().collect()
    }

    /// The data that a chunk has or names. A piece is missing if the state has changed since its digest was told: the leader
    /// asks again then.
    pub(crate) fn data(&self, chunk: pb::SnapshotChunk) -> Result<Bytes, Corrupt> {
        if chunk.known.is_empty() {
            return Ok(chunk.data);
        }
        self.0.get(&chunk.known).cloned().ok_or_else(|| Corrupt::missing("piece of the snapshot"))
    }
}

/// What is sent of `data` to a follower that has the pieces with the `known` digests.
pub(crate) fn chunks(data: &Bytes, known: Vec<Bytes>) -> Vec<pb::SnapshotChunk> {
    let known = BTreeSet::from_iter(known);
    let chunk = |(digest, data)| {
        if known.contains(&digest) {
            pb::SnapshotChunk { known: digest, ..Default::default() }
        } else {
            pb::SnapshotChunk { data, ..Default::default() }
        }
    };
    cut(data).map(chunk).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(numbers: impl Iterator<Item = u32>) -> Bytes {
        numbers.flat_map(|n| format!("slot {n} has instance i-{n}, ready;").into_bytes()).collect()
    }

    #[test]
    fn what_is_sent_grows_with_the_change_and_gives_the_whole() {
        let pieces = Pieces::of(&members(0..100_000));
        for changes in [0, 1, 3, 10] {
            let new = members((0..100_000).filter(|n| n % 10_000 != 7 || n / 10_000 >= changes));
            let chunks = chunks(&new, pieces.digests());
            let sent: usize = chunks.iter().map(|it| it.data.len()).sum();
            assert!(sent <= changes as usize * PIECE * 8, "{sent} bytes for {changes} changes");
            let whole: Bytes = chunks.into_iter().flat_map(|it| pieces.data(it).expect("known")).collect();
            assert!(whole == new, "after {changes} changes");
        }
    }

    #[test]
    fn a_follower_that_names_no_piece_gets_all_and_one_that_lost_a_piece_says_so() {
        let data = members(0..10_000);
        assert!(chunks(&data, Vec::new()).into_iter().flat_map(|it| it.data).eq(data.clone()));
        let named = chunks(&data, Pieces::of(&data).digests()).remove(0);
        assert!(Pieces::of(&Bytes::new()).data(named).is_err());
    }
}

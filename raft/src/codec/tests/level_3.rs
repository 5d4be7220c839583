//! What feature level 3 can write.

use super::*;

/// One of each change that feature level 3 introduced, after the entry that reaches the level.
pub(super) fn changes_of_level_3() -> Vec<Change> {
    let founder = Manager { program: Program { version: "0.4.0".into(), level: 3 }, ..manager(1) };
    vec![Change::Bootstrap {
        cluster: "0123456789abcdef0123456789abcdef".into(),
        lineage: 1,
        manager: founder,
        authority: None,
    }]
}

#[test]
fn a_snapshot_has_the_format_of_the_clusters_level() {
    for (log, format) in [(log(), 1), (log_of_level_2(), 2), (log_of_level_3(), 3)] {
        let state = replay(State::default(), &log[..1]);
        let written: pb::State = decode(encode_state(&state)).expect("protobuf");
        assert_eq!(written.format, format);
    }
}

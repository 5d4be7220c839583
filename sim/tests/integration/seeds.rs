//! Single seeds: that one repeats its run, and those that once found a defect.

use std::time::Duration;

use sim::{Kind, Moment, Plan, run};

#[test]
fn a_seed_repeats_its_run_call_by_call() {
    #[cfg(not(tokio_unstable))]
    panic!("your rustflags replace those of .cargo/config.toml; add `--cfg tokio_unstable` to them");
    let once = run(7, &Plan::default());
    assert_eq!(once, run(7, &Plan::default()));
    assert_ne!(once.history, run(8, &Plan::default()).history, "another seed is another run");
}

/// What a seed attacks changes with the simulation; the law that each led to stands in the model.
#[test]
fn seeds_that_were_red_stay_green() {
    for (seed, what) in [
        (112, "looks from before a member was listed were counted against it"),
        (222, "a listing that lags behind was taken for the end of a destroy"),
        (931, "the same, and the slot was filled beside it"),
        (180_916_672_388_177, "the check counted members whose drain was being refused"),
    ] {
        assert_eq!(run(seed, &Plan::default()).violations, Vec::<String>::new(), "seed {seed}: {what}");
    }
}

#[test]
fn ground_truth_seeds_that_found_a_defect_pass() {
    let plan = Plan { story: Kind::GroundTruth, ..Plan::default() };
    for (seed, what) in [
        (40_527_652_592_255, "three broken canaries used up the replacements of their slot"),
        (40_527_652_592_265, "the same kept a rollback from completing"),
        (
            2_000_233,
            "a second canary was created while the first was being destroyed, which was then refused",
        ),
        (2_000_491, "the check counted a canary that had failed in a zone outage"),
        (194_939_318_322_889, "a new leader relied on a canary that no longer answered"),
    ] {
        assert_eq!(run(seed, &plan).violations, Vec::<String>::new(), "seed {seed}: {what}");
    }
}

/// A sweep tries one moment in many, and so these only now and then.
#[test]
fn the_power_may_go_at_every_moment_of_a_first_start() {
    let short = Plan { size: 1, faults: 0, lasts: Duration::from_secs(1), ..Plan::default() };
    for (node, operation) in (0..short.managers).flat_map(|node| (0..12).map(move |it| (node, it))) {
        let moment = Moment::Disk { node, operation };
        let violations = run(19_283, &Plan { dies_at: Some(moment), ..short }).violations;
        assert_eq!(violations, Vec::<String>::new(), "at {moment}");
    }
}

#[test]
fn a_member_that_cannot_be_destroyed_in_a_zone_outage_is_no_capacity() {
    let plan = Plan { story: Kind::Stacks, ..Plan::default() };
    assert_eq!(run(1_798_732_565_037, &plan).violations, Vec::<String>::new());
}

#[test]
fn a_stack_is_not_at_rest_before_gc_has_removed_the_node_of_a_lost_machine() {
    let plan = Plan { story: Kind::Stacks, ..Plan::default() };
    assert_eq!(run(1_798_744_418_210, &plan).violations, Vec::<String>::new());
}

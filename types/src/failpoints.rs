//! Failpoints: protections that a simulation or chaos can leave out, one at a time, to show that its checks notice.
//!
//! Only with the feature `failpoints`, which only builds for them enable; otherwise every protection is active.

/// A protection that can be left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protection {
    /// The vote is on the disk before it is given.
    VoteSync,
    /// An instance with volumes is destroyed only with a user's consent.
    VolumeGuard,
    /// A member that has served and has no report is presumed to hold data.
    PresumedVolumes,
    /// The flavor is asked about an instance's volumes immediately before the instance is destroyed.
    VolumeCheck,
    /// A flavor that does not answer that question keeps the instance.
    VolumesUnknown,
    /// A volume stays on record although a report leaves it out.
    VolumeMemory,
    /// A consent covers only the volumes that it names.
    NamedConsent,
    /// A consent ends when its instance is no longer due to be destroyed.
    ConsentEnds,
    /// An instance that was set aside becomes a member again when it recovers.
    TakenBack,
    /// A new leader applies everything that was committed before it acts.
    Barrier,
    /// `State::apply` admits every intent by itself.
    Admission,
    /// A repeated call has the token of the first.
    Token,
    /// A call is made only within the lease.
    Lease,
    /// A missing instance is confirmed by a second listing.
    ListingGuard,
    /// What lacks some of our tags is not judged before they have had their time.
    LateTags,
    /// A member that is listed is there, whatever its tags say.
    ListedIsThere,
    /// A listing that may be older than the end of a call proves nothing about it.
    LateEvidence,
    /// A member that its plugin lists as stopped or failed is not ready.
    RunningIsReady,
    /// What was a member is not destroyed because it came back.
    Returned,
    /// An intent is settled before its slot is filled again.
    Settling,
    /// An instance of one plugin is not that of another with the same id.
    InstanceRef,
    /// A member whose drain is refused stays.
    RefusedDrain,
    /// Our own tags come before the logical id by which a plugin lists an instance.
    OwnTagsFirst,
    /// A member that lacks what it agreed to takes no part any more.
    WentBack,
    /// Who is to found a cluster looks first whether there is one that takes it for a member.
    FounderAsks,
    /// Of a manager and a copy of it only one runs.
    OneOfCopies,
    /// Members that are missing are looked for at other addresses.
    LooksElsewhere,
    /// When many are ill at once, nobody is replaced for it.
    Breaker,
    /// What is too large to be sent is not written.
    TooLarge,
    /// A new member is ready only when a listing shows it running.
    ListedRunning,
    /// A bake or monitor period ends only with a fresh healthy answer.
    FreshHealth,
    /// A new member that disappears while it is monitored has failed.
    VanishedFails,
    /// A template becomes stable only after a member of it has run.
    StableHasRun,
    /// Healing and scale-up use the stable template while the target is not proven.
    StableTemplate,
    /// Committing the stable template again is a rollback.
    ReturnIsRollback,
    /// Plugins are told when an instance is replaced, whatever the cause.
    ReplacedReason,
    /// A member with an exclusive attachment is destroyed before its successor is created.
    StopFirst,
    /// Members whose logical IDs were removed are destroyed within `MaxUnavailable`.
    RenameInTurn,
    /// The machine of a removed manager stays until Raft has committed the removal.
    RemovalCommitted,
    /// A group that lacks a manager keeps a majority of the managers that it should have.
    VotersRemain,
    /// A member whose manager has left is destroyed before the members with a voter.
    VoterlessFirst,
    /// A manager does not wait for a missing one if its own machine may be blocking the other's drain.
    DrainBlockerLeaves,
    /// Nor does it wait if its machine may be blocking the creation of the other's.
    CreationBlockerLeaves,
    /// An outdated member that may be blocking a rollout's drain is replaced without `Healing.Replace`.
    RolloutBlockerReplaced,
    /// A drain that waits for the member's own workloads does not let a second manager leave.
    WorkloadsAreNoDeadlock,
    /// The failed first replacement in a quorum is replaced from the stable template.
    QuorumRestored,
    /// A failed check of a member that no listing has shown to this leader gives no verdict.
    UnlistedIsUnknown,
    /// Unhealthy members stay in a load balancer while the breaker is open, or while nothing else serves.
    DistrustedStay,
    /// An autoscaler does not count members that are cut off, and falls back from a provider that cannot be listed.
    ReachableCapacity,
    /// An interrupted member serves until its successor does.
    InterruptedServes,
    /// A backend keeps the port of its own template.
    BackendPorts,
    /// A group heals and scales from its stable template while its plugins have not accepted the target.
    StableWhileUnvalidated,
    /// A restart also replaces the warm pool.
    WarmPoolRestart,
    /// An ingress that takes over a route also takes the records of its backends and their ports.
    InheritedRoute,
    /// An interrupted member keeps its entry in an enrollment until it is gone.
    EnrolledUntilGone,
    /// An enrollment's entry is replaced when the values of its member change.
    EntryFollows,
    /// Such a change counts only when a later listing confirms it.
    ConfirmedChange,
    /// An instance with data is neither destroyed nor given up as lost without an operator's confirmation.
    DataGuard,
    /// A prune waits until its successors serve.
    PruneWaits,
    /// A rename rewrites the references in stored templates, so that no member becomes outdated.
    RenamedReferences,
    /// Ingresses and autoscalers keep their records of a renamed group.
    RenamedRecords,
    /// A restored group takes no action while its provider shows something newer than the backup.
    RestoreHold,
    /// A replaced resource stays until its successor is ready.
    CreateFirst,
    /// An adopted member is held for the ingresses of its group, because their load balancers may already serve it.
    AdoptedHold,
    /// A listed instance becomes a member only when its plugin has reported the end of its creation.
    OpenCreation,
    /// An add-on's object that may hold data is not pruned.
    AddOnData,
    /// An object that existed before its add-on is not pruned.
    AddOnAdoption,
    /// Nothing is pruned while the manifest of an add-on cannot be loaded.
    AddOnsLoaded,
    /// Nothing is pruned until all add-ons are ready.
    AddOnsReady,
    /// A backup is read back before earlier ones are removed.
    BackupReadBack,
    /// Retention removes only backups with the cluster's own key and history.
    OwnBackups,
    /// A teardown trusts an empty listing only after the listing lag.
    TeardownSettles,
    /// That wait starts again while a control-plane machine exists, because its manager may create machines.
    TeardownOutlastsManagers,
    /// A change of a cluster's fixed fields is refused.
    FixedFields,
    /// A change of a cluster is refused while one of its requirements is unmet.
    Requirements,
    /// A cluster cannot be orphaned or pruned.
    ClusterStays,
    /// A change that is refused halfway is undone.
    AtomicApply,
    /// An object's declaration is refused if the object is not at its `if_revision`.
    IfRevision,
    /// The simulated operators expand a file with the stored cluster's `Resolved`.
    ResolvedStays,
}

/// The failpoints by name. Admission also catches what a leader plans from an old state, so the barrier is
/// left out together with it.
pub const PROTECTIONS: [(&str, &[Protection]); 35] = [
    ("vote-sync", &[Protection::VoteSync]),
    ("barrier+admission", &[Protection::Barrier, Protection::Admission]),
    ("admission", &[Protection::Admission]),
    ("token", &[Protection::Token]),
    ("lease", &[Protection::Lease]),
    ("listing-guard", &[Protection::ListingGuard]),
    ("listed-is-there", &[Protection::ListedIsThere]),
    ("late-tags", &[Protection::LateTags]),
    ("late-evidence", &[Protection::LateEvidence]),
    ("running-is-ready", &[Protection::RunningIsReady]),
    ("returned", &[Protection::Returned]),
    ("settling", &[Protection::Settling]),
    ("instance-ref", &[Protection::InstanceRef]),
    ("refused-drain", &[Protection::RefusedDrain]),
    ("own-tags-first", &[Protection::OwnTagsFirst]),
    ("went-back", &[Protection::WentBack]),
    ("breaker", &[Protection::Breaker]),
    ("removal-committed", &[Protection::RemovalCommitted]),
    ("voters-remain", &[Protection::VotersRemain]),
    ("voterless-first", &[Protection::VoterlessFirst]),
    ("drain-blocker-leaves", &[Protection::DrainBlockerLeaves]),
    ("creation-blocker-leaves", &[Protection::CreationBlockerLeaves]),
    ("rollout-blocker-replaced", &[Protection::RolloutBlockerReplaced]),
    ("workloads-are-no-deadlock", &[Protection::WorkloadsAreNoDeadlock]),
    ("quorum-restored", &[Protection::QuorumRestored]),
    ("data-guard", &[Protection::DataGuard]),
    ("prune-waits", &[Protection::PruneWaits]),
    ("volume-guard", &[Protection::VolumeGuard]),
    ("presumed-volumes", &[Protection::PresumedVolumes]),
    ("volume-check", &[Protection::VolumeCheck]),
    ("volumes-unknown", &[Protection::VolumesUnknown]),
    ("volume-memory", &[Protection::VolumeMemory]),
    ("named-consent", &[Protection::NamedConsent]),
    ("consent-ends", &[Protection::ConsentEnds]),
    ("taken-back", &[Protection::TakenBack]),
];

/// The failpoints that only the simulation with ground truth notices.
pub const OF_ROLLOUTS: [(&str, &[Protection]); 10] = [
    ("listed-running", &[Protection::ListedRunning]),
    ("fresh-health", &[Protection::FreshHealth]),
    ("vanished-fails", &[Protection::VanishedFails]),
    ("stable-has-run", &[Protection::StableHasRun]),
    ("stable-template", &[Protection::StableTemplate]),
    ("return-is-rollback", &[Protection::ReturnIsRollback]),
    ("replaced-reason", &[Protection::ReplacedReason]),
    ("stop-first", &[Protection::StopFirst]),
    ("rename-in-turn", &[Protection::RenameInTurn]),
    ("open-creation", &[Protection::OpenCreation]),
];

/// The failpoints that only the simulation of whole stacks notices. The breaker also keeps the backends that a new leader
/// misjudges, so that protection is left out together with `UnlistedIsUnknown`.
pub const OF_STACKS: [(&str, &[Protection]); 16] = [
    ("unlisted-is-unknown+distrusted-stay", &[Protection::UnlistedIsUnknown, Protection::DistrustedStay]),
    ("distrusted-stay", &[Protection::DistrustedStay]),
    ("reachable-capacity", &[Protection::ReachableCapacity]),
    ("interrupted-serves", &[Protection::InterruptedServes]),
    ("backend-ports", &[Protection::BackendPorts]),
    ("stable-while-unvalidated", &[Protection::StableWhileUnvalidated]),
    ("warm-pool-restart", &[Protection::WarmPoolRestart]),
    ("inherited-route", &[Protection::InheritedRoute]),
    ("enrolled-until-gone", &[Protection::EnrolledUntilGone]),
    ("entry-follows", &[Protection::EntryFollows]),
    ("confirmed-change", &[Protection::ConfirmedChange]),
    ("renamed-references", &[Protection::RenamedReferences]),
    ("renamed-records", &[Protection::RenamedRecords]),
    ("create-first", &[Protection::CreateFirst]),
    ("restore-hold", &[Protection::RestoreHold]),
    ("adopted-hold", &[Protection::AdoptedHold]),
];

/// The failpoints that the simulation of cluster files notices.
pub const OF_CLUSTERS: [(&str, &[Protection]); 7] = [
    ("fixed-fields", &[Protection::FixedFields]),
    ("requirements", &[Protection::Requirements]),
    ("cluster-stays", &[Protection::ClusterStays]),
    ("atomic-apply", &[Protection::AtomicApply]),
    ("if-revision", &[Protection::IfRevision]),
    ("resolved-stays", &[Protection::ResolvedStays]),
    ("pool-prune-waits", &[Protection::PruneWaits]),
];

/// Those that real processes can leave out, in the same way.
pub const OF_PROCESSES: [(&str, &[Protection]); 5] = [
    ("went-back", &[Protection::WentBack]),
    ("founder-asks", &[Protection::FounderAsks]),
    ("one-of-copies", &[Protection::OneOfCopies]),
    ("looks-elsewhere", &[Protection::LooksElsewhere]),
    ("too-large", &[Protection::TooLarge]),
];

/// The variable that names protections for a process to leave out, in a build that can.
pub const VARIABLE: &str = "INFRAKIT_WITHOUT";

#[cfg(feature = "failpoints")]
std::thread_local! {
    static LEFT_OUT: std::cell::Cell<&'static [Protection]> = const { std::cell::Cell::new(&[]) };
}

/// Leaves these out on this thread.
#[cfg(feature = "failpoints")]
pub fn leave_out(protections: &'static [Protection]) {
    LEFT_OUT.set(protections);
}

/// Whether it is left out on this thread, or by the whole process.
#[cfg(feature = "failpoints")]
pub fn is_left_out(protection: Protection) -> bool {
    static BY_PROCESS: std::sync::OnceLock<Vec<Protection>> = std::sync::OnceLock::new();
    let by_process = BY_PROCESS.get_or_init(|| {
        let name = std::env::var(VARIABLE).unwrap_or_default();
        let all = OF_PROCESSES.iter().filter(|(known, _)| *known == name);
        all.flat_map(|(_, protections)| protections.iter().copied()).collect()
    });
    LEFT_OUT.get().contains(&protection) || by_process.contains(&protection)
}

/// Never.
#[cfg(not(feature = "failpoints"))]
pub const fn is_left_out(_: Protection) -> bool {
    false
}

//! Every limit of the model, each with its reason.

use crate::time::Millis;

/// The largest spec that is accepted, in bytes of its opaque properties: a Raft entry must stay
/// far below the message limit of the peers' transport.
pub const MAX_SPEC_BYTES: usize = 512 * 1024;

/// The largest group: the listing of a larger one takes longer than the second between two listings.
pub const MAX_MEMBERS: u32 = 100_000;

/// How long after it starts a plugin call may still take effect. This is the call timeout of 15 s, plus 15 s
/// for work that the plugin has already started.
pub const LONGEST_CALL: Millis = Millis::seconds(30);

/// If at least this many members disappear from an instance list together, more evidence is required before
/// they count as lost. It is also the minimum number of unhealthy members before a flavor's health check is
/// suspected to be broken.
pub const MANY: usize = 3;

/// How long after a manager recovers or becomes reachable again no other manager's machine is replaced. After
/// a network partition ends, a Docker Swarm can lose its leader again for about 30 s, and not immediately.
pub const MANAGERS_REST: Millis = Millis::seconds(120);

/// How long the health of the managers' machines may be unknown before that counts as an outage. A Docker
/// Swarm does not respond for up to 20 s while it elects a leader.
pub const OUT_OF_SIGHT: Millis = Millis::seconds(30);

/// How long instance lists must be empty, or lack many or most of a group's members, before those members
/// count as lost. This guards against a provider that briefly returns incomplete lists.
pub const MANY_GONE: Millis = Millis::seconds(5);

/// The default of `Healing.AbsentFor` for members with a logical ID: how long such a member must be missing
/// before it counts as lost, unless the plugin reports it as gone. A late replacement is safer than two
/// machines with one logical ID.
pub const NAMED_GONE: Millis = Millis::seconds(30);

/// The maximum number of lost members per group that the leader remembers in case they reappear.
pub const MOST_LOST: usize = 1000;

/// How far a plugin's instance list is assumed to lag behind the provider if the plugin does not report its
/// own lag.
pub const UNPROMISED_LAG: Millis = Millis::seconds(5);

/// The interval between health checks of a member that is booting or unhealthy.
pub const HEALTH_EVERY: Millis = Millis::seconds(1);

/// The maximum number of actions that one log entry starts for a group. This keeps an entry at a few tens of
/// kilobytes.
pub const LARGEST_BATCH: usize = 500;

/// The maximum size in bytes of each section of a log entry that records a group's progress, including
/// messages from plugins. This keeps the entry within the size that can be replicated; each section holds at
/// least one item.
pub const HEAVIEST_PART: usize = 1 << 20;

/// The maximum number of plugin calls in progress for one group. It also limits how many calls a leader
/// failure can leave with an unknown outcome.
pub const MOST_OPEN: usize = 1000;

/// When a group is declared again and the plugin lists instances without tags, how long to wait for the tags
/// before creating members. This outlasts a typical outage of a provider's tag service.
pub const TAGS_OUT: Millis = Millis::seconds(600);

/// How long an operation may keep failing, or a plugin stay unreachable, before the group gets the condition
/// `Stalled`. It equals the longest delay between retries.
pub const STALLED_AFTER: Millis = Millis::seconds(30);

/// How long a destroyed instance may still appear in instance lists. During this time it is not adopted
/// again.
pub const LISTINGS_LAG: Millis = Millis::seconds(120);

/// How long the record of a destroyed instance stays in the cluster state.
pub const FORGOTTEN_AFTER: Millis = Millis::seconds(600);

/// How many of a group's most recently destroyed instances stay recorded regardless of age. This protects the
/// records from a leader whose clock is ahead.
pub const DESTROYED_KEPT: usize = 1000;

/// The time window of the rate limit on creating instances in a group.
pub const RATE_WINDOW: Millis = Millis::seconds(600);

/// How many instances a group may create per rate-limit window, in addition to its per-member allowance. This
/// caps the cost of instances that keep disappearing; committing a changed spec resets the count.
pub const RATE_BASE: u64 = 100;
/// How many additional instances a group may create per rate-limit window for each member of its desired
/// size.
pub const RATE_PER_MEMBER: u64 = 3;

/// The maximum number of retried create calls that a group remembers in order to recognize duplicate
/// instances.
pub const MOST_REPEATED: usize = 1000;

/// The maximum number of plugin calls in progress in the whole cluster. It is divided among the plugins, so
/// that a hung plugin cannot use all of it.
pub const MOST_OPEN_IN_CLUSTER: usize = 5000;

/// The minimum share of the cluster's concurrent plugin calls that each plugin gets, however many plugins
/// there are.
pub const LEAST_SHARE: usize = MOST_OPEN;

/// The maximum number of stray instances per group that can be marked for destruction at the same time.
pub const MOST_GIVEN_UP: usize = 5000;
/// How long a stray instance stays marked for destruction while the plugin does not list it.
pub const GIVEN_UP_FOR: Millis = Millis::seconds(24 * 3600);

/// How many responses are stored so that a retried request returns its original result and is not applied
/// twice. Clients retry within seconds.
pub const ANSWERS_KEPT: usize = 4096;

/// The maximum number of secrets in a cluster.
pub const MOST_SECRETS: usize = 1000;

/// How many previous values of a secret are stored so that they can still be redacted from messages.
pub const MAX_FORMER_VALUES: usize = 32;

/// The longest expected time between passing a secret to a plugin and recording the new instance. It equals
/// the default timeout of a Terraform run.
pub const MAX_CREATION_TIME: Millis = Millis::seconds(3600);

/// The maximum number of logins that are listed for one token.
pub const MAX_LOGINS: usize = 100;

/// The maximum number of dashboard sessions of one token. A further one replaces an unused link, or else the oldest session.
pub const MAX_SESSIONS: usize = 100;

/// The maximum number of OIDC logins of one person or pipeline. A further one replaces the oldest.
pub const MAX_OIDC_LOGINS: usize = 50;

/// The maximum number of tokens in a cluster, not counting dashboard sessions.
pub const MOST_TOKENS: usize = 1000;

/// The maximum number of revisions per group that are stored for `infrakit rollout history` and `undo`.
pub const MOST_REVISIONS: usize = 10;

/// The maximum total size in bytes of the plugin properties in a group's stored revisions. Older revisions
/// are dropped to stay within it.
pub const HEAVIEST_HISTORY: usize = 1 << 20;

/// The default of `Updating.HealthyDeadline`: how long a new member may take to become ready during a rollout
/// before it counts as failed.
pub const HEALTHY_WITHIN: Millis = Millis::seconds(300);

/// The default of `Updating.ProgressDeadline`: how long a rollout may run without a new member becoming
/// ready. If twice `Updating.HealthyDeadline` is longer, that is the default instead.
pub const PROGRESS_WITHIN: Millis = Millis::seconds(600);

/// The maximum number of attempts to replace the member of one slot during a rollout.
pub const MOST_TRIES: usize = 3;

/// How many consecutive health checks must agree before a member changes between healthy and unhealthy. A
/// single differing result is ignored.
pub const HEALTH_AGREES: u32 = 2;

/// The default of `Healing.UnhealthyFor`: how long a member may be unhealthy before it is restarted or
/// replaced. It outlasts a typical reboot, brief network outage or leader election.
pub const UNHEALTHY_FOR: Millis = Millis::seconds(300);
/// The default of `Healing.BootDeadline`: how long a new member may take to become ready. It allows for
/// bare-metal machines that boot and install software for several minutes.
pub const BOOTS_WITHIN: Millis = Millis::seconds(900);
/// The maximum number of instances per group that are preserved for inspection. Beyond it, the oldest become
/// strays.
pub const MOST_PRESERVED: usize = 100;
/// The minimum for the default of `Healing.MaxUnhealthy`, which is otherwise 20% of the group's size. If more
/// members are unhealthy, they probably share a cause, and healing is suspended.
pub const ILL_AT_ONCE: usize = 2;
/// How many times a slot's unhealthy member may be replaced within the replacement window. After that, the
/// delay between replacements doubles each time.
pub const MOST_REMEDIES: usize = 3;
/// The time window in which replacements of a slot's unhealthy members are counted.
pub const REMEDIES_WINDOW: Millis = Millis::seconds(3600);
/// The maximum delay between two replacements of a slot's unhealthy members.
pub const REMEDIES_PAUSE: Millis = Millis::seconds(24 * 3600);
/// The default of `Healing.CheckEvery`: the interval between health checks of ready members. Large groups and
/// clusters with many groups are checked less often.
pub const HEALTH_AT_REST: Millis = Millis::seconds(10);

/// The rate of routine health checks, per second, in a large healthy group. Its members are checked in turn.
pub const ASKED_AT_REST: usize = 20;

/// The maximum number of groups per second that get routine health checks. It does not apply to groups that
/// set `Healing.CheckEvery`.
pub const GROUPS_ASKED_AT_REST: u64 = 100;

/// The rate of routine health checks, per second, in a large group that has unhealthy or outdated members.
pub const ASKED_WHEN_ILL: usize = 100;
/// The maximum number of members of a group in one round of routine health checks.
pub const LARGEST_ROUND: usize = 64;

/// The maximum number of slots that a plan evaluates, summed over all its simulated steps. The plan of a very
/// large group is truncated.
pub const MOST_FORETOLD: usize = 400_000;

/// The maximum age of a passed health check when an instance list confirms the member. If the result is
/// older, the member is checked again.
pub const MAX_HEALTH_AGE: Millis = Millis::seconds(5);

/// A member that has recovered is checked every second until it has passed this many health checks, so that a
/// relapse is detected.
pub const RECOVERY_CHECKS: u32 = 10;

/// The minimum time that a member must stay healthy before its earlier failures stop counting as flapping.
pub const MIN_FLAP_MEMORY: Millis = Millis::seconds(60);

/// How long after a deliberate restart a plugin may list the member as failed without that being reported as
/// a failure.
pub const RESTART_GRACE: Millis = Millis::seconds(30);

/// After this many create calls fail for lack of capacity, a slot tries another zone or stops using surge. A
/// single failure may only be throttling.
pub const CAPACITY_REFUSALS: u32 = 2;

/// How long the leader tries to resume an interrupted creation whose instance is listed as running. The instance then becomes a
/// member. For any other instance, the limit is `Healing.BootDeadline`.
pub const RESUME_TIMEOUT: Millis = Millis::seconds(300);

/// After this many attempts without a definite outcome, a creation gives its group the condition `Stalled`.
pub const STALLED_ATTEMPTS: u32 = 8;

/// The maximum number of zones that a slot tries before its old member is destroyed first to free capacity.
pub const MAX_DETOURS: u32 = 3;

/// The maximum number of destroyed groups that the cluster remembers.
pub const MAX_TOMBSTONES: usize = 1000;

/// How long after its creation a member that crashed at start is first replaced. Each further replacement in the slot waits ten
/// times as long, up to `BootDeadline`, so that the replacements allowed in one hour are spread over that hour.
pub const CRASH_BACKOFF: Millis = Millis::seconds(10);

/// The length limit of a change note, in bytes.
pub const MAX_NOTE: usize = 1000;

/// How many objects other than groups a cluster can have. A commit checks the relations of all of them.
pub const MAX_OBJECTS: usize = 10_000;

/// How long a member may stay drained with Docker or kubectl before its group reports that.
pub const MAX_MAINTENANCE: Millis = Millis::seconds(24 * 3600);

//! Every limit of the model, each with its reason.

use crate::time::Millis;

/// How long after its begin a plugin call may still take effect: its timeout of 15 s, and as much again for
/// what the plugin has started.
pub const LONGEST_CALL: Millis = Millis::seconds(30);

/// If a listing lacks this many members, it needs more evidence.
pub const MANY: usize = 3;

/// How long managers are left alone after one of them became well again or came back into sight: when a cut between two managers of a Swarm
/// is over, the Swarm may have no leader for half a minute, and the first of that comes only after some time.
pub const MANAGERS_REST: Millis = Millis::seconds(120);

/// From when on it counts as trouble that nobody can say how the machines of managers are: a Swarm that elects a leader
/// does not answer for up to 20 s.
pub const OUT_OF_SIGHT: Millis = Millis::seconds(30);

/// How long listings must be empty, or lack [`MANY`] or most of the members, before the members are
/// considered gone.
pub const MANY_GONE: Millis = Millis::seconds(5);

/// How long listings must lack a member with a name before it is considered gone, unless its plugin says that it is:
/// a second machine of one name is worse than a late one.
pub const NAMED_GONE: Millis = Millis::seconds(30);

/// How many lost members of a group a leader remembers, in case they come back.
pub const MOST_LOST: usize = 1000;

/// How late a plugin that promises nothing may show what is no longer there, or show it for the first time.
pub const UNPROMISED_LAG: Millis = Millis::seconds(5);

/// The interval of health checks.
pub const HEALTH_EVERY: Millis = Millis::seconds(1);

/// The maximal number of claims in one report: a log entry of a few tens of kilobytes.
pub const LARGEST_BATCH: usize = 500;

/// The maximal size in bytes of each part of one report, whose texts come from plugins: all parts together stay below
/// what one log entry may have. At least one of each part fits.
pub const HEAVIEST_PART: usize = 1 << 20;

/// The maximal number of open intents of a group: enough to keep a leader busy while the next batch is
/// committed, and a limit on what a failing leader can leave in doubt.
pub const MOST_OPEN: usize = 1000;

/// How long listings in which no member has its tags do not count for what a group had before it was declared again: longer
/// than a tag service is out.
pub const TAGS_OUT: Millis = Millis::seconds(600);

/// What a group does not get on for this long, it is said to be stalled by: the longest pause between two attempts.
pub const STALLED_AFTER: Millis = Millis::seconds(30);

/// How long a group remembers destroyed instances: longer than the lag of listings.
pub const LISTINGS_LAG: Millis = Millis::seconds(120);

/// When destroyed instances are removed from the state.
pub const FORGOTTEN_AFTER: Millis = Millis::seconds(600);

/// How many of the latest are kept in any case: a leader with a fast clock would remove them too early.
pub const DESTROYED_KEPT: usize = 1000;

/// The window in which created instances of a group are counted.
pub const RATE_WINDOW: Millis = Millis::seconds(600);

/// How many instances a group may create in that window: this many, and three times the desired size. It
/// bounds the cost of instances that keep disappearing. A commit resets the count.
pub const RATE_BASE: u64 = 100;
pub const RATE_PER_MEMBER: u64 = 3;

/// The number of repeated intents that a group remembers.
pub const MOST_REPEATED: usize = 1000;

/// The maximal number of open intents in the cluster.
pub const MOST_OPEN_IN_CLUSTER: usize = 5000;

/// How many of them the groups of one plugin may open at least, however many plugins there are: as many as one group may.
/// A plugin that hangs holds no more than its share.
pub const LEAST_SHARE: usize = MOST_OPEN;

/// How many strays of a group an operator may have given up at once, and how long that is remembered of one that is not
/// listed.
pub const MOST_GIVEN_UP: usize = 5000;
pub const GIVEN_UP_FOR: Millis = Millis::seconds(24 * 3600);

/// How many first answers are kept for repeated requests. Clients repeat within seconds. Reports need no
/// answer kept: their term and the intents in them make repeating harmless.
pub const ANSWERS_KEPT: usize = 4096;

/// The maximal number of secrets.
pub const MOST_SECRETS: usize = 1000;

/// How many earlier values of one secret are stored for redaction.
pub const MAX_FORMER_VALUES: usize = 32;

/// How long after it was given a secret an instance may be recorded. It is the default timeout of a Terraform run.
pub const MAX_CREATION_TIME: Millis = Millis::seconds(3600);

/// How many logins of one token are listed.
pub const MAX_LOGINS: usize = 100;

/// The maximal number of tokens.
pub const MOST_TOKENS: usize = 1000;

/// How many accepted specs of one object are kept: what somebody may want to compare with, or go back to.
pub const MOST_REVISIONS: usize = 10;

/// And how many bytes of opaque properties they may have together: two of the largest.
pub const HEAVIEST_HISTORY: usize = 1 << 20;

/// How long a new member may take to become ready, if its group does not say: providers boot machines in minutes.
pub const HEALTHY_WITHIN: Millis = Millis::seconds(300);

/// How long a rollout may go without a member that became ready, if its group does not say.
pub const PROGRESS_WITHIN: Millis = Millis::seconds(600);

/// How often a slot is tried in one rollout: what failed by chance gets another try, and what cannot succeed has an end.
pub const MOST_TRIES: usize = 3;

/// How many answers in a row make a verdict of a change of health: one is perhaps a hiccup of the probe.
pub const HEALTH_AGREES: u32 = 2;

/// How long a member may be of no use before something is done about it, if its group does not say: longer than a restart,
/// a short cut of a network, or an election of what it belongs to.
pub const UNHEALTHY_FOR: Millis = Millis::seconds(300);
/// How long a new member may take to become ready, if its group does not say: machines of metal boot in minutes, and install
/// what they need.
pub const BOOTS_WITHIN: Millis = Millis::seconds(900);
/// How many instances of a group are kept to be inspected.
pub const MOST_PRESERVED: usize = 100;
/// So many members of a group may be ill at once, however small it is, before it looks like a fault of what they have in
/// common: their image, their network, or whoever asks them.
pub const ILL_AT_ONCE: usize = 2;
/// How often the member of one slot may be replaced for its health in [`REMEDIES_WINDOW`]. After that the pauses double.
pub const MOST_REMEDIES: usize = 3;
pub const REMEDIES_WINDOW: Millis = Millis::seconds(3600);
/// The longest pause between two of them.
pub const REMEDIES_PAUSE: Millis = Millis::seconds(24 * 3600);
/// How soon everybody at rest is asked again how it is, when the group is small and does not say.
pub const HEALTH_AT_REST: Millis = Millis::seconds(10);

/// How many members at rest are asked in a second: a large group is gone through in turn.
pub const ASKED_AT_REST: usize = 20;

/// How many groups at rest are asked in a second, unless they say how often: thousands are gone through in turn, too.
pub const GROUPS_ASKED_AT_REST: u64 = 100;

/// How many members are asked in a second as long as somebody is ill, or of an older template: who is ill decides what is done.
pub const ASKED_WHEN_ILL: usize = 100;
/// How many of them are asked at once.
pub const LARGEST_ROUND: usize = 64;

/// How many slots a forecast looks at, in all its turns together: a large group is looked ahead less far.
pub const MOST_FORETOLD: usize = 400_000;

/// How old a healthy answer may be when a listing confirms the member. An older answer is requested again.
pub const MAX_HEALTH_AGE: Millis = Millis::seconds(5);

/// A member that recovered is checked every second until it has given this many healthy answers, so that a relapse is seen.
pub const RECOVERY_CHECKS: u32 = 10;

/// How long a member must stay healthy, at least, before its earlier failures stop counting as flapping.
pub const MIN_FLAP_MEMORY: Millis = Millis::seconds(60);

/// How long after a deliberate restart a plugin may still list the member as failed.
pub const RESTART_GRACE: Millis = Millis::seconds(30);

/// After this many refusals for lack of capacity, a slot tries another zone or gives up its surge. One refusal may be throttling.
pub const CAPACITY_REFUSALS: u32 = 2;

/// How many zones a slot tries before its member is replaced stop-first.
pub const MAX_DETOURS: u32 = 3;

/// How many destroyed groups the cluster remembers.
pub const MAX_TOMBSTONES: usize = 1000;

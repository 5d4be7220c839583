//! The exit codes of the commands.

/// The command failed for a reason that has no exit code of its own.
pub const FAILED: u8 = 1;
/// The plan or diff has changes, and `--detailed-exitcode` was given.
pub const CHANGES: u8 = 2;
/// `--wait` reached its timeout. The managers continue the work.
pub const DEADLINE: u8 = 3;
/// The object does not exist, or a plugin is not running.
pub const NOT_FOUND: u8 = 4;
/// The current state does not allow the change, or a saved plan is out of date.
pub const CONFLICT: u8 = 5;
/// A safety check refused the change, or it was not confirmed.
pub const REFUSED: u8 = 6;
/// The caller is not authenticated, or its role does not allow the command.
pub const FORBIDDEN: u8 = 7;
/// No manager is reachable, or there is no leader.
pub const UNREACHABLE: u8 = 8;
/// The command line is invalid.
pub const USAGE: u8 = 64;
/// An input file is invalid or cannot be read.
pub const INVALID_FILE: u8 = 65;
/// The command was interrupted with Ctrl-C.
pub const INTERRUPTED: u8 = 130;

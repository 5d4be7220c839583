//! The recorded exchanges of Docker's InfraKit as tests, each in the direction in which it was recorded: requests to our
//! server, and replies to our client. Where a direction does not apply, that is listed with its reason, and `remaining` has the other.

mod client;
mod generations;
mod plugin;
mod remaining;
mod server;
mod transcript;

/// Every file is a test in one of the modules.
#[test]
fn no_file_is_passed_over() {
    let tested = [server::FILES, client::FILES, generations::FILES].concat();
    let missing: Vec<_> = transcript::FILES.iter().filter(|(name, _)| !tested.contains(name)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

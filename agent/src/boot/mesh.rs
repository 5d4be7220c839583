//! The boot step that creates the device of a cluster's WireGuard mesh. The keys and the peers come later, as a step of the agent.

use kit::boot::{APT_INSTALL, WRITE_FILE, named_step};
use template::shell_quote;

const INSTALL: &str = include_str!("mesh.sh");
const CONTROL: &str = include_str!("mesh_control.sh");

pub(super) fn step() -> String {
    let script = format!("control={}\n{APT_INSTALL}{WRITE_FILE}{INSTALL}", shell_quote(CONTROL));
    named_step("set up the mesh", &script)
}

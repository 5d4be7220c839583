//! The script that makes a machine a member.

use std::fmt::Write;

use data_encoding::BASE64;
use sha1::{Digest, Sha1};
use spi::Error;

use crate::ensemble::Server;

/// The script without its values.
const SCRIPT: &str = include_str!("init.sh");

/// What a machine needs to know.
#[derive(Debug)]
pub(crate) struct Machine<'a> {
    pub(crate) id: u8,
    /// The members as it is to know them first; ZooKeeper tells it of all changes.
    pub(crate) servers: &'a [Server],
    pub(crate) password: Option<&'a str>,
    pub(crate) in_docker: bool,
}

/// The script for this machine. It has a digest of the password, never the password.
pub(crate) fn of(machine: &Machine<'_>) -> String {
    let servers: Vec<String> = machine.servers.iter().map(Server::to_string).collect();
    let digest = machine.password.map(|password| {
        let digest = Sha1::digest(format!("super:{password}"));
        format!("super:{}", BASE64.encode(&digest))
    });
    let values = [
        ("ID", machine.id.to_string()),
        ("SERVERS", servers.join("\n")),
        ("SUPERUSER", digest.unwrap_or_default()),
        ("IN_DOCKER", if machine.in_docker { "1" } else { "" }.to_owned()),
    ];
    let mut lines = String::new();
    // No value has a quote in it.
    for (name, value) in values {
        let _ = writeln!(lines, "{name}='{value}'");
    }
    format!(
        "#!/bin/sh\n{}",
        SCRIPT.replace("@APT@\n", &kit::boot::minify(kit::boot::APT_INSTALL)).replace("@VALUES@\n", &lines)
    )
}

/// The script, followed by the boot data that the machine was to get anyway.
pub(crate) fn followed_by(script: &str, own: &str) -> Result<String, Error> {
    kit::boot::join(&[("the ZooKeeper flavor", &kit::boot::supervise(&[script])), ("Init", own)])
        .map_err(|why| Error::invalid(format!("zookeeper: {why}")))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn it_is_a_script_that_every_shell_reads_and_has_no_password() {
        let server = |id| Server { id, address: [10, 0, 0, id].into(), votes: id != 2 };
        let servers = [server(1), server(2)];
        let script = of(&Machine { id: 2, servers: &servers, password: Some("secret"), in_docker: false });
        for part in [
            "#!/bin/sh\n",
            "ID='2'\n",
            "SERVERS='server.1=10.0.0.1:2888:3888:participant;2181\nserver.2=10.0.0.2:2888:3888:observer;2181'\n",
            // By `openssl dgst -binary -sha1 | openssl base64`.
            "SUPERUSER='super:lK75jTNcA+U9vtVEw5vB51mj/w4='\n",
        ] {
            assert!(script.contains(part), "{part}: {script}");
        }
        assert!(!script.contains("secret") && !script.contains("\n@"), "{script}");
        let shell =
            Command::new("sh").args(["-n", "-c", &script]).output().expect("every machine has a shell");
        assert!(shell.status.success(), "{}", String::from_utf8_lossy(&shell.stderr));
    }
}

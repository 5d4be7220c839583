//! Mistakes in a group's properties that can be found without an engine.

use spi::Error;
use types::{Allocation, Opaque, Problem};

use crate::{image, network, properties};

/// Fails for properties that no engine accepts.
pub(crate) fn valid(properties: &Opaque) -> Result<properties::Properties, Error> {
    let read = properties::read(properties)?;
    network::check(&read.networks)?;
    let name = read.config.image.as_deref().unwrap_or_default();
    // The managers replace a reference before they call the plugin.
    if let Some(why) = image::fault(name).filter(|_| !name.contains("secret://")) {
        let remedy = match name.contains(['$', '{']) {
            true => {
                "InfraKit does not expand this placeholder; write {{ var \"NAME\" }} and pass --var NAME=VALUE"
            }
            false => "write [REGISTRY/]NAME[:TAG][@DIGEST], such as nginx:1.27",
        };
        let what = format!("`{name}` is not a valid image name: {why}");
        let problem =
            Problem { place: None, path: "Config.Image".to_owned(), what, remedy: remedy.to_owned() };
        return Err(Error::in_properties("docker properties", vec![problem]));
    }
    Ok(read)
}

/// Warns about fixed host ports, which only one container of a host can have.
pub(crate) fn warnings(properties: &Opaque, allocation: &Allocation) -> Result<Vec<Problem>, Error> {
    let members = match allocation {
        Allocation::Size(size) => *size as usize,
        Allocation::LogicalIds(ids) => ids.len(),
    };
    let bindings = valid(properties)?.host_config.port_bindings.unwrap_or_default();
    let mut warnings = Vec::new();
    for (port, bindings) in bindings {
        let published = bindings.into_iter().flatten().filter_map(|it| it.host_port);
        warnings.extend(
            published.filter(|it| count(it).is_some_and(|ports| ports < members)).map(|published| Problem {
                place: None,
                path: format!("HostConfig.PortBindings.{port}"),
                what: format!("{members} members cannot all publish port {published} on one host"),
                remedy: "give HostPort a range with more ports than members, or \"\" for any free port"
                    .to_owned(),
            }),
        );
    }
    warnings.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(warnings)
}

/// How many ports a `HostPort` offers; none if the engine chooses freely.
fn count(host_port: &str) -> Option<usize> {
    let (first, last) = host_port.split_once('-').unwrap_or((host_port, host_port));
    let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
    (first > 0).then(|| (first..=last).count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fixed_host_port_is_a_mistake_only_with_several_members() {
        for (port, size, expected) in [
            ("8080", 2, 1),
            ("8080", 1, 0),
            ("8080-8089", 2, 0),
            ("8080-8081", 3, 1),
            ("", 2, 0),
            ("0", 2, 0),
        ] {
            let json = format!(
                r#"{{"Config":{{"Image":"x"}},"HostConfig":{{"PortBindings":{{"80/tcp":[{{"HostPort":"{port}"}}]}}}}}}"#
            );
            let found = warnings(&Opaque::from_json(json), &Allocation::Size(size)).expect("they are valid");
            assert_eq!(found.len(), expected, "{port} {size}");
        }
    }
}

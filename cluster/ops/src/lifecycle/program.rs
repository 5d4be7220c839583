//! Finds the `infrakit` program for a cluster's machines, and checks that it can start there.

use std::fs::File;
use std::path::{Path, PathBuf};

use api::Client;
use blueprint::{NodePool, group_name};
use futures_util::{StreamExt, stream};
use model::Description;
use model::versions::{System, VERSIONS, numbers};
use object::read::elf::{FileHeader, SectionTable};
use object::{Endianness, ReadCache, ReadRef, elf};
use spi::boot::{Architecture, BootService};

use crate::access::home::cannot_use;
use crate::access::ssh::MAX_CONCURRENT_LOGINS;
use crate::failure::Failure;
use crate::spec::file::ClusterFile;
use crate::{console, exit};

type Header = elf::FileHeader64<Endianness>;

fn remedy(architecture: &str) -> String {
    format!(
        "in InfraKit's source, run `./deploy/release install {architecture}`, whose program starts on every supported image; nothing was changed"
    )
}

pub(crate) fn find(architecture: Architecture) -> Result<PathBuf, Failure> {
    let name = architecture.as_str();
    manager::find_program(architecture).map_err(|_| {
        Failure::new(format!("the cluster has {name} machines, and this machine has no `infrakit` for {name}"))
            .cause(format!("infrakit-{name} is not in INFRAKIT_PROGRAMS_DIR or, without that variable, in /usr/lib/infrakit/programs"))
            .remedy(remedy(name))
    })
}

/// Machines that will run the program.
#[derive(PartialEq)]
pub(crate) struct Target {
    architecture: Architecture,
    /// `None` for an image that InfraKit does not know. A library without a version is not checked.
    system: Option<System>,
}

/// The system whose name is part of an image's, as in `ubuntu-24-04-x64` or `debian:13`.
fn system_in(text: &str) -> Option<System> {
    let plain =
        |name: &str| name.to_ascii_lowercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "");
    VERSIONS.systems.iter().find(|it| plain(text).contains(&plain(&it.name))).cloned()
}

impl Target {
    /// A pool without an architecture gets this machine's program.
    pub(crate) fn of_pool(
        file: &ClusterFile,
        pool: &NodePool,
        architecture: Option<Architecture>,
    ) -> Option<Self> {
        let has = file.blueprint.features();
        let architecture =
            architecture.or(Architecture::named(std::env::consts::ARCH).filter(|_| !has.hosts))?;
        let overrides = [&pool.properties, &file.cluster.provider.properties].map(ToString::to_string);
        let image = pool.image.as_deref().or(has.image);
        let system = match has.hosts {
            true => Some(System { name: String::new(), glibc: String::new(), glibcxx: String::new() }),
            false => overrides.iter().map(String::as_str).chain(image).find_map(system_in),
        };
        Some(Self { architecture, system })
    }

    /// The declared hosts that answer. The provider's plugin reports the others, but it does not read the user's SSH configuration,
    /// so this fails if that keeps the command from logging in to any host.
    pub(crate) async fn of_hosts(file: &ClusterFile) -> Result<Vec<Self>, Failure> {
        let logins = file.logins();
        let ask = async |(machine, _): (Description, String)| {
            let name = machine.id.as_str().trim_end_matches('@').to_owned();
            let script =
                r#"uname -m; getconf GNU_LIBC_VERSION; . /etc/os-release; echo "$ID-${VERSION_ID:-}""#;
            Some((name, logins.remote(&machine, None).ok()?.run(script).await))
        };
        let answers = stream::iter(file.declared_hosts("")).map(ask).buffered(MAX_CONCURRENT_LOGINS);
        let mut answers: Vec<_> = answers.filter_map(std::future::ready).collect().await;
        if answers
            .iter()
            .all(|(_, answer)| answer.as_ref().is_err_and(|failure| failure.exit == exit::UNREACHABLE))
            && let Some((_, Err(failure))) = answers.pop()
        {
            return Err(failure);
        }
        let read = |(name, output): (String, Result<String, Failure>)| {
            let output = output.ok()?;
            let [architecture, glibc, release] = Vec::from_iter(output.lines()).last_chunk().copied()?;
            let system = System {
                name: format!("the host `{name}`"),
                glibc: glibc.strip_prefix("glibc ")?.to_owned(),
                glibcxx: system_in(release).map(|it| it.glibcxx).unwrap_or_default(),
            };
            Some(Self { architecture: Architecture::named(architecture)?, system: Some(system) })
        };
        Ok(answers.into_iter().filter_map(read).collect())
    }
}

/// The machine code of an ELF file, and the symbol versions without which it does not start.
fn read_elf<'a>(data: impl ReadRef<'a>) -> object::Result<(elf::Machine, Vec<String>)> {
    let header = Header::parse(data)?;
    let endian = header.endian()?;
    let sections: SectionTable<'_, Header, _> = header.sections(endian, data)?;
    let mut needed = Vec::new();
    if let Some((libraries, link)) = sections.gnu_verneed(endian, data)? {
        let strings = sections.strings(endian, data, link)?;
        for library in libraries {
            for version in library?.1 {
                let version = version?;
                if !version.vna_flags.get(endian).contains(elf::VER_FLG_WEAK) {
                    needed.push(String::from_utf8_lossy(version.name(endian, strings)?).into_owned());
                }
            }
        }
    }
    Ok((header.e_machine(endian), needed))
}

/// What the system lacks of these symbol versions.
fn lacking(needed: &[String], system: &System) -> Option<String> {
    let libraries = [("GLIBC_", "glibc", &system.glibc), ("GLIBCXX_", "GLIBCXX", &system.glibcxx)];
    libraries.into_iter().filter(|(.., present)| !present.is_empty()).find_map(
        |(prefix, library, present)| {
            let newest =
                needed.iter().filter_map(|it| it.strip_prefix(prefix)).max_by_key(|it| numbers(it))?;
            (numbers(newest) > numbers(present))
                .then(|| format!("needs {library} {newest}, and {} has {present}", system.name))
        },
    )
}

fn check_file(path: &Path, target: &Target) -> Result<(), Failure> {
    let name = target.architecture.as_str();
    let unusable = |why: String| {
        let shown = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        Failure::new("the `infrakit` program cannot start on the cluster's machines")
            .cause(format!("{} {why}", shown.display()))
            .remedy(remedy(name))
    };
    let data = ReadCache::new(File::open(path).map_err(cannot_use(path))?);
    // A script may start anything.
    if (&data).read_bytes_at(0, 2) == Ok(b"#!") {
        return Ok(());
    }
    let (machine, needed) =
        read_elf(&data).map_err(|it| unusable(format!("is not a program for 64-bit Linux: {it}")))?;
    if machine != if name == "amd64" { elf::EM_X86_64 } else { elf::EM_AARCH64 } {
        return Err(unusable(format!("is not built for {name}")));
    }
    match (&target.system, lacking(&needed, target.system.as_ref().unwrap_or(&VERSIONS.systems[0]))) {
        (Some(_), Some(why)) => return Err(unusable(why)),
        (None, Some(why)) => console::warn(&format!(
            "the `infrakit` program {why}; make sure that the machines' image is newer"
        )),
        (_, None) => {}
    }
    Ok(())
}

pub(crate) fn check(targets: &[Target]) -> Result<(), Failure> {
    let mut distinct = targets.iter().enumerate().filter(|(at, it)| !targets[..*at].contains(it));
    distinct.try_for_each(|(_, it)| check_file(&find(it.architecture)?, it))
}

/// Checks the programs that an upgrade gives to the managers, from which every later machine downloads its own.
pub(crate) async fn check_upgrade(
    file: &ClusterFile,
    applied: &ClusterFile,
    client: &Client,
) -> Result<(), Failure> {
    let mut targets = Target::of_hosts(file).await?;
    for pool in applied.cluster.pools() {
        let request =
            api::proto::GroupRequest { group: group_name(&applied.name, &pool.name), ..Default::default() };
        let spec = client.call(async |it| it.groups().inspect(request.clone()).await).await?;
        let service = BootService::of(&api::spec_from(Some(spec))?.template.flavor.properties)?;
        targets.extend(Target::of_pool(applied, pool, service.and_then(|it| it.architecture)));
    }
    // The managers keep their program for an architecture that this machine has none for.
    targets.retain(|it| find(it.architecture).is_ok());
    check(&targets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_is_recognized_in_each_providers_spelling() {
        for (image, expected) in [
            ("debian-12", Some("debian-12")),
            ("debian:13", Some("debian-13")),
            (r#"{"image":"ubuntu-22-04-x64"}"#, Some("ubuntu-22.04")),
            ("ubuntu-2404-lts", Some("ubuntu-24.04")),
            ("ami-0123", None),
        ] {
            assert_eq!(system_in(image).map(|it| it.name).as_deref(), expected);
        }
    }

    #[test]
    fn a_real_program_is_refused_for_an_older_library_or_another_processor() {
        let program = std::env::current_exe().unwrap();
        let own = Architecture::named(std::env::consts::ARCH).unwrap();
        let other = *Architecture::ALL.iter().find(|it| **it != own).unwrap();
        let check = |path: &Path, architecture, glibc: &str| {
            let system = Some(System { name: "old".into(), glibc: glibc.into(), glibcxx: String::new() });
            check_file(path, &Target { architecture, system }).map_err(|it| it.cause)
        };
        assert_eq!(check(&program, own, "2.99"), Ok(()));
        assert!(check(&program, own, "2.9").unwrap_err().ends_with("and old has 2.9"));
        assert!(check(&program, other, "2.99").unwrap_err().contains("is not built for"));
        let text = Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml");
        assert!(check(&text, own, "2.99").unwrap_err().contains("is not a program"));
    }
}

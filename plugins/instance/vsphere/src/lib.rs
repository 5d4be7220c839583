//! Virtual machines of VMware vCenter, in one folder.
//!
//! A name is unique in a folder, and follows from the token, so the plugin has class B. The name is also the instance ID.

mod disks;
mod extra_config;
mod machines;
mod properties;
mod soap;
mod spec;
mod xml;

use cloud::auth::Session;
use cloud::settings::{Aliases, option};
use cloud::{Api, Profile, Settings};
use spi::{Kind, KindOption, NotMade, Plugin, Setup};
use types::plugin::PluginClass;

const OPTIONS: &[KindOption] = cloud::options![
    option("endpoint", Some("GOVC_URL"), "host name or URL of vCenter, such as https://vcenter.example/sdk"),
    option("username", Some("GOVC_USERNAME"), "user name [default: the one in the URL]"),
    option("password", Some("GOVC_PASSWORD"), "password [default: the one in the URL]"),
    option("datacenter", Some("GOVC_DATACENTER"), "name of the datacenter"),
    option(
        "folder",
        None,
        "VM folder in the datacenter for the machines; it is created if it is missing [default: infrakit]"
    ),
];

/// Further environment variables of the options, in order of precedence.
pub const ALIASES: Aliases = &[
    ("endpoint", &["INFRAKIT_VSPHERE_VCURL"]),
    ("datacenter", &["INFRAKIT_VSPHERE_VCDATACENTER"]),
    ("ca-file", &["GOVC_TLS_CA_CERTS"]),
    ("insecure", &["GOVC_INSECURE"]),
];

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "vsphere",
    summary: "creates virtual machines in VMware vCenter",
    options: OPTIONS,
    schema: cloud::schema::<properties::MachineProperties>("1.0.0")
        .with_check(|it, _| properties::warnings(it)),
    make: |setup| Box::pin(async move { make(&setup) }),
};

/// vCenter has no documented rate limit.
const PROFILE: Profile = Profile { can_hide_tags: true, ..Profile::new(PluginClass::B, 5, 5.0, 6) };

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let settings = Settings::new(setup, OPTIONS).with_aliases(ALIASES).with_user_of_endpoint();
    let url = settings.required_endpoint()?.map(|it| format!("{}/sdk", it.trim_end_matches("/sdk")));
    let login = Session::new(soap::Password { url: url.clone(), settings: settings.clone() });
    let api = Api::new(settings.client()?, url, login, &soap::DIALECT, settings.rate(&PROFILE)?);
    cloud::plugin(setup, &PROFILE, machines::Machines::new(soap::Vcenter(api), settings))
}

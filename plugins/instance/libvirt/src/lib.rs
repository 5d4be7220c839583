//! The instance plugin for libvirt.

#![cfg_attr(not(feature = "library"), allow(dead_code, reason = "only the schema is used"))]

mod converted;
#[cfg(feature = "library")]
mod machines;
mod properties;

use spi::{Kind, KindOption, Schema};

use properties::Written;

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "libvirt",
    summary: "runs instances as virtual machines, using libvirt",
    options: &[
        KindOption {
            key: "uris",
            summary: "libvirt connection URI, or several hosts as NAME=URI,NAME=URI; each named host is \
                  served as the plugin libvirt/NAME [default: default=qemu:///session]",
            variable: Some("INFRAKIT_LIBVIRT_URIS"),
        },
        images::IMAGE_DIR,
        images::IMAGE_RETENTION,
        images::IMAGE_SOURCES,
    ],
    schema: Schema::of::<Written>("1.1.0"),
    #[cfg(feature = "library")]
    make: |setup| Box::pin(async move { machines::make(&setup) }),
    #[cfg(not(feature = "library"))]
    make: |_| {
        Box::pin(async {
            Err(spi::NotMade::Options(
                "this binary was built without libvirt support (the Cargo feature `library`)".into(),
            ))
        })
    },
};

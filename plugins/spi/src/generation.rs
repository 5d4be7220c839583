//! The generations of the plugin protocol: what Docker's InfraKit spoke from 2016 on, and plugins of it still speak.

use std::fmt;

/// A generation of the protocol. A client finds out by itself which one a plugin speaks; instances
/// and flavors are the same to its caller in all of them.
///
/// What a generation has no word for is never guessed. A call for it fails as one that has done nothing, and what a
/// listing lacks is unknown:
///
/// | generation | there is no |
/// |---|---|
/// | `V0_5` | fence: a plugin is in class C until an operator says otherwise, as every foreign one |
/// | `V0_3` | list of the types of a plugin: any is taken, and one that it lacks is refused when it is called. Before April 2017: properties in listings |
/// | `V0_1` and before | `Label`, so tags stay as they were at first; types, so a plugin is called by its plain name |
/// | `Rest` | `Drain`: nothing is done before a destroy |
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Generation {
    /// Until 27 October 2016: HTTP with a path for each method, and bare values.
    Rest,
    /// From 28 October 2016: JSON-RPC 1.0 on the socket itself, without HTTP.
    Socket,
    /// From 15 November 2016: JSON-RPC 1.0 over HTTP.
    JsonRpc1,
    /// From 29 November 2016: JSON-RPC 2.0 over HTTP, without a handshake.
    JsonRpc2,
    /// v0.1 and v0.2, and plugins in C: `Plugin.Implements`.
    V0_1,
    /// v0.3 to v0.4.1: `Handshake.Implements`.
    V0_3,
    /// v0.5, and until November 2017: `Handshake.Types`.
    V0_5,
    /// From 27 November 2017, and this project: `Handshake.Hello`.
    #[default]
    Hello,
}

impl Generation {
    /// Its first release, or its first day if it was never released.
    pub fn as_str(self) -> &'static str {
        match self {
            Generation::Rest => "2016-10-04",
            Generation::Socket => "2016-10-28",
            Generation::JsonRpc1 => "2016-11-15",
            Generation::JsonRpc2 => "2016-11-29",
            Generation::V0_1 => "v0.1",
            Generation::V0_3 => "v0.3",
            Generation::V0_5 => "v0.5",
            Generation::Hello => "current",
        }
    }

    /// Whether its plugins can have types, and do not say which.
    pub(crate) fn hides_types(self) -> bool {
        self == Generation::V0_3
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

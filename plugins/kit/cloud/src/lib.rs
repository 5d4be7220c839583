//! The driver of cloud and bare-metal plugins.

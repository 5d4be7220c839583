//! What a provider sells, and at which price.

use std::fmt;

/// A machine type in one location.
#[derive(Debug, Clone, PartialEq)]
pub struct Offer {
    /// Its name in the cluster's file.
    pub name: String,
    /// `amd64` or `arm64`.
    pub architecture: &'static str,
    /// The number of virtual CPUs.
    pub cores: u64,
    /// In GB.
    pub memory: f64,
    /// As the provider lists it. Only an order is reliable, so nothing is refused for this.
    pub is_in_stock: bool,
    /// Without taxes, addresses and traffic.
    pub monthly: Option<Price>,
}

/// An amount of money.
#[derive(Debug, Clone, PartialEq)]
pub struct Price {
    /// In units of the currency.
    pub amount: f64,
    /// Such as `EUR`.
    pub currency: String,
}

impl fmt::Display for Price {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.2} {}", self.amount, self.currency)
    }
}

/// The machine types that a pool asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypeChoice {
    /// The path of the field in the file.
    pub field: String,
    /// In order of preference.
    pub types: Vec<String>,
    /// The argument for [`Blueprint::offers`](crate::Blueprint::offers).
    pub location: String,
}

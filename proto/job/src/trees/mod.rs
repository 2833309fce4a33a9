//! Grows gradient-boosted trees from published sums, with the same result at every party.
//!
//! [`crate::family::trees`] has the settings, and the layouts of a forest and of a round's vector. This module does not
//! access records.

mod baseline;
mod centred;
mod centred_step;
mod choice;
mod cross_fit;
mod descent;
mod estimates;
mod greedy;
mod grow;
mod marginals;
mod shares;
#[cfg(test)]
pub(crate) mod tests;

pub use centred::CentredContrasts;
pub use estimates::Outcomes;
pub(crate) use grow::{ForestGrower, Step};
pub use shares::bin_shares;

//! Group fairness: the counts that agencies contribute, the verdict of the fairness gate (the limit on gaps between
//! groups), and attribution of a gap to agencies.
//!
//! After the last evaluation, one round counts held-out records by group, label and prediction. If the model does not
//! pass the gate, two more rounds can estimate how the gap would change without each agency's records. All three rounds
//! use the parameters of the model that would be released. Every party computes the verdict, the influence direction
//! (`H^-1 g`, see `direction`) and each agency's estimated effect on the gap from the certified sums in its own state.
//! This module accesses neither records nor trainers.

mod cells;
mod clipping;
mod constants;
mod direction;
mod explanation;
mod gate;
mod group_metrics;
mod inputs;
mod pair;
mod rates;
mod scores;
mod solve;

pub(crate) use crate::spec::fairness::ATTRIBUTION_NOISE_FACTOR;
pub use crate::spec::fairness::{FairnessSpec, GateSpec, Metric, RepairSpec};
pub use cells::Cells;
pub(crate) use clipping::accounts_for_clipping;
pub(crate) use constants::PRIMARY_WEIGHT;
pub use direction::Direction;
pub use gate::{Gate, GateLine, GateResult};
pub use group_metrics::{GroupFigure, GroupFigures, OTHER};
pub(crate) use inputs::AttributionInputs;
pub use pair::Verdict;
pub(crate) use scores::mean_score;
pub use scores::{AgencyPart, Attribution, Scores};

#[cfg(test)]
pub(crate) mod tests;

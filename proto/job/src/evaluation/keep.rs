//! The `evaluation.keep` setting, which selects the model that a job releases.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The model that a job releases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Keep {
    /// The model after the last training round.
    #[default]
    Last,
    /// The model with the best evaluation; the earliest in case of a tie.
    Best,
}

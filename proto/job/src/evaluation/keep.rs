//! `evaluation.keep` of a job.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Which state is released.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Keep {
    /// The one after the last training round.
    #[default]
    Last,
    /// The one whose evaluation was best; of equal ones the first.
    Best,
}

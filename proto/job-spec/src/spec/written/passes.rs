//! The setting `passes` of a job file. The rules that turn it into a schedule are in `recipe/` and `derived_defaults/`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How often a job reads each training record, on average.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "a number of passes, or \"auto\"")]
pub enum Passes {
    /// This many times.
    Count(f64),
    /// As often as suits the records and the epsilon.
    Derived(Auto),
}

/// The word `auto`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Auto {
    /// The recipe decides.
    Auto,
}

//! The precision at which a machine computes a model. It is not part of a job, but estimates of memory depend on it.

use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Precision of the matrix products in linear layers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Precision {
    /// 32-bit floating point (f32).
    #[default]
    Full,
    /// The libtorch trainer computes matrix products in bfloat16 if the hardware supports that type, and everything
    /// else in f32. The transformers trainer always uses bfloat16 for the base model, and f32 for adapters.
    Mixed,
    /// As `mixed`, and the transformers trainer stores the base model's linear layers in 4 bits (NF4; Dettmers et al.
    /// 2023).
    #[serde(rename = "4bit")]
    FourBit,
}

impl Precision {
    /// The values accepted in settings and options.
    pub const NAMES: [&str; 3] = ["full", "mixed", "4bit"];
}

impl FromStr for Precision {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "full" => Ok(Self::Full),
            "mixed" => Ok(Self::Mixed),
            "4bit" => Ok(Self::FourBit),
            _ => Err(format!("{name:?} is not a precision: use full, mixed or 4bit")),
        }
    }
}

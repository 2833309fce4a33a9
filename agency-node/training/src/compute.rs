//! The compute resources that training may use: threads, device, precision and microbatch size.
//!
//! These are settings of the training process, not of the job, and reveal nothing about records. They change a result
//! in its last digits, or by up to a few percent with bfloat16 matrix products. This module is independent of the
//! tensor library.

use std::num::NonZeroUsize;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
pub use tributary_job::family::precision::Precision;

/// Compute settings of a training process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compute {
    /// Number of threads per trainer call.
    pub threads: NonZeroUsize,
    /// The device that runs neural networks.
    pub device: Device,
    /// Precision of matrix products.
    pub precision: Precision,
    /// Rows processed at a time, overriding the job's `microbatch`. A larger value uses more memory to gain speed.
    pub microbatch: Option<NonZeroUsize>,
    /// Limit in bytes on the combined size of the per-thread gradient sums, not counting the first thread's. Fewer
    /// threads are used if the sums would exceed the limit.
    pub sums: u64,
    /// Whether the transformers trainer recomputes each block in the backward pass (gradient checkpointing). With
    /// `None`, it does so only if the activations would be large.
    #[serde(default)]
    pub checkpointing: Option<bool>,
}

/// The device that runs neural networks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Device {
    /// A GPU if PyTorch finds one, otherwise the CPU.
    #[default]
    Auto,
    /// The CPU.
    Cpu,
    /// A GPU, which PyTorch calls `cuda` even if it is from AMD. Training fails if there is none.
    Cuda,
}

impl Default for Compute {
    /// One thread on the CPU.
    fn default() -> Self {
        Self {
            threads: NonZeroUsize::MIN,
            device: Device::Cpu,
            precision: Precision::Full,
            microbatch: None,
            sums: u64::MAX,
            checkpointing: None,
        }
    }
}

impl Compute {
    /// Returns the number of threads that fit the memory limit `sums` if each thread's gradient sum needs `bytes`.
    pub fn threads_within_memory(&self, bytes: u64) -> NonZeroUsize {
        let extra_threads = usize::try_from(self.sums / bytes.max(1)).unwrap_or(usize::MAX);
        self.threads.min(NonZeroUsize::MIN.saturating_add(extra_threads))
    }
}

impl Device {
    /// The values accepted in settings and options.
    pub const NAMES: [&str; 3] = ["auto", "cpu", "cuda"];
}

impl FromStr for Device {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "auto" => Ok(Self::Auto),
            "cpu" => Ok(Self::Cpu),
            "cuda" => Ok(Self::Cuda),
            _ => Err(format!("{name:?} is not a device: use auto, cpu or cuda")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parsed_names_match_the_serialised_names() {
        for name in Device::NAMES {
            let device: Device = name.parse().unwrap();
            assert_eq!(serde_json::to_value(device).unwrap(), name);
        }
        for name in Precision::NAMES {
            let precision: Precision = name.parse().unwrap();
            assert_eq!(serde_json::to_value(precision).unwrap(), name);
        }
        assert!("gpu".parse::<Device>().is_err() && "half".parse::<Precision>().is_err());
    }
}

//! What training may take of a machine: threads, device, precision, rows at a time.
//!
//! A choice of the process that trains and no part of a job: it says nothing about records, and moves a result
//! by its last digits, or by up to some percent where products are made in bfloat16. Knows no tensor library.

use std::num::NonZeroUsize;
use std::path::Path;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a process may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compute {
    /// Threads of each call of a trainer.
    pub threads: NonZeroUsize,
    /// Where networks are computed.
    pub device: Device,
    /// What products are made in.
    pub precision: Precision,
    /// Rows computed at a time, in place of the job's `microbatch`: a matter of memory and speed.
    pub microbatch: Option<NonZeroUsize>,
    /// Bytes that the sums of all threads but the first may take; fewer threads train where it is too little.
    pub sums: u64,
    /// Whether the transformers trainer recomputes each block in the backward pass; `None` decides by the model's size.
    #[serde(default)]
    pub checkpointing: Option<bool>,
}

/// Where networks are computed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Device {
    /// On a CUDA device if libtorch finds one, otherwise on the CPU.
    #[default]
    Auto,
    /// On the CPU.
    Cpu,
    /// On the first CUDA device that the process sees (`CUDA_VISIBLE_DEVICES`), or not at all.
    Cuda,
}

/// What the products of linear maps are made in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Precision {
    /// In f32.
    #[default]
    Full,
    /// In bfloat16 where the hardware has it, and everything else in f32.
    Mixed,
    /// As `mixed`, and the transformers trainer stores the linear maps of a base in 4 bits (NF4; Dettmers et al. 2023).
    #[serde(rename = "4bit")]
    FourBit,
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
    /// Threads where each takes so many bytes.
    pub fn threads_with(&self, bytes: u64) -> NonZeroUsize {
        let further = usize::try_from(self.sums / bytes.max(1)).unwrap_or(usize::MAX);
        self.threads.min(NonZeroUsize::MIN.saturating_add(further))
    }
}

/// Whether a model is to be computed on a CUDA device.
pub fn has_cuda(device: Device) -> bool {
    match device {
        Device::Cpu => false,
        Device::Cuda => true,
        Device::Auto => Path::new("/dev/nvidiactl").exists(),
    }
}

impl Device {
    /// What can be written for it.
    pub const NAMES: [&str; 3] = ["auto", "cpu", "cuda"];
}

impl Precision {
    /// What can be written for it.
    pub const NAMES: [&str; 3] = ["full", "mixed", "4bit"];
}

impl FromStr for Device {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "auto" => Ok(Self::Auto),
            "cpu" => Ok(Self::Cpu),
            "cuda" => Ok(Self::Cuda),
            _ => Err(format!("{name:?} is not a device: auto, cpu or cuda")),
        }
    }
}

impl FromStr for Precision {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "full" => Ok(Self::Full),
            "mixed" => Ok(Self::Mixed),
            "4bit" => Ok(Self::FourBit),
            _ => Err(format!("{name:?} is not a precision: full, mixed or 4bit")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_configuration_files() {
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

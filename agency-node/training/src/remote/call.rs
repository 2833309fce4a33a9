//! What a trainer program is asked, and what it answers.
//!
//! A call carries everything that its answer depends on, so any process can answer it, again if need be.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use tributary_job::json;
use tributary_job::spec::ModelSpec;

use super::adapters::AdapterRequest;
use super::confinement::Confinement;
use crate::cache::CacheStatus;
use crate::compute::Compute;
use crate::trainer::TrainerError;

/// Changes whenever one end would misread what the other sends: both ends are installed together, and a program of another
/// version is refused.
pub(super) const VERSION: u32 = 4;

/// The first frame that a program gets.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Start {
    pub(super) version: u32,
    /// What it may use of this machine.
    pub(super) compute: Compute,
    /// The folder of base models; the only files that it will ever read.
    pub(super) assets: Option<PathBuf>,
    /// What the transformers trainer gives up.
    #[serde(default)]
    pub(super) confinement: Confinement,
    /// Which of the visible GPUs the transformers trainer uses.
    #[serde(default)]
    pub(super) gpu: usize,
}

/// The answer to [`Start`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Started {
    /// It is ready.
    Ready {
        /// What it computes on, in words.
        device: String,
        /// What it has given up, in words.
        sandbox: String,
        /// The GPUs that the transformers trainer can use.
        #[serde(default)]
        gpus: usize,
    },
    /// It cannot work, and why.
    Failed(String),
}

/// A network: what a trainer is made from.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Network {
    /// Family and size.
    #[serde(serialize_with = "json::write_model", deserialize_with = "json::read_model")]
    pub model: ModelSpec,
    /// Inputs of a row.
    pub inputs: usize,
    /// Logits.
    pub outputs: usize,
    /// The same model as the transformers trainer reads it; absent for the libtorch trainer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adapters: Option<Box<AdapterRequest>>,
}

/// The most memory that a trainer program has used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Resident bytes of the process.
    pub host_bytes: u64,
    /// Bytes reserved on its GPU, if it uses one and can tell.
    pub gpu_bytes: Option<u64>,
}

/// One call; its numbers follow in the order of the fields.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Call {
    pub(super) network: Network,
    pub(super) method: Method,
    /// Whether windows may be computed together; a program that does not know this computes each by itself.
    #[serde(default)]
    pub(super) batched: bool,
    /// Whether the call may add records to the trainer's cache. Each call says so, since jobs can share a trainer.
    pub(super) writes_cache: bool,
    /// Threads of this call in place of [`Compute::threads`].
    pub(super) threads: Option<NonZeroUsize>,
    /// Number of parameters, f32.
    pub(super) parameters: usize,
    /// Number of feature values, f32.
    pub(super) values: usize,
    /// Values of a row.
    pub(super) width: usize,
    /// Number of labels, f32.
    pub(super) labels: usize,
    /// Number of units' lengths, u32; `None` if each record is a unit.
    pub(super) units: Option<usize>,
}

/// The methods of [`Trainer`](crate::Trainer).
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) enum Method {
    /// Only makes the network.
    Open,
    Clipped {
        clip_norm: f64,
    },
    Sum,
    /// Steps of plain gradient descent, a batch for each of the units.
    Descend {
        learning_rate: f32,
    },
    Predict,
    WindowLosses,
    EventLosses,
    NextLogits,
    CacheStatus,
    /// Only the transformers trainer is asked this.
    Usage,
}

/// What a call gives; its numbers follow.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum Answer {
    Opened {
        dimension: usize,
        outputs: usize,
        window_tokens: usize,
    },
    /// So many f64.
    Sum {
        length: usize,
        non_finite: usize,
        within: usize,
    },
    /// So many f32.
    Numbers {
        length: usize,
    },
    /// So many times three f64: nats, tokens, right ones.
    Losses {
        length: usize,
    },
    Cache(Option<CacheStatus>),
    Usage(Usage),
    /// The call goes on, and another answer follows. The caller's time limit starts again.
    Progress,
    Refused(Refusal),
}

/// A [`TrainerError`] that the caller cannot find by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Refusal {
    NonFinite,
    PlaceDependent,
    Other(String),
}

impl From<TrainerError> for Refusal {
    fn from(error: TrainerError) -> Self {
        match error {
            TrainerError::NonFinite => Self::NonFinite,
            TrainerError::PlaceDependent { .. } => Self::PlaceDependent,
            TrainerError::Backend { message, .. } => Self::Other(message),
            other => Self::Other(other.to_string()),
        }
    }
}

impl Refusal {
    pub(super) fn into_error(self, trainer: &'static str) -> TrainerError {
        match self {
            Self::NonFinite => TrainerError::NonFinite,
            Self::PlaceDependent => TrainerError::PlaceDependent { trainer },
            Self::Other(message) => TrainerError::Backend { trainer, message },
        }
    }
}

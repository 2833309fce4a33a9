//! The requests and responses of the trainer protocol.
//!
//! Each call is self-contained, so any trainer process can answer it, and it can be retried.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use tributary_job::spec::ModelSpec;
use tributary_job::{Centre, json};

use super::adapters::AdapterRequest;
use super::confinement::Confinement;
use crate::cache::CacheStatus;
use crate::compute::Compute;
use crate::decoding::Decoding;
use crate::trainer::{PassShape, TrainerError};

/// The version of the trainer protocol, which changes with every incompatible change. The caller and the trainer
/// program are installed together, and a version mismatch is an error.
pub(super) const VERSION: u32 = 7;

/// The first frame that a trainer process receives.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Start {
    pub(super) version: u32,
    /// The compute resources that the trainer process may use.
    pub(super) compute: Compute,
    /// The folder of base models, which holds the only data files that the trainer reads.
    pub(super) assets: Option<PathBuf>,
    /// The sandbox restrictions.
    #[serde(default)]
    pub(super) confinement: Confinement,
    /// The index, among the visible GPUs, of the GPU that the transformers trainer uses.
    #[serde(default)]
    pub(super) gpu: usize,
}

/// The answer to [`Start`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum StartReply {
    /// The program is ready.
    Ready {
        /// A description of the compute device.
        device: String,
        /// A description of the sandbox restrictions in effect.
        sandbox: String,
        /// Number of GPUs that the transformers trainer can use.
        #[serde(default)]
        gpus: usize,
    },
    /// The program failed to start, for the given reason.
    Failed(String),
}

/// The description from which a trainer is built.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Network {
    /// The model's family and dimensions.
    #[serde(serialize_with = "json::write_model", deserialize_with = "json::read_model")]
    pub model: ModelSpec,
    /// Number of input values per row.
    pub inputs: usize,
    /// Number of outputs.
    pub outputs: usize,
    /// The model's description in the format that the transformers trainer reads; absent for the libtorch trainer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adapters: Option<Box<AdapterRequest>>,
}

/// The peak memory use of a trainer program.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Resident bytes of the process.
    pub host_bytes: u64,
    /// Bytes reserved on the GPU, if the program uses one and can measure its memory.
    pub gpu_bytes: Option<u64>,
}

/// The header of a call. The call's arrays follow the header in the order `parameters`, `values`, `labels`, `units`,
/// `draws`; the fields of those names hold the arrays' lengths.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Call {
    pub(super) network: Network,
    pub(super) method: Method,
    /// Whether several token sequences, or rows of a custom network, may share a forward pass. A trainer that ignores this field runs one forward
    /// pass per sequence.
    #[serde(default)]
    pub(super) batched: bool,
    /// Whether the call may add records to the trainer's cache. This is set per call, because jobs can share a trainer.
    pub(super) writes_cache: bool,
    /// The [centre](crate::Batch::centre) of a batch.
    pub(super) centre: Option<Centre>,
    /// The settings of [`Method::Generate`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) decoding: Option<Decoding>,
    /// Overrides [`Compute::threads`] for this call.
    pub(super) threads: Option<NonZeroUsize>,
    /// Length of the f32 array of parameters.
    pub(super) parameters: usize,
    /// Length of the f32 array of feature values.
    pub(super) values: usize,
    /// Number of values per row.
    pub(super) width: usize,
    /// Length of the f32 array of labels.
    pub(super) labels: usize,
    /// Length of the u32 array that holds each privacy unit's record count; `None` if each record is a unit.
    pub(super) units: Option<usize>,
    /// Length of the u32 array of [draws](crate::positions), one per row. With 0, the trainer may pack the rows in order.
    #[serde(default)]
    pub(super) draws: usize,
    /// The [padding](crate::Batch::padding) of a batch.
    #[serde(default)]
    pub(super) padding: usize,
}

/// The methods of [`Trainer`](crate::Trainer). `Clipped` is `clipped_gradient_sum`, and `Sum` is `gradient_sum`.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) enum Method {
    /// Builds the network and computes nothing.
    Open,
    Clipped {
        clip_norm: f64,
    },
    Sum,
    /// Plain gradient descent. The call's `units` array holds the batch sizes instead of the privacy units' record
    /// counts.
    Descend {
        learning_rate: f32,
    },
    Predict,
    /// The call has no parameters.
    TokenStates,
    WindowLosses,
    EventLosses,
    NetworkOutputs,
    /// The call's `labels` array holds the constant predictions.
    NetworkScores,
    NextLogits,
    /// Continues one row. The response holds the new tokens as numbers.
    Generate,
    CacheStatus,
    /// Reports peak memory use. Only the transformers trainer supports it.
    Usage,
}

/// The header of a response. The response's values, if any, follow it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum Answer {
    Opened {
        /// Number of model parameters.
        dimension: usize,
        outputs: usize,
        window_tokens: usize,
        /// Whether the model runs on the built-in trainer's kernels, which take neither draws nor padding.
        #[serde(default)]
        ignores_positions: bool,
        /// See [`Trainer::largest_passes`](crate::Trainer::largest_passes).
        #[serde(default)]
        passes: Vec<PassShape>,
    },
    /// Followed by `length` f64 values. `non_finite` counts the privacy units that were left out of the sum because
    /// their gradient was not finite.
    Sum {
        length: usize,
        non_finite: usize,
        /// Number of privacy units whose gradient was finite and within the clip norm.
        within: usize,
        /// Number of those whose gradient was zero.
        #[serde(default)]
        zero: usize,
    },
    /// Followed by `length` f32 values.
    Numbers {
        length: usize,
    },
    /// Followed by `length` triples of f64: the loss in nats, the number of tokens and the number of correctly
    /// predicted tokens.
    Losses {
        length: usize,
    },
    Cache(Option<CacheStatus>),
    Usage(Usage),
    /// The call is still running, and another response follows. This resets the caller's timeout.
    Progress,
    Refused(Refusal),
}

/// A [`TrainerError`] that the caller cannot detect before the call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Refusal {
    NonFinite,
    Other(String),
}

impl From<TrainerError> for Refusal {
    fn from(error: TrainerError) -> Self {
        match error {
            TrainerError::NonFinite => Self::NonFinite,
            TrainerError::Backend { message, .. } => Self::Other(message),
            other => Self::Other(other.to_string()),
        }
    }
}

impl Refusal {
    pub(super) fn into_error(self, trainer: &'static str) -> TrainerError {
        match self {
            Self::NonFinite => TrainerError::NonFinite,
            Self::Other(message) => TrainerError::Backend { trainer, message },
        }
    }
}

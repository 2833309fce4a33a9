//! The model description that is sent to the transformers trainer. Its format is the same for every model family that
//! this trainer serves.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use tributary_job::family::pretrained::AdaptedLinearLayer;
use tributary_job::family::transformers::{Alphabet, Architecture, Pixels, Task};
use tributary_job::family::{ImageShape, Pooling};
use tributary_job::spec::Tokenization;

/// The configuration of a base model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum BaseConfig {
    /// The path of its `config.json`, whose hash has been checked.
    File(PathBuf),
    /// The contents of such a file, for a job that states the architecture itself.
    Settings(serde_json::Value),
}

/// A base model with LoRA adapters. The parameter vector holds A `[rank, inputs]` and B `[outputs, rank]` for each
/// layer in `maps`, followed by the classification head's weight and bias if the task has a head.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AdapterRequest {
    /// The task for which the base model is loaded.
    pub task: Task,
    /// The allowed Hugging Face model types, or `None` to allow all. The trainer refuses a base model if it, or any of
    /// its submodels, has another type.
    pub allowed_types: Option<Vec<String>>,
    /// The base model's configuration.
    pub config: BaseConfig,
    /// The base model's safetensors files, whose hashes have been checked.
    pub weights: Vec<PathBuf>,
    /// The architecture that the job declares, which the trainer compares with `config.json`; `None` if the caller has
    /// already compared them.
    pub architecture: Option<Architecture>,
    /// The linear layers that have adapters.
    pub maps: Vec<AdaptedLinearLayer>,
    /// The adapters' rank.
    pub rank: u32,
    /// LoRA's alpha: the adapters' scale times their rank.
    pub alpha: f64,
    /// The mapping from characters to the base model's tokens, if the job tokenises by character.
    pub alphabet: Option<Alphabet>,
    /// The shape of the dataset's images.
    pub image: Option<ImageShape>,
    /// The image size and normalisation that the base model expects.
    pub pixels: Option<Pixels>,
    /// The L2 norm to which the head's input is scaled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub embedding_norm: Option<f64>,
    /// How a text's embedding is computed from the base model's outputs.
    #[serde(default, skip_serializing_if = "Pooling::is_mean")]
    pub pooling: Pooling,
    /// The job's `data.text.tokenization`. If it is set, the rows already hold the special tokens that end a prompt.
    pub tokenization: Option<Tokenization>,
    /// Whether each transformer block's activations are recomputed in the backward pass to save memory.
    pub checkpointing: bool,
    /// Whether the trainer may compute several records together. A record's rounding errors then depend on the others,
    /// which the sensitivity does not allow for, so only simulations set this.
    #[serde(default)]
    pub may_batch: bool,
    /// Maximum size in bytes of the cache of the frozen base model's outputs.
    pub cache_bytes: u64,
}

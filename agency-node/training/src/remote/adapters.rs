//! The model description that is sent to the transformers trainer. It is the same for every family that this trainer
//! serves.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use tributary_job::family::ImageShape;
use tributary_job::family::pretrained::AdaptedMap;
use tributary_job::family::transformers::{Alphabet, Architecture, Pixels, Task};

/// A base with adapters. The parameter vector holds A `[rank, inputs]` and B `[outputs, rank]` of each map in order, and then
/// the weight and the bias of the head if the task has one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AdapterRequest {
    /// The task for which the base model is loaded.
    pub task: Task,
    /// The trainer refuses a base if its type, or that of a part of it, is not among these; `None` allows all.
    pub allowed_types: Option<Vec<String>>,
    /// The base's `config.json`, whose hash has been checked.
    pub config: PathBuf,
    /// The base model's safetensors files, whose hashes have been checked.
    pub weights: Vec<PathBuf>,
    /// The architecture that the job declares, which the trainer compares with `config.json`; `None` if the caller has
    /// done that.
    pub architecture: Option<Architecture>,
    /// The linear layers that have adapters.
    pub maps: Vec<AdaptedMap>,
    /// The adapters' rank.
    pub rank: u32,
    /// LoRA's alpha: the adapters' scale times their rank.
    pub alpha: f64,
    /// The base's tokens, if a job's tokens are characters.
    pub alphabet: Option<Alphabet>,
    /// The shape of the dataset's images.
    pub image: Option<ImageShape>,
    /// The image format that the base model expects.
    pub pixels: Option<Pixels>,
    /// Whether each block is recomputed in the backward pass.
    pub checkpointing: bool,
    /// The estimated bytes on the device. The trainer refuses a GPU with less free memory.
    pub device_bytes: u64,
    /// Maximum size in bytes of the cache of a frozen base's outputs.
    pub cache_bytes: u64,
}

//! What the transformers trainer is told about a model. It is the same for every family that this trainer serves.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use tributary_job::family::ImageShape;
use tributary_job::family::pretrained::AdaptedMap;
use tributary_job::family::transformers::{Alphabet, Architecture, Pixels, Task};

/// A base with adapters. The parameter vector holds A `[rank, inputs]` and B `[outputs, rank]` of each map in order, and then
/// the weight and the bias of the head if the task has one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AdapterRequest {
    /// What the base is loaded for.
    pub task: Task,
    /// The trainer refuses a base if its type, or that of a part of it, is not among these; `None` allows all.
    pub allowed_types: Option<Vec<String>>,
    /// The base's `config.json`, whose hash has been checked.
    pub config: PathBuf,
    /// Its safetensors files, whose hashes have been checked.
    pub weights: Vec<PathBuf>,
    /// What the job says about the base, which the trainer compares with `config.json`; `None` if the caller has done that.
    pub architecture: Option<Architecture>,
    /// The maps with adapters.
    pub maps: Vec<AdaptedMap>,
    /// The adapters' rank.
    pub rank: u32,
    /// Their scale, times the rank.
    pub alpha: f64,
    /// The base's tokens, if a job's tokens are characters.
    pub alphabet: Option<Alphabet>,
    /// The images in the table.
    pub image: Option<ImageShape>,
    /// The images that the base expects.
    pub pixels: Option<Pixels>,
    /// Whether each block is recomputed in the backward pass.
    pub checkpointing: bool,
    /// The estimated bytes on the device. The trainer refuses a GPU with less free memory.
    pub device_bytes: u64,
    /// Most bytes of the cache of a frozen base's outputs.
    pub cache_bytes: u64,
}

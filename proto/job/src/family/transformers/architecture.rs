//! The type, sizes and linear maps of a base, as the transformers trainer reports them when a job is pinned.
//!
//! Every node's trainer compares them with the base's own `config.json` before it loads the weights.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::family::pretrained::AdaptedMap;
use crate::family::{LoraSpec, LoraTarget, check_bounded};
use crate::serde_defaults::is_default;
use crate::spec::{MAX_VOCABULARY, SpecError, require};

/// Maximum number of linear layers in a base model. Their names must fit into one header of the trainer protocol.
const MAX_MAPS: usize = 4096;

/// Largest side of a linear map, and largest inner width of a block.
const MAX_SIDE: u32 = 1 << 20;

/// Stands for the block's number in the name of a map.
const BLOCK: &str = "{}";

const FIELD: &str = "model.resolved.architecture";

/// The task for which a base model is loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Task {
    /// A decoder learns the next token.
    Causal,
    /// An encoder reads the prompt, and a decoder learns the answer.
    Seq2seq,
    /// A linear head learns a label from the mean of the base's outputs over a text.
    TextClassification,
    /// A linear head learns a label from the mean of the base's outputs over an image.
    ImageClassification,
}

/// The type, sizes and linear maps of a base.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Architecture {
    /// `model_type` of its `config.json`, which a node's policy must list.
    pub model_type: String,
    /// The task for which the model is loaded.
    pub task: Task,
    /// Total number of parameters.
    pub parameters: u64,
    /// The parameters of the linear maps in its blocks, which a 4-bit base stores in half a byte each.
    pub linear_parameters: u64,
    /// Number of blocks; for an encoder-decoder, those of the deeper part.
    pub layers: u32,
    /// Width of a block's output.
    pub width: u32,
    /// Inner width of a feed-forward part, summed over the experts that a token uses.
    pub hidden: u32,
    /// Attention heads.
    pub heads: u32,
    /// Whether its attention keeps a score for every pair of positions, because it has no fused kernel.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dense_attention: bool,
    /// Vocabulary size; 0 for an image model.
    pub vocabulary: u32,
    /// Maximum context length in tokens; for an image model, the patches of one image.
    pub positions: u32,
    /// The linear maps that can have adapters.
    pub maps: Vec<MapGroup>,
}

/// A linear map that several blocks have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MapGroup {
    /// Its name in the base, with `{}` for the block's number.
    pub name: String,
    /// The `model.lora.targets` that select it. A map without any is selected only if all targets are named.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<LoraTarget>,
    /// Input width.
    pub inputs: u32,
    /// Output width.
    pub outputs: u32,
    /// The numbers of the blocks that have it.
    pub blocks: Vec<u32>,
}

impl Task {
    /// Whether a label is learned with a head, and not the tokens of a text.
    pub fn has_head(self) -> bool {
        matches!(self, Self::TextClassification | Self::ImageClassification)
    }
}

impl MapGroup {
    fn name_in(&self, block: u32) -> String {
        self.name.replacen(BLOCK, &block.to_string(), 1)
    }
}

/// Whether a name contains only the characters of Python module names and model types.
fn is_plain(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    (1..=160).contains(&name.len()) && name.chars().all(is_allowed)
}

impl Architecture {
    /// Returns the linear layers that the LoRA settings select.
    pub(super) fn select_maps(&self, lora: &LoraSpec) -> Vec<AdaptedMap> {
        let (blocks, wants_all) =
            (lora.blocks(self.layers), lora.targets.len() == LoraTarget::ALL.len());
        let is_wanted = |group: &&MapGroup| {
            wants_all || group.targets.iter().any(|target| lora.targets.contains(target))
        };
        let mut maps = Vec::new();
        for group in self.maps.iter().filter(is_wanted) {
            let (inputs, outputs) = (group.inputs as usize, group.outputs as usize);
            for block in group.blocks.iter().filter(|block| blocks.contains(block)) {
                maps.push(AdaptedMap { name: group.name_in(*block), inputs, outputs });
            }
        }
        maps
    }

    pub(super) fn check(&self) -> Result<(), SpecError> {
        let problem = format!("{:?} is not a model type", self.model_type);
        require(is_plain(&self.model_type), FIELD, problem)?;
        for (name, value, max) in [
            ("layers", self.layers, 1024),
            ("width", self.width, 1 << 16),
            ("hidden", self.hidden, MAX_SIDE),
            ("heads", self.heads, 1024),
            ("vocabulary", self.vocabulary.max(1), MAX_VOCABULARY),
            ("positions", self.positions, 1 << 24),
        ] {
            check_bounded(&format!("{FIELD}.{name}"), value, max)?;
        }
        let is_sized = self.parameters < 1 << 42 && self.linear_parameters <= self.parameters;
        require(is_sized, FIELD, "the numbers of parameters are impossible")?;
        let count: usize = self.maps.iter().map(|group| group.blocks.len().max(1)).sum();
        require(count <= MAX_MAPS, FIELD, format!("{count} linear maps, at most {MAX_MAPS}"))?;
        let mut names = BTreeSet::new();
        for group in &self.maps {
            check_bounded(&format!("{FIELD}.maps.inputs"), group.inputs, MAX_SIDE)?;
            check_bounded(&format!("{FIELD}.maps.outputs"), group.outputs, MAX_SIDE)?;
            for block in &group.blocks {
                let name = group.name_in(*block);
                let problem = format!("{name:?} is not the name of a map, or is listed twice");
                require(is_plain(&name) && names.insert(name), FIELD, problem)?;
            }
        }
        Ok(())
    }
}

//! The type, dimensions and linear layers of a base model, as the transformers trainer reports them when
//! `tributary model pin` records the model in a job.
//!
//! Every node's trainer compares these values with the base model's own `config.json` before it loads the weights.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::data::MAX_VOCABULARY;
use crate::family::pretrained::AdaptedLinearLayer;
use crate::family::{LoraSpec, LoraTarget, ModelSpec, check_bounded};
use crate::serde_defaults::is_default;
use crate::validation::{SpecError, require};

/// Maximum number of linear layers in a base model. Their names must fit into one header of the trainer protocol.
const MAX_LINEAR_LAYERS: usize = 4096;

/// Maximum input or output width of a linear layer, and maximum feed-forward width of a block.
const MAX_LAYER_WIDTH: u32 = 1 << 20;

/// Placeholder for the block index in a layer's name.
const BLOCK_PLACEHOLDER: &str = "{}";

const FIELD: &str = "model.resolved.architecture";

/// The task for which a base model is loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Task {
    /// A decoder learns the next token.
    Causal,
    /// An encoder reads the prompt, and a decoder learns the answer.
    Seq2seq,
    /// A linear head learns a label from the mean of the base model's outputs over a text's tokens.
    TextClassification,
    /// A linear head learns a label from the mean of the base model's outputs over an image.
    ImageClassification,
}

/// The type, dimensions and linear layers of a base model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Architecture {
    /// The `model_type` in the model's `config.json`. A node's policy must list this model type.
    pub model_type: String,
    /// The task for which the model is loaded.
    pub task: Task,
    /// Total number of parameters.
    pub parameters: u64,
    /// Number of parameters in the blocks' linear layers, which 4-bit quantisation stores in half a byte each.
    pub linear_parameters: u64,
    /// Number of transformer blocks. For an encoder-decoder, it is the larger of the encoder's and the decoder's block
    /// counts.
    pub layers: u32,
    /// Width of a block's output.
    pub width: u32,
    /// Inner width of a block's feed-forward network. In a mixture-of-experts model, it is the total width of the
    /// experts that one token uses.
    pub hidden: u32,
    /// Number of attention heads.
    pub heads: u32,
    /// Whether the model stores an attention score for every pair of positions, because it has no fused attention
    /// kernel.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dense_attention: bool,
    /// Vocabulary size; 0 for an image model.
    pub vocabulary: u32,
    /// Maximum context length in tokens; for an image model, the number of patches in one image.
    pub positions: u32,
    /// The linear layers that can have adapters.
    pub maps: Vec<MapGroup>,
}

/// A linear layer that occurs in several blocks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MapGroup {
    /// The layer's name in the base model, with `{}` for the block index.
    pub name: String,
    /// The layer's name in the weight files, if transformers renames the layer when it loads them. It identifies the
    /// layer in every version of transformers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_name: Option<String>,
    /// The layer gets an adapter if `model.lora.targets` contains any of these values. If this list is empty, the layer
    /// gets an adapter only if `model.lora.targets` lists every possible target.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<LoraTarget>,
    /// Input width.
    pub inputs: u32,
    /// Output width.
    pub outputs: u32,
    /// The indices of the blocks that contain the layer.
    pub blocks: Vec<u32>,
}

impl Task {
    /// Returns whether the task trains a classification head rather than generating text.
    pub fn has_head(self) -> bool {
        matches!(self, Self::TextClassification | Self::ImageClassification)
    }
}

impl MapGroup {
    fn name_in(&self, block: u32) -> String {
        self.name.replacen(BLOCK_PLACEHOLDER, &block.to_string(), 1)
    }
}

impl ModelSpec {
    /// Removes every [`MapGroup::stored_name`]. The trainer then finds the layers as it does for jobs of release 0.6.0.
    pub fn clear_stored_names(&mut self) {
        let Self::Transformers(model) = self else { return };
        for group in &mut model.resolved.architecture.maps {
            group.stored_name = None;
        }
    }
}

/// Whether a name contains only the characters of Python module names and model types.
fn is_valid_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    (1..=160).contains(&name.len()) && name.chars().all(is_allowed)
}

impl Architecture {
    /// Returns the linear layers that the LoRA settings select.
    pub(super) fn select_layers(&self, lora: &LoraSpec) -> Vec<AdaptedLinearLayer> {
        let (blocks, wants_all) =
            (lora.blocks(self.layers), lora.targets.len() == LoraTarget::ALL.len());
        let is_wanted = |group: &&MapGroup| {
            wants_all || group.targets.iter().any(|target| lora.targets.contains(target))
        };
        let mut selected = Vec::new();
        for group in self.maps.iter().filter(is_wanted) {
            let (inputs, outputs) = (group.inputs as usize, group.outputs as usize);
            for block in group.blocks.iter().filter(|block| blocks.contains(block)) {
                selected.push(AdaptedLinearLayer { name: group.name_in(*block), inputs, outputs });
            }
        }
        selected
    }

    pub(super) fn check(&self) -> Result<(), SpecError> {
        let problem = format!("{:?} is not a model type", self.model_type);
        require(is_valid_name(&self.model_type), FIELD, problem)?;
        for (name, value, max) in [
            ("layers", self.layers, 1024),
            ("width", self.width, 1 << 16),
            ("hidden", self.hidden, MAX_LAYER_WIDTH),
            ("heads", self.heads, 1024),
            ("vocabulary", self.vocabulary.max(1), MAX_VOCABULARY),
            ("positions", self.positions, 1 << 24),
        ] {
            check_bounded(&format!("{FIELD}.{name}"), value, max)?;
        }
        let has_valid_counts =
            self.parameters < 1 << 42 && self.linear_parameters <= self.parameters;
        require(has_valid_counts, FIELD, "the parameter counts are too large or inconsistent")?;
        let count: usize = self.maps.iter().map(|group| group.blocks.len().max(1)).sum();
        require(
            count <= MAX_LINEAR_LAYERS,
            FIELD,
            format!("the base model has {count} linear layers; the maximum is {MAX_LINEAR_LAYERS}"),
        )?;
        let mut names = BTreeSet::new();
        for group in &self.maps {
            check_bounded(&format!("{FIELD}.maps.inputs"), group.inputs, MAX_LAYER_WIDTH)?;
            check_bounded(&format!("{FIELD}.maps.outputs"), group.outputs, MAX_LAYER_WIDTH)?;
            if let Some(name) = &group.stored_name {
                let is_valid = is_valid_name(&name.replacen(BLOCK_PLACEHOLDER, "0", 1));
                require(is_valid, FIELD, format!("{name:?} is not a valid layer name"))?;
            }
            for block in &group.blocks {
                let name = group.name_in(*block);
                let problem = format!("{name:?} is not a valid layer name, or is listed twice");
                require(is_valid_name(&name) && names.insert(name), FIELD, problem)?;
            }
        }
        Ok(())
    }
}

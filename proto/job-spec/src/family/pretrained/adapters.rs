//! The adapter tensors of a pretrained decoder, which are all that such a job trains and sends. They have the names
//! that the PEFT library gives them when it wraps a model of the transformers library.

use serde::{Deserialize, Serialize};

use super::network::{DecoderKind, DecoderNetwork};
use crate::family::layout::ParameterLayout;
use crate::family::{LoraSpec, LoraTarget};

/// Prefix that PEFT adds to the base model's module names.
pub const PREFIX: &str = "base_model.model";

/// A linear layer of the base model that has an adapter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdaptedLinearLayer {
    /// The layer's name in the base model.
    pub name: String,
    /// Input width.
    pub inputs: usize,
    /// Output width.
    pub outputs: usize,
}

impl DecoderNetwork {
    /// Returns those linear layers of one transformer block that the LoRA `targets` select, without duplicates and in
    /// the order of the forward pass.
    pub fn adapted_layers(&self, block: u32, targets: &[LoraTarget]) -> Vec<AdaptedLinearLayer> {
        let [width, hidden, heads, key_value_heads, head_width] =
            [self.width, self.hidden, self.heads, self.key_value_heads, self.head_width]
                .map(|size| size as usize);
        let (queries, keys) = (heads * head_width, key_value_heads * head_width);
        // Each entry is (LoRA target, layer name, input width, output width).
        let layers = match self.kind {
            // Query, key and value are one fused layer.
            DecoderKind::Gpt2 => vec![
                (LoraTarget::Query, "attn.c_attn", width, 3 * width),
                (LoraTarget::Output, "attn.c_proj", width, width),
                (LoraTarget::Up, "mlp.c_fc", width, hidden),
                (LoraTarget::Down, "mlp.c_proj", hidden, width),
            ],
            DecoderKind::Llama => vec![
                (LoraTarget::Query, "self_attn.q_proj", width, queries),
                (LoraTarget::Key, "self_attn.k_proj", width, keys),
                (LoraTarget::Value, "self_attn.v_proj", width, keys),
                (LoraTarget::Output, "self_attn.o_proj", queries, width),
                (LoraTarget::Up, "mlp.gate_proj", width, hidden),
                (LoraTarget::Up, "mlp.up_proj", width, hidden),
                (LoraTarget::Down, "mlp.down_proj", hidden, width),
            ],
        };
        let block = self.block_name(block);
        let chosen = layers.into_iter().filter(|(target, ..)| targets.contains(target));
        let to_layer = |(_, name, inputs, outputs)| AdaptedLinearLayer {
            name: format!("{block}.{name}"),
            inputs,
            outputs,
        };
        chosen.map(to_layer).collect()
    }

    /// Returns the module name of the transformer block with this index.
    pub fn block_name(&self, number: u32) -> String {
        match self.kind {
            DecoderKind::Gpt2 => format!("transformer.h.{number}"),
            DecoderKind::Llama => format!("model.layers.{number}"),
        }
    }

    /// Checks that the architecture supports this combination of LoRA target layers.
    pub(super) fn check_targets(&self, targets: &[LoraTarget]) -> Result<(), String> {
        let fused = [LoraTarget::Query, LoraTarget::Key, LoraTarget::Value];
        let fused_target_count = fused.iter().filter(|target| targets.contains(target)).count();
        if self.kind == DecoderKind::Gpt2 && (1..3).contains(&fused_target_count) {
            Err("query, key and value are one fused layer in this base model: name all or none"
                .to_owned())
        } else {
            Ok(())
        }
    }
}

/// Counts the adapter parameters; `None` on overflow.
pub(super) fn parameters(network: &DecoderNetwork, lora: &LoraSpec) -> Option<u64> {
    let widths = network
        .adapted_layers(0, &lora.targets)
        .into_iter()
        .map(|layer| (layer.inputs + layer.outputs) as u64);
    let per_block = u64::from(lora.rank).checked_mul(widths.sum())?;
    per_block.checked_mul(lora.blocks(network.layers).len() as u64)
}

/// Returns the adapters' layout in the parameter vector. The adapters start with zero output (Hu et al. 2022, section
/// 4.1), so training starts from the unchanged base model.
pub(super) fn layout(network: &DecoderNetwork, lora: &LoraSpec) -> ParameterLayout {
    let (mut layout, rank) = (ParameterLayout::empty(), lora.rank as usize);
    for block in lora.blocks(network.layers) {
        for AdaptedLinearLayer { name, inputs, outputs } in
            network.adapted_layers(block, &lora.targets)
        {
            layout.push_adapter(&format!("{PREFIX}.{name}"), inputs, outputs, rank);
        }
    }
    layout
}

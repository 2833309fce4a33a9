//! The layout and memory use of LoRA adapters and a classification head on a frozen encoder.
//!
//! Tensors have the names that PEFT gives them when it wraps a Hugging Face `BertModel`. The base model is not part of
//! the layout; the job identifies it by hash.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Encoder;
use super::text_features::TextFeatures;
use crate::data::DataSpec;
use crate::family::layout::{Initial, ParameterLayout};
use crate::family::{Memory, check_bounded};
use crate::validation::{SpecError, require};

/// Prefix that PEFT adds to the base model's module names.
const PREFIX: &str = "base_model.model";

/// The pure Rust trainer pads matrix rows to a multiple of this many values.
const ROW_ALIGNMENT: u64 = 16;

/// Low-rank adapters (Hu et al. 2022, "LoRA"): `y = W x + (alpha / rank) B A x` with W frozen.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LoraSpec {
    /// Rank of each adapter: the inner dimension of the product of its matrices B and A.
    pub rank: u32,
    /// Scaling numerator: the adapter's output is multiplied by `alpha / rank`.
    pub alpha: f64,
    /// The linear layers of each block that get an adapter. Each may be listed only once.
    pub targets: Vec<LoraTarget>,
    /// Number of final blocks that get adapters; all by default. The output of the earlier blocks never changes, so a
    /// node caches it and each step computes only the final blocks. With 0, an encoder gets no adapters and only its
    /// head is trained; this choice tolerates the most noise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub layers: Option<u32>,
}

/// A linear layer of a transformer block.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum LoraTarget {
    /// Query projection of attention.
    Query,
    /// Key projection.
    Key,
    /// Value projection.
    Value,
    /// Output projection.
    Output,
    /// First feed-forward layer, and its gate if it has one.
    Up,
    /// Second feed-forward layer.
    Down,
}

impl LoraTarget {
    /// All targets.
    pub const ALL: [Self; 6] =
        [Self::Query, Self::Key, Self::Value, Self::Output, Self::Up, Self::Down];

    /// Returns the layer's BERT name within a block, and its input and output widths.
    pub fn linear_layer(self, width: usize, hidden: usize) -> (&'static str, usize, usize) {
        match self {
            Self::Query => ("attention.self.query", width, width),
            Self::Key => ("attention.self.key", width, width),
            Self::Value => ("attention.self.value", width, width),
            Self::Output => ("attention.output.dense", width, width),
            Self::Up => ("intermediate.dense", width, hidden),
            Self::Down => ("output.dense", hidden, width),
        }
    }
}

impl LoraSpec {
    /// The largest alpha.
    pub const MAX_ALPHA: f64 = 1e4;

    /// Returns the indices of the adapted blocks in a base model with `layers` blocks.
    pub fn blocks(&self, layers: u32) -> std::ops::Range<u32> {
        layers.saturating_sub(self.layers.unwrap_or(layers))..layers
    }

    pub(in crate::family) fn validate(&self, layers: u32) -> Result<(), SpecError> {
        check_bounded("model.lora.rank", self.rank, 1024)?;
        if let Some(last) = self.layers.filter(|last| *last > 0) {
            check_bounded("model.lora.layers", last, layers)?;
        }
        require(
            self.alpha > 0.0 && self.alpha <= Self::MAX_ALPHA,
            "model.lora.alpha",
            "must be positive and at most 10,000",
        )?;
        let distinct: std::collections::BTreeSet<_> = self.targets.iter().collect();
        if distinct.is_empty() || distinct.len() != self.targets.len() {
            return Err(SpecError::new(
                "model.lora.targets",
                "needs at least one entry, without duplicates",
            ));
        }
        Ok(())
    }
}

/// Counts the parameters of the adapters and a classification head with `logits` outputs; `None` on overflow.
pub(super) fn parameters(
    base: &Encoder,
    lora: &LoraSpec,
    table_inputs: u64,
    logits: u64,
) -> Option<u64> {
    let parameters_per_rank = lora.targets.iter().map(|target| {
        let (_, inputs, outputs) = target.linear_layer(base.width as usize, base.hidden as usize);
        (inputs + outputs) as u64
    });
    let parameters_per_rank = parameters_per_rank.fold(0u64, u64::saturating_add);
    let adapters = u64::from(lora.rank).checked_mul(parameters_per_rank)?;
    let adapters = adapters.checked_mul(lora.blocks(base.layers).len() as u64)?;
    // For pairs of texts, the head's only input is their cosine similarity.
    let head_inputs = if base.pairs {
        1
    } else {
        TextFeatures::head_inputs(base.text_features, base.width, table_inputs)
    };
    logits.checked_mul(head_inputs.checked_add(1)?)?.checked_add(adapters)
}

/// Lays out the adapters and a head with `logits` outputs. The adapters start with zero output (Hu et al. 2022, section
/// 4.1), so training starts from the unchanged base model. The head also starts at zero, unless the model compares
/// pairs of texts.
pub(super) fn layout(
    base: &Encoder,
    lora: &LoraSpec,
    table_inputs: usize,
    logits: usize,
) -> ParameterLayout {
    let mut layout = ParameterLayout::empty();
    let (width, rank) = (base.width as usize, lora.rank as usize);
    for i in lora.blocks(base.layers) {
        for target in &lora.targets {
            let (layer_name, inputs, out) = target.linear_layer(width, base.hidden as usize);
            let name =
                format!("{PREFIX}.{}", base.kind.name(&format!("encoder.layer.{i}.{layer_name}")));
            layout.push_adapter(&name, inputs, out, rank);
        }
    }
    let head = format!("{PREFIX}.classifier");
    let (head_inputs, [weight, bias]) = if base.pairs {
        // The initial logit is `10 * cosine - 4`, so two texts count as similar if their cosine similarity exceeds 0.4.
        (1, [Initial::Constant(10.0), Initial::Constant(-4.0)])
    } else {
        (
            TextFeatures::head_inputs(base.text_features, base.width, table_inputs as u64) as usize,
            [Initial::Constant(0.0); 2],
        )
    };
    layout.push(format!("{head}.weight"), vec![logits, head_inputs], head_inputs, weight);
    layout.push(format!("{head}.bias"), vec![logits], head_inputs, bias);
    layout
}

impl Encoder {
    /// Estimates the bytes that one thread of the pure Rust trainer needs to process one text. The estimate counts the
    /// adapted blocks and one extra block. Each block needs eleven vectors of model width and three of feed-forward
    /// width per token. Each attention head also needs two values per token pair, and its inputs and outputs.
    pub fn bytes_per_text(&self, context: u32) -> u64 {
        let blocks =
            self.lora.as_ref().map_or(self.layers, |lora| lora.blocks(self.layers).len() as u32);
        let tokens = context.min(self.positions);
        let [blocks, width, heads, hidden, tokens] =
            [blocks, self.width, self.heads, self.hidden, tokens].map(u64::from);
        let padded = |elements: u64| elements.next_multiple_of(ROW_ALIGNMENT);
        let head_width = width / heads.max(1);
        let values_per_head =
            tokens * (2 * padded(tokens) + 4 * padded(head_width)) + head_width * padded(tokens);
        let vectors = tokens * (11 * padded(width) + 3 * padded(hidden));
        4 * (blocks + 1) * (vectors + heads * values_per_head)
    }
}

/// Estimates memory, including the frozen base model and the cached output of the blocks before the first adapter.
/// `microbatch` is the size of one microbatch's activations, in bytes.
pub(super) fn memory(base: &Encoder, lora: &LoraSpec, microbatch: u64, data: &DataSpec) -> Memory {
    let adapted_weights = lora.targets.iter().map(|target| {
        let (_, inputs, outputs) = target.linear_layer(base.width as usize, base.hidden as usize);
        inputs as u64 * outputs as u64
    });
    let adapted_weights = adapted_weights.sum::<u64>() * lora.blocks(base.layers).len() as u64;
    let Encoder { layers, width, hidden, vocabulary, positions, .. } = *base;
    let [layers, width, hidden, vocabulary, positions] =
        [layers, width, hidden, vocabulary, positions].map(u64::from);
    // A block has four attention matrices and two feed-forward matrices.
    let block = width.saturating_mul(4 * width + 2 * hidden);
    let embeddings = width.saturating_mul(vocabulary + positions);
    let context = data.text.as_ref().map_or(0, |text| text.context);
    // Every weight is counted twice, because loading holds two copies of the model. That also covers training, which
    // stores each block's weights both plain and transposed. The term `2 * adapted_weights` is only a safety margin,
    // because no trainer copies the adapted layers.
    let elements = block.saturating_mul(2 * layers).saturating_add(embeddings);
    let elements = elements.saturating_add(embeddings.max(2 * adapted_weights));
    Memory {
        microbatch: Some(microbatch.max(base.bytes_per_text(context))),
        frozen: elements.saturating_mul(4),
        cached_per_record: match lora.blocks(base.layers).start {
            0 => 0,
            _ => (4 * u64::from(context)).saturating_mul(width),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::encoder;
    use super::*;
    use crate::family::Family as _;
    use crate::spec::{LabelSpec, TextSpec, TokenizerSpec};

    #[test]
    fn layout_contains_only_adapters_and_head() {
        let targets = vec![LoraTarget::Query, LoraTarget::Down];
        let lora = LoraSpec { rank: 3, alpha: 6.0, targets, layers: None };
        let layout = layout(&encoder(None), &lora, 0, 1);
        let names: Vec<_> = layout.tensors().iter().map(|t| t.name.as_str()).collect();
        // Two blocks have two adapters of two matrices each, and the head has a weight and a bias.
        assert_eq!(names.len(), 2 * 2 * 2 + 2);
        assert_eq!(names[0], "base_model.model.encoder.layer.0.attention.self.query.lora_A.weight");
        assert_eq!(names[9], "base_model.model.classifier.bias");
        // An adapter has `rank * (inputs + outputs)` parameters. The query layer maps 8 values to 8, and the down layer
        // 12 to 8. The head has 8 weights and a bias.
        assert_eq!(layout.total(), 2 * (3 * 16 + 3 * 20) + 8 + 1);
        assert_eq!(parameters(&encoder(None), &lora, 0, 1), Some(layout.total() as u64));
        let values = layout.initial_parameters(1);
        // The first adapter's matrix B starts at zero, whereas its matrix A (the first 24 values) is random.
        let b = &layout.tensors()[1];
        assert!(values[b.offset..b.offset + b.len()].iter().all(|v| *v == 0.0));
        assert!(values[..24].iter().any(|v| *v != 0.0));
        let last = super::layout(&encoder(None), &LoraSpec { layers: Some(1), ..lora }, 0, 1);
        assert_eq!(last.total(), 3 * 16 + 3 * 20 + 8 + 1);
        assert!(last.tensors()[0].name.contains("layer.1.attention.self.query"));
    }

    /// The job chooses the number of attention heads, which the base model's file does not fix, so the estimate must
    /// depend on it.
    #[test]
    fn memory_grows_with_attention_heads_and_adapted_layers() {
        let tokenizer = TokenizerSpec::Bytes;
        let text = TextSpec {
            column: "t".into(),
            context: 512,
            tokenizer,
            masked: false,
            prompt: None,
            end: None,
            pair: None,
            conversation: None,
            tokenization: None,
            omit_first_separator: false,
            prefers_answer: false,
            prefix: None,
            pair_prefix: None,
        };
        let data = DataSpec::new(LabelSpec::binary("y", "1", "0"), Vec::new());
        let data = DataSpec { text: Some(text), ..data };
        let memory = |heads, targets: &[LoraTarget]| {
            let targets = targets.to_vec();
            let lora = LoraSpec { rank: 4, alpha: 8.0, targets, layers: None };
            let base = Encoder {
                layers: 12,
                width: 768,
                heads,
                hidden: 3072,
                positions: 512,
                lora: Some(lora),
                microbatch: 1,
                ..encoder(None)
            };
            base.memory(&data)
        };
        let (few, many) = (memory(12, &[LoraTarget::Up]), memory(256, &[LoraTarget::Up]));
        // Each of 12 blocks has 244 more attention heads, each with two 4-byte values per pair of tokens.
        let attention_bytes = 12 * 244 * 2 * 512 * 512 * 4;
        assert!(many.microbatch.unwrap() - few.microbatch.unwrap() > attention_bytes);
        // The estimate's safety margin counts each adapted weight twice, at four bytes per value.
        let extra_bytes = memory(12, &[LoraTarget::Up, LoraTarget::Down]).frozen - few.frozen;
        assert_eq!(extra_bytes, 12 * 768 * 3072 * 2 * 4);
    }
}

//! The text encoder family, trained either with adapters on a frozen base model or in full, for classification or
//! masked language modelling. Trainers implement the computation.

mod adapters;
mod checks;
mod full_layout;
mod kind;
mod origin;
mod pooling;
mod text_features;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::pretrained::describe_base;
use super::transformer::{DEFAULT_MICROBATCH, check_memory, microbatch_bytes};
use super::{AdapterExport, Export, Family, Memory, TrainedBy, check_all_bounded};
use crate::data::{DataSpec, MAX_CONTEXT, MAX_VOCABULARY};
use crate::family::layout::OutputLayer;
use crate::family::layout::ParameterLayout;
use crate::serde_defaults::{is_number, number};
use crate::validation::{SpecError, require};

pub use adapters::{LoraSpec, LoraTarget};
pub use kind::EncoderKind;
pub use origin::Origin;
pub use pooling::Pooling;
pub use text_features::{StateShape, TextFeatures};

/// BERT's layer normalisation epsilon.
pub const ENCODER_EPSILON: f64 = 1e-12;

/// A text encoder (BERT, Devlin et al. 2019). With `base` and `lora`, adapters and a linear head are trained on a
/// frozen base model to classify texts. Only the adapters and the head are transmitted, and every node must have the
/// base model. Without `base` and `lora`, the whole encoder is initialised from the job's seed and trained, with
/// tensors named as in Hugging Face's BERT. It then predicts a label or, if there is none, masked tokens (`masking`).
/// The classification head reads the text's embedding (`pooling`).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Encoder {
    /// Hex SHA-256 of the base model's `model.safetensors`. Set it together with `lora`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<String>,
    /// The base model's architecture; BERT by default.
    #[serde(default, skip_serializing_if = "EncoderKind::is_bert")]
    pub kind: EncoderKind,
    /// Where the base model can be downloaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
    /// Number of transformer blocks.
    pub layers: u32,
    /// Model width (hidden size); a multiple of `heads`.
    pub width: u32,
    /// Number of attention heads.
    pub heads: u32,
    /// Inner width of the feed-forward part.
    pub hidden: u32,
    /// Number of token embeddings. It is 256 with the byte tokenizer, and the number of listed characters plus one with
    /// the character tokenizer. In both cases, add one for the mask token if the job uses `masking` or the base model
    /// was trained with it. With a tokenizer file, it must be at least the size of that file's vocabulary.
    pub vocabulary: u32,
    /// Number of position embeddings, at least the context length.
    pub positions: u32,
    /// The adapter settings. Set them together with `base`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lora: Option<LoraSpec>,
    /// For training without a label: the fraction of a sequence's tokens that are masked and predicted, from 0.01 to
    /// 0.5 (Devlin et al. use 0.15). Of these, 80 % become the mask token, 10 % become another token, and 10 % stay
    /// unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub masking: Option<f64>,
    /// Whether the model compares two texts per record (`data.text.pair`), by the scaled and shifted cosine similarity
    /// of their embeddings. The trained model can be used for search.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pairs: bool,
    /// With `lora.layers = 0`: the L2 norm to which each record's embedding is scaled before the head reads it. The
    /// default is 4, except with `training.local` or `training.server`, where only `normalise` scales embeddings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub embedding_norm: Option<f64>,
    /// How a text's embedding is computed from the encoder's outputs. Pinning sets the way that the base model's files
    /// state, and otherwise it is the mean.
    #[serde(default, skip_serializing_if = "Pooling::is_mean")]
    pub pooling: Pooling,
    /// Whether all embeddings are scaled to one L2 norm, which is `embedding_norm` or else 4. Pinning sets it if the
    /// base model's files normalise embeddings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub normalise: bool,
    /// With `lora.layers = 0`: hashed words and the names of the classes as further features of a text. A job with a
    /// tokenizer file gets them whenever it gets the default `embedding_norm`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text_features: Option<TextFeatures>,
    /// Texts per microbatch. It bounds a node's memory use regardless of the batch size.
    #[serde(
        default = "number::<DEFAULT_MICROBATCH>",
        skip_serializing_if = "is_number::<DEFAULT_MICROBATCH>"
    )]
    pub microbatch: u32,
}

impl Encoder {
    /// Returns the L2 norm to which an embedding is scaled before the head reads it, if it is scaled.
    pub fn head_input_norm(&self) -> Option<f64> {
        pooling::head_input_norm(self.embedding_norm, self.normalise)
    }

    /// Whether only a head is trained, on single texts.
    fn is_text_head(&self) -> bool {
        self.trains_head_alone() && !self.pairs
    }

    /// Returns whether the job trains adapters on a base model.
    pub(crate) fn trains_adapters(&self) -> bool {
        self.lora.as_ref().is_some_and(|lora| lora.layers != Some(0))
    }

    /// Whether only the classification head is trained on a frozen base model.
    pub fn trains_head_alone(&self) -> bool {
        self.lora.is_some() && !self.trains_adapters()
    }
}

/// Returns the number of tokens to mask: the fraction `share` of `tokens`, and at least one unless the text is empty.
pub fn masked_token_count(share: f64, tokens: usize) -> usize {
    match tokens {
        0 => 0,
        _ => ((share * tokens as f64).round() as usize).clamp(1, tokens),
    }
}

impl Family for Encoder {
    fn name(&self) -> &'static str {
        "encoder"
    }

    /// In policies, an encoder whose weights are all trained has its own family name, because it can memorise texts far
    /// more easily than adapters on a frozen base model can.
    fn policy_name(&self) -> &'static str {
        match (&self.base, self.pairs) {
            (None, _) => "encoder-whole",
            (Some(_), true) => "encoder-pairs",
            (Some(_), false) => self.name(),
        }
    }

    fn validate(&self) -> Result<(), SpecError> {
        let Self { width, heads, .. } = *self;
        let mut errors = check_all_bounded([
            ("model.layers", self.layers, 96),
            ("model.width", width, 16_384),
            ("model.heads", heads, 256),
            ("model.hidden", self.hidden, 65_536),
            ("model.vocabulary", self.vocabulary, MAX_VOCABULARY),
            ("model.positions", self.positions, MAX_CONTEXT),
            ("model.microbatch", self.microbatch, 256),
        ]);
        if errors.is_empty() && !width.is_multiple_of(heads) {
            errors.report(
                "model.heads",
                format!("the width {width} is not divisible by {heads} heads"),
            );
        }
        errors.check(self.check_parts());
        errors.check(TextFeatures::check(self.text_features, self.is_text_head()));
        errors.check(super::check_embedding_norm(self.embedding_norm, self.trains_head_alone()));
        errors.into_result()
    }

    fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError> {
        let Some(text) = &data.text else {
            return Err(SpecError::new("data.text", "an encoder reads text: specify the column"));
        };
        self.check_task(text, data)?;
        self.check_vocabulary(text)?;
        let problem =
            format!("is {} tokens, but the model has {} positions", text.context, self.positions);
        // Text features are computed in windows.
        require(
            text.context <= self.positions || self.text_features.is_some(),
            "data.text.context",
            problem,
        )?;
        // The first check limits the number of tokens in a microbatch, and the second the number of its logits.
        check_memory(self.microbatch, text.context.min(self.positions), 1)?;
        let predicted_tokens =
            self.masking.map_or(1, |share| masked_token_count(share, text.context as usize));
        check_memory(
            self.microbatch,
            predicted_tokens as u32,
            self.masking.map_or(1, |_| self.vocabulary),
        )
    }

    fn supports_masked_tokens(&self) -> bool {
        true
    }

    fn parameters(&self, inputs: u64, outputs: u64) -> Option<u64> {
        match &self.lora {
            Some(lora) => adapters::parameters(self, lora, inputs, outputs),
            None => full_layout::parameters(self, self.masking.is_none().then_some(outputs)),
        }
    }

    fn layout(&self, inputs: usize, outputs: usize) -> ParameterLayout {
        match &self.lora {
            Some(lora) => adapters::layout(self, lora, inputs, outputs),
            None => full_layout::layout(self, self.masking.is_none().then_some(outputs)),
        }
    }

    fn output_layer(&self, data: &DataSpec) -> Option<OutputLayer> {
        OutputLayer::from_last_tensors(&self.layout(data.feature_width(), data.output_width()))
    }

    fn trained_by(&self) -> TrainedBy<'_> {
        if self.lora.is_some() && !self.pairs {
            TrainedBy::Texts(self)
        } else {
            TrainedBy::Libtorch
        }
    }

    fn memory(&self, data: &DataSpec) -> Memory {
        let blocks = self.lora.as_ref().map(|lora| lora.blocks(self.layers));
        let trained_blocks = blocks.map_or(self.layers, |blocks| blocks.len() as u32);
        let sizes = [trained_blocks, self.width, self.hidden, self.microbatch];
        let microbatch = microbatch_bytes(sizes, self.masking.unwrap_or(0.0), data);
        match &self.lora {
            Some(lora) => adapters::memory(self, lora, microbatch, data),
            None => Memory::from_microbatch(microbatch),
        }
    }

    fn describe(&self, outputs: usize) -> String {
        let Self { layers, width, .. } = self;
        if self.lora.is_some() {
            let hash = self.base.as_deref().unwrap_or_default();
            let base = match &self.origin {
                Some(Origin { name, .. }) => {
                    format!("the base model {}", describe_base(name, hash))
                }
                None => "a base model".to_owned(),
            };
            if self.pairs {
                return format!(
                    "adapters that predict whether two texts belong together, on {base}, which this agency holds; \
                     the base model is neither changed nor transmitted"
                );
            }
            let trained_parts =
                if self.trains_adapters() { "adapters and a head" } else { "a head" };
            return format!(
                "{trained_parts} with {outputs} outputs on {base}, which this agency holds; the base model is neither changed \
                 nor transmitted"
            );
        }
        match self.masking {
            Some(_) => format!(
                "language model: an encoder of {layers} blocks of width {width} that learns to fill gaps in \
                 texts; it can reveal texts that it was trained on"
            ),
            None => format!(
                "encoder of {layers} blocks of width {width} for texts, all of it trained, with {outputs} \
                 outputs"
            ),
        }
    }

    fn export(&self, _: &DataSpec) -> Export<'_> {
        match (&self.lora, &self.base) {
            (Some(lora), _) => {
                let task = "FEATURE_EXTRACTION";
                let base = self.origin.as_ref().map(Origin::name_and_revision);
                Export::Adapters(AdapterExport { lora, base, task, transposed: false })
            }
            (None, None) => Export::Transformers(full_layout::config(self)),
            (None, Some(_)) => Export::Tensors,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A small encoder without a base model, so that all its weights are trainable.
    pub(super) fn encoder(masking: Option<f64>) -> Encoder {
        Encoder {
            base: None,
            kind: EncoderKind::Bert,
            origin: None,
            layers: 2,
            width: 8,
            heads: 2,
            hidden: 12,
            vocabulary: 13,
            positions: 7,
            lora: None,
            masking,
            pairs: false,
            embedding_norm: None,
            pooling: Pooling::Mean,
            normalise: false,
            text_features: None,
            microbatch: 4,
        }
    }

    #[test]
    fn masked_token_count_is_between_one_and_all() {
        let count = |tokens| masked_token_count(0.15, tokens);
        assert_eq!([0, 1, 3, 10, 32, 128].map(count), [0, 1, 1, 2, 5, 19]);
        assert_eq!(masked_token_count(f64::NAN, 4), 1);
        assert_eq!(masked_token_count(1e9, 4), 4);
    }
}

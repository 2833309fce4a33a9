//! Adapters, and optionally a classification head, on any model that Hugging Face's transformers library implements.
//!
//! The job lists the base model's files by hash and its linear layers by name, so this crate needs no knowledge of any
//! architecture. A job carries no code.

mod architecture;
mod inputs;
#[cfg(test)]
mod tests;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::pretrained::{
    AdaptedLinearLayer, PREFIX, PublicFile, check_companions, check_files, describe_base,
};
use super::transformer::microbatch_bytes;
use super::{
    AdapterExport, Export, Family, ImageShape, LoraSpec, Memory, Pooling, TextFeatures, TrainedBy,
};
use crate::data::DataSpec;
use crate::family::layout::OutputLayer;
use crate::family::layout::{Initial, ParameterLayout};
use crate::validation::{ErrorCollector, SpecError, check_line};

pub use architecture::{Architecture, MapGroup, Task};
pub use inputs::{Alphabet, Pixels};

/// The family's name, which an agency's policy must list to allow the transformers trainer.
pub const NAME: &str = "transformers";

/// Low-rank adapters (Hu et al. 2022, "LoRA") on a pretrained model of any type that the transformers library knows: a
/// decoder, an encoder-decoder such as T5, or an encoder of texts, proteins or images with a classification head. The
/// base model is neither changed nor transmitted. Nodes train it with the transformers trainer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Transformers {
    /// The base model's name on the model hub, or its folder.
    pub base: String,
    /// The adapter settings. `tributary model pin` fills in the defaults.
    pub lora: LoraSpec,
    /// For an image model: the height, width and channel count of the images in the table. A record's features are the
    /// pixels of one image, in row-major order. The trainer resizes each image to the size that the base model expects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<ImageShape>,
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
    /// The base model's pinned files and architecture. `tributary model pin` writes this section.
    pub resolved: PinnedBase,
}

/// The pinned description of a pretrained model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PinnedBase {
    /// The commit on the model hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// The licence that the model's card states.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub licence: Option<String>,
    /// `config.json` and the weights, in safetensors format.
    pub files: Vec<PublicFile>,
    /// The model's other files, which a copy of it needs: the tokenizer's settings, chat templates, generation settings
    /// and licences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub companions: Vec<PublicFile>,
    /// The model's type, dimensions and linear layers.
    pub architecture: Architecture,
    /// The token IDs of a base model whose tokens are single characters, such as amino acids.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alphabet: Option<Alphabet>,
    /// For an image model: the image size and pixel normalisation that the base model expects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pixels: Option<Pixels>,
}

impl Transformers {
    /// Returns the task for which the base model is loaded.
    pub fn task(&self) -> Task {
        self.resolved.architecture.task
    }

    /// Returns the linear layers that have adapters, in the order of the parameter vector.
    pub fn adapted_layers(&self) -> Vec<AdaptedLinearLayer> {
        self.resolved.architecture.select_layers(&self.lora)
    }

    /// Whether only a head is trained, on texts and not on proteins or images.
    pub(super) fn is_text_head(&self) -> bool {
        self.trains_head_alone()
            && self.task() == Task::TextClassification
            && self.resolved.alphabet.is_none()
    }

    fn head_inputs(&self, table_inputs: u64) -> u64 {
        TextFeatures::head_inputs(
            self.text_features,
            self.resolved.architecture.width,
            table_inputs,
        )
    }

    /// Whether only a classification head is trained.
    pub fn trains_head_alone(&self) -> bool {
        self.task().has_head() && self.lora.layers == Some(0)
    }
}

impl Family for Transformers {
    fn name(&self) -> &'static str {
        NAME
    }

    fn validate(&self) -> Result<(), SpecError> {
        let PinnedBase { revision, licence, files, companions, architecture, .. } = &self.resolved;
        let mut errors = ErrorCollector::default();
        errors.check(check_line("model.base", &self.base, 256));
        errors.check(TextFeatures::check(self.text_features, self.is_text_head()));
        errors.check(super::check_embedding_norm(self.embedding_norm, self.trains_head_alone()));
        errors.check(check_files(files, revision.as_deref(), licence.as_deref()));
        errors.check(check_companions("model.resolved.companions", companions));
        let is_text_encoder = self.task() == Task::TextClassification;
        let problem = "applies only to an encoder of texts or proteins: remove it";
        errors.require(is_text_encoder || self.pooling.is_mean(), "model.pooling", problem);
        errors.require(is_text_encoder || !self.normalise, "model.normalise", problem);
        if errors.check(architecture.check())
            && errors.check(self.lora.validate(architecture.layers))
        {
            let has_trainable_parameters =
                self.trains_head_alone() || !self.adapted_layers().is_empty();
            let problem = "no linear layer of this base model matches the job's `targets` and `layers`, which leaves \
                nothing to train";
            errors.require(has_trainable_parameters, "model.lora", problem);
        }
        errors.into_result()
    }

    fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError> {
        inputs::check(self, data)
    }

    fn parameters(&self, inputs: u64, outputs: u64) -> Option<u64> {
        let width = self.head_inputs(inputs).checked_add(1)?;
        let head = if self.task().has_head() { outputs.checked_mul(width)? } else { 0 };
        self.adapted_layers().iter().try_fold(head, |sum, layer| {
            let parameters_per_rank = layer.inputs as u64 + layer.outputs as u64;
            sum.checked_add(u64::from(self.lora.rank).checked_mul(parameters_per_rank)?)
        })
    }

    /// Tensors have PEFT's names. The adapters and the head initially output zero, so training starts from the
    /// unchanged base model.
    fn layout(&self, inputs: usize, outputs: usize) -> ParameterLayout {
        let (mut layout, rank) = (ParameterLayout::empty(), self.lora.rank as usize);
        for layer in self.adapted_layers() {
            layout.push_adapter(
                &format!("{PREFIX}.{}", layer.name),
                layer.inputs,
                layer.outputs,
                rank,
            );
        }
        if self.task().has_head() {
            let (width, zero) = (self.head_inputs(inputs as u64) as usize, Initial::Constant(0.0));
            layout.push(format!("{PREFIX}.classifier.weight"), vec![outputs, width], width, zero);
            layout.push(format!("{PREFIX}.classifier.bias"), vec![outputs], width, zero);
        }
        layout
    }

    fn output_layer(&self, data: &DataSpec) -> Option<OutputLayer> {
        let layout = self
            .task()
            .has_head()
            .then(|| self.layout(data.feature_width(), data.output_width()))?;
        OutputLayer::from_last_tensors(&layout)
    }

    fn trained_by(&self) -> TrainedBy<'_> {
        TrainedBy::Transformers
    }

    /// Estimates memory for 32-bit floats without gradient checkpointing. A node refines the estimate for its device
    /// and precision.
    fn memory(&self, data: &DataSpec) -> Memory {
        let Architecture { layers, width, hidden, parameters, .. } = self.resolved.architecture;
        // The fraction of token positions for which logits over the vocabulary are computed.
        let predicted_fraction = if self.task().has_head() { 0.0 } else { 1.0 };
        Memory {
            microbatch: Some(microbatch_bytes(
                [layers, width, hidden, 1],
                predicted_fraction,
                data,
            )),
            // Each parameter of the base model takes 4 bytes.
            frozen: parameters.saturating_mul(4),
            // If only the head is trained, each record's embedding is cached: `width` floats plus 200 bytes of
            // overhead.
            cached_per_record: if self.trains_head_alone() {
                // Text features add each token, its bucket and its weight.
                let tokens = self.text_features.map_or(0, |_| data.token_width() as u64);
                4 * u64::from(width) + 200 + 12 * tokens
            } else {
                0
            },
        }
    }

    /// In the description, "It can repeat texts" refers to the fine-tuned model: the base model with the adapters.
    fn describe(&self, outputs: usize) -> String {
        let adapters = format!("adapters of rank {}", self.lora.rank);
        let head = format!("a head with {outputs} outputs");
        let (trained, risk) = if self.trains_head_alone() {
            (head, "")
        } else if self.task().has_head() {
            (format!("{adapters} and {head}"), "")
        } else {
            (adapters, ". It can repeat texts that it was trained on")
        };
        let weights = self.resolved.files.iter().find(|file| file.is_weights());
        format!(
            "{trained} on the pretrained {} model {}, which this agency holds and runs with the transformers \
             trainer; the base model is neither changed nor transmitted{risk}",
            self.resolved.architecture.model_type,
            describe_base(&self.base, weights.map_or("", |file| &file.sha256))
        )
    }

    fn export(&self, _: &DataSpec) -> Export<'_> {
        let task = match self.task() {
            Task::Causal => "CAUSAL_LM",
            Task::Seq2seq => "SEQ_2_SEQ_LM",
            Task::TextClassification => "FEATURE_EXTRACTION",
            // PEFT's feature extraction passes `input_ids`, which image models do not accept.
            Task::ImageClassification => "",
        };
        let base = Some((self.base.as_str(), self.resolved.revision.as_deref()));
        Export::Adapters(AdapterExport { lora: &self.lora, base, task, transposed: false })
    }
}

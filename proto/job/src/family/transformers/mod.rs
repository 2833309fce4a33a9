//! Adapters, and optionally a classification head, on any model that Hugging Face's transformers library implements.
//!
//! The job lists the base's files by hash and its linear maps by name, so this crate needs no knowledge of any architecture.
//! A job carries no code.

mod architecture;
mod inputs;
#[cfg(test)]
mod tests;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::pretrained::{AdaptedMap, PREFIX, PublicFile, check_files, describe_base};
use super::transformer::microbatch_bytes;
use super::{AdapterExport, Export, Family, ImageShape, LoraSpec, Memory, TrainedBy};
use crate::calibration::OutputLayer;
use crate::model::layout::{Initial, ParameterLayout};
use crate::spec::{DataSpec, Mistakes, SpecError, check_line};

pub use architecture::{Architecture, MapGroup, Task};
pub use inputs::{Alphabet, Pixels};

/// The family's name, which is also the word by which a policy allows the transformers trainer.
pub const NAME: &str = "transformers";

/// Low-rank adapters (Hu et al. 2022, "LoRA") on a pretrained model of any type that the transformers library knows: a
/// decoder, an encoder-decoder such as T5, or an encoder of texts, proteins or images with a classification head. The
/// base model is neither changed nor transmitted. Nodes train it with the transformers trainer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Transformers {
    /// The base's name on the model hub, or its folder.
    pub base: String,
    /// The adapters. `simulate pin` completes what is left out.
    pub lora: LoraSpec,
    /// For a model of images: height, width and channels of the images in the table, whose pixels are the features, row by row.
    /// The trainer resizes them to what the base expects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<ImageShape>,
    /// The base's files and sizes. `simulate pin` writes this section.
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
    /// The model's type, sizes and linear maps.
    pub architecture: Architecture,
    /// For a base whose tokens are single characters, such as amino acids: their token numbers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alphabet: Option<Alphabet>,
    /// For a model of images: the size and normalisation that it expects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pixels: Option<Pixels>,
}

impl Transformers {
    /// Returns the task for which the base model is loaded.
    pub fn task(&self) -> Task {
        self.resolved.architecture.task
    }

    /// The linear maps that have adapters, in the order of the parameter vector.
    pub fn adapted_maps(&self) -> Vec<AdaptedMap> {
        self.resolved.architecture.select_maps(&self.lora)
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
        let PinnedBase { revision, licence, files, architecture, .. } = &self.resolved;
        let mut found = Mistakes::default();
        found.check(check_line("model.base", &self.base, 256));
        found.check(check_files(files, revision.as_deref(), licence.as_deref()));
        if found.check(architecture.check()) && found.check(self.lora.validate(architecture.layers))
        {
            let trains = self.trains_head_alone() || !self.adapted_maps().is_empty();
            let problem = "no linear map of this base matches its `targets` and `layers`, which leaves nothing to train";
            found.require(trains, "model.lora", problem);
        }
        found.into_result()
    }

    fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError> {
        inputs::check(self, data)
    }

    fn parameters(&self, _: u64, outputs: u64) -> Option<u64> {
        let width = u64::from(self.resolved.architecture.width);
        let head = if self.task().has_head() { outputs.checked_mul(width + 1)? } else { 0 };
        self.adapted_maps().iter().try_fold(head, |sum, map| {
            let sides = map.inputs as u64 + map.outputs as u64;
            sum.checked_add(u64::from(self.lora.rank).checked_mul(sides)?)
        })
    }

    /// Tensors have PEFT's names. Adapters and head start at zero, so the first step is taken from the unchanged base.
    fn layout(&self, _: usize, outputs: usize) -> ParameterLayout {
        let (mut layout, rank) = (ParameterLayout::empty(), self.lora.rank as usize);
        for map in self.adapted_maps() {
            layout.push_adapter(&format!("{PREFIX}.{}", map.name), map.inputs, map.outputs, rank);
        }
        if self.task().has_head() {
            let (width, zero) = (self.resolved.architecture.width as usize, Initial::Constant(0.0));
            layout.push(format!("{PREFIX}.classifier.weight"), vec![outputs, width], width, zero);
            layout.push(format!("{PREFIX}.classifier.bias"), vec![outputs], width, zero);
        }
        layout
    }

    fn output_layer(&self, data: &DataSpec) -> Option<OutputLayer> {
        let layout = self.task().has_head().then(|| self.layout(0, data.output_width()))?;
        OutputLayer::from_last_tensors(&layout)
    }

    fn trained_by(&self) -> TrainedBy<'_> {
        TrainedBy::Transformers
    }

    /// In 32-bit floats, without gradient checkpointing. A node refines this for its device and precision.
    fn memory(&self, data: &DataSpec) -> Memory {
        let Architecture { layers, width, hidden, parameters, .. } = self.resolved.architecture;
        let share_with_logits = if self.task().has_head() { 0.0 } else { 1.0 };
        Memory {
            microbatch: Some(microbatch_bytes([layers, width, hidden, 1], share_with_logits, data)),
            frozen: parameters.saturating_mul(4),
            cached_per_record: if self.trains_head_alone() {
                4 * u64::from(width) + 200
            } else {
                0
            },
        }
    }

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
            // PEFT's feature extraction passes `input_ids`, which models of images do not accept.
            Task::ImageClassification => "",
        };
        let base = Some((self.base.as_str(), self.resolved.revision.as_deref()));
        Export::Adapters(AdapterExport { lora: &self.lora, base, task, transposed: false })
    }
}

//! The model families that a job can select, each in its own module behind the `Family` trait.
//!
//! Outside this folder, only trainers and their conformance suite enumerate families. A family only describes its
//! models; trainers compute their predictions and gradients.

mod cnn;
mod cox;
mod decoder;
mod encoder;
pub mod graph;
pub mod layout;
mod mlp;
mod none;
pub mod precision;
pub mod pretrained;
mod transformer;
pub mod transformers;
pub mod trees;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::data::DataSpec;
use crate::family::layout::OutputLayer;
use crate::family::layout::ParameterLayout;
use crate::validation::{ErrorCollector, SpecError, require};

pub use cnn::{Cnn, CnnBlock, CnnShape, ImageShape};
pub use cox::{Cox, MAX_INTERVALS};
pub use decoder::{Decoder, NormKind};
pub use encoder::{
    ENCODER_EPSILON, Encoder, EncoderKind, LoraSpec, LoraTarget, Origin, Pooling, StateShape,
    TextFeatures, masked_token_count,
};
pub use graph::Graph;
pub use mlp::Mlp;
pub use pretrained::Pretrained;
pub use transformers::Transformers;
pub use trees::Trees;

/// Model family with its size.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "family", rename_all = "snake_case")]
#[allow(
    missing_docs,
    reason = "a variant's doc comment would replace its struct's in the settings reference"
)]
pub enum ModelSpec {
    Mlp(Mlp),
    Decoder(Decoder),
    Encoder(Encoder),
    Cnn(Cnn),
    Cox(Cox),
    Graph(Graph),
    Trees(Trees),
    Pretrained(Pretrained),
    Transformers(Box<Transformers>),
    /// No model, as in a query job.
    #[default]
    #[serde(skip)]
    None,
}

/// The families that need the libtorch trainer, as node policies name them. `encoder-pairs` is an encoder with adapters
/// for text pairs, and `encoder-whole` is an encoder whose weights are all trained.
pub const LIBTORCH_FAMILIES: [&str; 5] =
    ["decoder", "encoder-pairs", "encoder-whole", "graph", "pretrained"];

/// The families that use the libtorch trainer on a CUDA device and a pure Rust trainer otherwise, as node policies name
/// them.
pub const CUDA_FAMILIES: [&str; 2] = ["cnn", "encoder"];

/// The trainer that a family uses.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum TrainedBy<'a> {
    /// The built-in trainer, which trains multilayer perceptrons in pure Rust.
    Reference,
    /// The pure Rust time-to-event trainer.
    Cox(&'a Cox),
    /// The pure Rust CNN trainer, or the libtorch trainer on a CUDA device.
    Images(&'a Cnn),
    /// The pure Rust trainer for encoder adapters, or the libtorch trainer on a CUDA device.
    Texts(&'a Encoder),
    /// The pure Rust tree trainer.
    Trees(&'a Trees),
    /// The libtorch trainer, `tributary-trainer`.
    Libtorch,
    /// The transformers trainer, a Python program.
    Transformers,
    /// There is nothing to train.
    NoTrainer,
}

/// A node's memory use for training, in bytes, excluding the loaded dataset and the round's vectors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Memory {
    /// Activations of one microbatch, which one thread processes; `None` if the built-in trainer supplies the
    /// estimate.
    pub microbatch: Option<u64>,
    /// Frozen parameters.
    pub frozen: u64,
    /// Cached activations per record.
    pub cached_per_record: u64,
}

/// The format in which third-party software loads a released model.
#[derive(Debug, Clone, PartialEq)]
pub enum Export<'a> {
    /// The model has no library-specific format; it is a set of named tensors.
    Tensors,
    /// Hugging Face's transformers loads the model with this `config.json`.
    Transformers(Value),
    /// PEFT loads the model as these adapters.
    Adapters(AdapterExport<'a>),
    /// XGBoost loads the model in its own format.
    Trees(&'a Trees),
}

/// The information that PEFT needs about adapters.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct AdapterExport<'a> {
    /// The LoRA settings.
    pub lora: &'a LoraSpec,
    /// The base model's name and commit, if the job has them.
    pub base: Option<(&'a str, Option<&'a str>)>,
    /// PEFT's task type; empty if none applies.
    pub task: &'static str,
    /// Whether the base model stores its linear weights transposed.
    pub transposed: bool,
}

/// The linear layer that produces a binary model's logit. Trees are approximated by such a layer, with split indicators
/// as inputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastLayer {
    /// Number of inputs.
    pub inputs: usize,
    /// Whether this layer is the entire model, so that its inputs are the model's inputs.
    pub is_whole: bool,
}

/// The properties of a model family. A method has a default only if that is correct for most families.
pub trait Family {
    /// Returns the name used in job files.
    fn name(&self) -> &'static str;

    /// Returns the name used in node policies.
    fn policy_name(&self) -> &'static str {
        self.name()
    }

    /// Checks every limit on the model's settings that does not depend on the job's data section.
    ///
    /// # Errors
    /// If a setting is invalid. The error names the field and its requirement.
    fn validate(&self) -> Result<(), SpecError>;

    /// Checks that the data section suits this family.
    ///
    /// # Errors
    /// If a setting is invalid. The error names the field and its requirement.
    fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError>;

    /// Whether the model predicts time to event.
    fn is_time_to_event(&self) -> bool {
        !self.intervals().is_empty()
    }

    /// Returns the end points of the time intervals; empty unless the model predicts time to event.
    fn intervals(&self) -> &[f64] {
        &[]
    }

    /// Whether the targets are numeric features instead of a label.
    fn targets_are_features(&self) -> bool {
        false
    }

    /// Whether the family supports numeric labels, count labels and class weights.
    fn supports_any_label(&self) -> bool {
        false
    }

    /// Whether the family supports masked language modelling.
    fn supports_masked_tokens(&self) -> bool {
        false
    }

    /// Returns the job's custom network; `None` for built-in architectures.
    fn custom_network(&self) -> Option<&Graph> {
        None
    }

    /// Returns the settings of a tree family, whose rounds add trees and whose inputs are not standardised; `None` for
    /// families trained on gradient sums.
    fn forest(&self) -> Option<&Trees> {
        None
    }

    /// Number of parameters of a model with `inputs` features ([`DataSpec::feature_width`]) and `outputs` logits, computed
    /// without building the layout; `None` if it overflows `u64` or the dimensions are inconsistent.
    fn parameters(&self, inputs: u64, outputs: u64) -> Option<u64>;

    /// Returns the tensor layout for `inputs` features and `outputs` logits. The caller must already have validated the
    /// dimensions.
    fn layout(&self, inputs: usize, outputs: usize) -> ParameterLayout;

    /// Returns the last layer for the given number of model inputs; `None` if trainers do not expose its activations.
    fn last_layer(&self, _: usize) -> Option<LastLayer> {
        None
    }

    /// Returns the output layer that recalibration adjusts, or `None` if the model has no suitable layer. The data
    /// section must be valid for the model.
    fn output_layer(&self, _: &DataSpec) -> Option<OutputLayer> {
        None
    }

    /// Returns the trainer for this model.
    fn trained_by(&self) -> TrainedBy<'_>;

    /// Estimates memory use, so that a node can refuse a job before loading anything.
    fn memory(&self, data: &DataSpec) -> Memory;

    /// Describes the model for a data steward.
    fn describe(&self, outputs: usize) -> String;

    /// Describes the model for the job's data section, whose label may be numeric.
    fn describe_for(&self, data: &DataSpec) -> String {
        self.describe(data.output_width())
    }

    /// Returns the export format for third-party software.
    fn export(&self, _: &DataSpec) -> Export<'_> {
        Export::Tensors
    }
}

impl Memory {
    /// Creates the estimate for a model without frozen parameters.
    fn from_microbatch(bytes: u64) -> Self {
        Self { microbatch: Some(bytes), frozen: 0, cached_per_record: 0 }
    }
}

impl ParameterLayout {
    /// Returns the tensor layout of a model with `inputs` features and `outputs` logits.
    pub fn from_model(model: &ModelSpec, inputs: usize, outputs: usize) -> Self {
        model.family().layout(inputs, outputs)
    }
}

impl ModelSpec {
    /// Returns the name of the pretrained model, as a study lists it, or its hash if the job gives no name.
    #[must_use]
    pub fn base_name(&self) -> Option<&str> {
        match self {
            Self::Encoder(Encoder { base, origin, .. }) => {
                origin.as_ref().map(|origin| origin.name.as_str()).or(base.as_deref())
            }
            Self::Graph(Graph { tensor_file: Some(carried), .. })
                if carried.origin != Some(graph::TensorOrigin::Untrained) =>
            {
                Some(&carried.file.sha256)
            }
            Self::Graph(_) if self.carries_base() => None,
            Self::Graph(Graph { base, .. }) => base.as_ref().map(|base| base.name.as_str()),
            other => other.base_files().map(|base| base.name.as_str()),
        }
    }

    /// Returns the model as a `Family` trait object.
    pub fn family(&self) -> &dyn Family {
        match self {
            Self::Mlp(model) => model,
            Self::Decoder(model) => model,
            Self::Encoder(model) => model,
            Self::Cnn(model) => model,
            Self::Cox(model) => model,
            Self::Graph(model) => model,
            Self::Trees(model) => model,
            Self::Pretrained(model) => model,
            Self::Transformers(model) => model.as_ref(),
            Self::None => &none::NoModel,
        }
    }

    /// Returns the size of the pictures that the model reads, if it states one.
    pub fn image(&self) -> Option<ImageShape> {
        match self {
            Self::Cnn(model) => Some(model.image),
            Self::Transformers(model) => model.image,
            _ => None,
        }
    }

    /// The base model's name, commit, licence and files, for the families that pin a whole model folder.
    pub fn base_files(&self) -> Option<pretrained::BaseFiles<'_>> {
        let (name, revision, licence, files) = match self {
            Self::Pretrained(Pretrained { base, resolved, .. }) => {
                (base, &resolved.revision, &resolved.licence, &resolved.files)
            }
            Self::Transformers(model) => {
                let resolved = &model.resolved;
                (&model.base, &resolved.revision, &resolved.licence, &resolved.files)
            }
            _ => return None,
        };
        Some(pretrained::BaseFiles { name, revision, licence, files })
    }

    /// Whether the model is a custom network with `model.target`, whose loss is the built-in squared error.
    pub fn has_built_in_target(&self) -> bool {
        matches!(self, Self::Graph(Graph { target: Some(_), .. }))
    }

    /// Returns the SHA-256 of the base of a custom network or an encoder, which may be the model file of an earlier job.
    pub fn base_sha256(&self) -> Option<&str> {
        match self {
            Self::Encoder(model) => model.base.as_deref(),
            Self::Graph(model) => Some(&model.base.as_ref()?.file.sha256),
            _ => None,
        }
    }

    /// Returns the tensor file of a custom network.
    #[must_use]
    pub fn tensor_file(&self) -> Option<&graph::TensorFile> {
        self.family().custom_network()?.tensor_file.as_deref()
    }

    /// Replaces or removes the tensor file of a custom network.
    pub fn set_tensor_file(&mut self, file: Option<graph::TensorFile>) {
        if let Self::Graph(network) = self {
            network.tensor_file = file.map(Box::new);
        }
    }

    /// Sets the local folder of a custom network's tensor file. A manifest has none.
    pub fn set_tensor_folder(&mut self, folder: Option<String>) {
        if let Self::Graph(Graph { tensor_file: Some(file), .. }) = self {
            file.folder = folder;
        }
    }

    /// Whether the tensor file has frozen tensors, without which the trained model cannot predict.
    #[must_use]
    pub fn carries_base(&self) -> bool {
        self.family().custom_network().and_then(Graph::carried_base).is_some()
    }

    /// Whether the model is a pretrained language model that is fine-tuned to generate text.
    pub fn tunes_language_model(&self) -> bool {
        match self {
            Self::Transformers(model) => !model.task().has_head(),
            other => matches!(other, Self::Pretrained(_)),
        }
    }

    /// Returns the L2 norm to which the input of a head on a frozen encoder is scaled, if it is scaled.
    pub fn embedding_norm(&self) -> Option<f64> {
        match self {
            Self::Encoder(model) => model.embedding_norm,
            Self::Transformers(model) => model.embedding_norm,
            _ => None,
        }
    }

    /// Returns the setting `embedding_norm`, if only a head on a frozen encoder is trained.
    pub fn embedding_norm_mut(&mut self) -> Option<&mut Option<f64>> {
        match self {
            Self::Encoder(model) if model.trains_head_alone() => Some(&mut model.embedding_norm),
            Self::Transformers(model) if model.trains_head_alone() => {
                Some(&mut model.embedding_norm)
            }
            _ => None,
        }
    }

    /// [`Family::policy_name`].
    pub fn policy_name(&self) -> &'static str {
        self.family().policy_name()
    }

    /// [`Family::parameters`].
    pub fn parameters(&self, inputs: usize, outputs: usize) -> Option<u64> {
        self.family().parameters(u64::try_from(inputs).ok()?, u64::try_from(outputs).ok()?)
    }

    /// Returns the number of values that are standardised with a mean and scale.
    #[must_use]
    pub fn standardised_count(&self, data: &DataSpec) -> usize {
        match self.family().forest() {
            // Trees standardise no features, and the label only if it is numeric.
            Some(_) => data.label.standardised().count(),
            None => data.numeric_count() + data.bucket_count(),
        }
    }

    /// Whether the model is a custom network with its own loss.
    #[must_use]
    pub fn has_own_loss(&self) -> bool {
        self.family().custom_network().is_some_and(|network| network.loss.is_some())
    }

    /// [`Family::validate`].
    ///
    /// # Errors
    /// If a setting is invalid. The error names the field and its requirement.
    pub fn validate(&self) -> Result<(), SpecError> {
        self.family().validate()
    }

    /// Checks that the data section suits the model.
    pub(crate) fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError> {
        let family = self.family();
        let name = family.name();
        let problem = format!(
            "family {name:?} does not support time-to-event labels; \"trees\" and \"cox\" do, and \"graph\" with `intervals`"
        );
        require(
            data.label.duration.is_none() || family.is_time_to_event(),
            "data.label.duration",
            problem,
        )?;
        if !family.supports_any_label() {
            check_plain_label(data, family)?;
        }
        if data.text.as_ref().is_some_and(|text| text.masked) && !family.supports_masked_tokens() {
            let problem =
                format!("family {name:?} does not support masked tokens; \"encoder\" does");
            return Err(SpecError::new("data.text.masked", problem));
        }
        let has_pair = data.text.as_ref().is_some_and(|text| text.pair.is_some());
        let problem = format!(
            "family {name:?} does not support text pairs; \"encoder\" does, with a base model"
        );
        require(!has_pair || matches!(self, Self::Encoder(_)), "data.text.pair", problem)?;
        let problem = format!("family {name:?} does not read vectors; \"mlp\" and \"cox\" do");
        let reads_vectors = matches!(self, Self::Mlp(_) | Self::Cox(_));
        require(reads_vectors || !data.has_vectors(), "model.family", problem)?;
        let is_text_head = self.text_features().is_some();
        let problem = "beside a text, only a head on a frozen encoder reads features, and neither adapters nor a whole network \
            do: set model.lora.layers = 0 and model.text_features = {}, or remove data.features";
        require(is_text_head || !data.has_text_and_features(), "data.features", problem)?;
        let reads_tables = matches!(self, Self::Mlp(_)) || is_text_head;
        let problem = format!("family {name:?} does not read hashed words; \"mlp\" does");
        require(reads_tables || !data.has_words(), "model.family", problem)?;
        let problem = format!(
            "family {name:?} does not support several targets; \"mlp\" does, and a head with model.text_features. Your own \
             network learns them with its own loss, as in `tributary.fit(model=..., loss=...)`"
        );
        require(reads_tables || !data.label.has_targets(), "data.label.targets", problem)?;
        self.check_arrays(data)?;
        family.validate_for(data)
    }

    fn check_arrays(&self, data: &DataSpec) -> Result<(), SpecError> {
        if !data.arrays_as_pixels {
            let problem = format!(
                "family {:?} does not read arrays; your own network does, as family \"graph\". If they are pictures, set \
                 data.arrays_as_pixels = true",
                self.family().name()
            );
            return require(
                matches!(self, Self::Graph(_)) || !data.has_arrays(),
                "model.family",
                problem,
            );
        }
        let field = "data.arrays_as_pixels";
        let reads_pixels = self.image().is_some() || matches!(self, Self::Mlp(_) | Self::Cox(_));
        require(reads_pixels, field, "needs model.image, or the family \"mlp\" or \"cox\"")?;
        let arrays = data.features.iter().filter(|feature| feature.is_array());
        let fits = |shape: ImageShape| self.image().is_none_or(|image| image == shape);
        let are_pictures = arrays.map(ImageShape::of_feature).all(|shape| shape.is_some_and(fits));
        let problem = "needs arrays of the shape [channels, height, width], with 1 or 3 channels and the size of model.image";
        require(data.has_arrays() && are_pictures, field, problem)
    }
}

/// Checks the setting `embedding_norm` of a model with a head.
fn check_embedding_norm(norm: Option<f64>, trains_head_alone: bool) -> Result<(), SpecError> {
    let (Some(norm), field) = (norm, "model.embedding_norm") else { return Ok(()) };
    let problem =
        "applies only to a head on a frozen encoder: remove it, or set model.lora.layers = 0";
    require(trains_head_alone, field, problem)?;
    crate::data::check_norm(field, norm)
}

/// Checks that the label is a class label without class weights, which every supervised family supports.
fn check_plain_label(data: &DataSpec, family: &dyn Family) -> Result<(), SpecError> {
    let name = family.name();
    if data.label.is_number() {
        let alternatives = match family.custom_network() {
            Some(_) => {
                "\"mlp\" and \"trees\" do. A custom network learns numeric targets without a label: export it with \
                 its own loss, as `tributary.fit(model=...)` does"
            }
            None => "\"mlp\" and \"trees\" do",
        };
        let problem =
            format!("family {name:?} does not support numeric or count labels; {alternatives}");
        return Err(SpecError::new("data.label", problem));
    }
    let problem =
        format!("family {name:?} does not support class weights; \"mlp\" and \"trees\" do");
    require(data.label.class_weights.is_empty(), "data.label.class_weights", problem)
}

/// Checks that the value in each (field, value, maximum) tuple lies between 1 and the maximum.
fn check_all_bounded<const N: usize>(sizes: [(&str, u32, u32); N]) -> ErrorCollector {
    let mut mistakes = ErrorCollector::default();
    for (field, value, max) in sizes {
        mistakes.check(check_bounded(field, value, max));
    }
    mistakes
}

fn check_bounded(field: &str, value: u32, max: u32) -> Result<(), SpecError> {
    require((1..=max).contains(&value), field, format!("{value}: must be between 1 and {max}"))
}

/// Rejects text data. `input_kind` describes the family's supported inputs for the error message.
fn check_no_text(data: &DataSpec, family: &str, input_kind: &str) -> Result<(), SpecError> {
    let problem = format!("{family:?} reads {input_kind}; text needs \"decoder\" or \"encoder\"");
    require(data.text.is_none(), "model.family", problem)
}

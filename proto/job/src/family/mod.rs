//! The model families that a job can select: a file for each, with all that others ask of it.
//!
//! Outside this folder only trainers and their conformance suite list families. What is computed is their business.

mod cnn;
mod cox;
mod decoder;
mod encoder;
pub mod graph;
mod mlp;
mod none;
pub mod pretrained;
mod transformer;
pub mod transformers;
pub mod trees;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::calibration::OutputLayer;
use crate::model::layout::ParameterLayout;
use crate::spec::{DataSpec, Mistakes, SpecError, require};

pub use cnn::{Cnn, CnnBlock, CnnShape, ImageShape};
pub use cox::{Cox, MAX_INTERVALS};
pub use decoder::{Decoder, NormKind};
pub use encoder::{
    ENCODER_EPSILON, Encoder, EncoderKind, LoraSpec, LoraTarget, Origin, hidden_tokens,
};
pub use graph::Graph;
pub use mlp::Mlp;
pub use pretrained::Pretrained;
pub use transformers::Transformers;
pub use trees::Trees;

/// Model family with its size.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "family", rename_all = "snake_case")]
#[allow(missing_docs, reason = "it would replace the struct's text in the reference")]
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
    /// That of a question, which trains none.
    #[default]
    #[serde(skip)]
    None,
}

/// Families that the trainer program trains, which has libtorch, as policies name them.
pub const FAMILIES_OF_PROGRAM: [&str; 5] =
    ["decoder", "encoder-pairs", "encoder-whole", "graph", "pretrained"];

/// Families that it trains only where there is a CUDA device, as policies name them.
pub const FAMILIES_OF_DEVICE: [&str; 2] = ["cnn", "encoder"];

/// Who trains a family.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum TrainedBy<'a> {
    /// The reference trainer, which is plain Rust.
    Reference,
    /// The trainer for times to an event, plain Rust too.
    Cox(&'a Cox),
    /// The trainer of images, plain Rust too; the trainer program where there is a CUDA device.
    Images(&'a Cnn),
    /// The trainer of adapters on an encoder, plain Rust too; the trainer program where there is a CUDA device.
    Texts(&'a Encoder),
    /// The trainer of trees, plain Rust too.
    Trees(&'a Trees),
    /// The trainer program.
    Program,
    /// The transformers trainer, a Python program.
    Transformers,
    /// There is nothing to train.
    Nobody,
}

/// What training takes of a node's memory besides the table and the vectors of a round, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Memory {
    /// What one thread keeps of a microbatch until its gradients are made; `None` where the reference trainer says it.
    pub microbatch: Option<u64>,
    /// What is loaded and not trained.
    pub frozen: u64,
    /// What is computed once of each record and kept.
    pub kept_per_record: u64,
}

/// How other software than ours loads a released model.
#[derive(Debug, Clone, PartialEq)]
pub enum Export<'a> {
    /// By the names of its tensors alone.
    Tensors,
    /// Hugging Face's transformers, with this `config.json`.
    Transformers(Value),
    /// PEFT, as these adapters.
    Adapters(AdapterExport<'a>),
    /// XGBoost, as a model of its own form.
    Trees(&'a Trees),
}

/// What PEFT has to know of adapters.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct AdapterExport<'a> {
    /// What they are.
    pub lora: &'a LoraSpec,
    /// The base's name and commit, where the job knows them.
    pub base: Option<(&'a str, Option<&'a str>)>,
    /// What transformers load the base for, in PEFT's words; empty where PEFT has no word for it.
    pub task: &'static str,
    /// Whether the base keeps its maps transposed.
    pub transposed: bool,
}

/// The layer that gives a binary model's logit: a weight for each input, and a bias. Of trees it is about so, with sides of
/// splits as inputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastLayer {
    /// Its inputs.
    pub inputs: usize,
    /// Whether it is the whole model: then its inputs are the model's.
    pub is_whole: bool,
}

/// What a family says about itself. Only where saying nothing is right for most is there a default.
pub trait Family {
    /// Its name, as in a job file.
    fn name(&self) -> &'static str;

    /// What a node's policy calls it.
    fn policy_word(&self) -> &'static str {
        self.name()
    }

    /// Checks every bound that does not depend on the data.
    ///
    /// # Errors
    /// The field and what it must be.
    fn validate(&self) -> Result<(), SpecError>;

    /// Whether the data are what this family reads.
    ///
    /// # Errors
    /// The field and what it must be.
    fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError>;

    /// Whether it learns times to an event.
    fn learns_times(&self) -> bool {
        !self.intervals().is_empty()
    }

    /// Ends of the intervals in which it tells such times apart; empty of a model that learns none.
    fn intervals(&self) -> &[f64] {
        &[]
    }

    /// Whether it learns numbers of the records themselves, and no label.
    fn learns_numbers(&self) -> bool {
        false
    }

    /// Whether it can learn labels that are numbers or counts, and give classes weights.
    fn learns_any_label(&self) -> bool {
        false
    }

    /// Whether it can learn tokens that are hidden from it.
    fn learns_hidden_tokens(&self) -> bool {
        false
    }

    /// The network, of a family whose jobs bring their own; `None` where all that can be computed is known here.
    fn own_network(&self) -> Option<&Graph> {
        None
    }

    /// The trees, of a family whose rounds add some and whose inputs are cells as they are; `None` where rounds sum
    /// gradients of parameters.
    fn forest(&self) -> Option<&Trees> {
        None
    }

    /// Number of parameters from `inputs` features to `outputs` logits, computed without laying anything out; `None`
    /// if it is beyond u64, or the sizes do not fit together.
    fn parameters(&self, inputs: u64, outputs: u64) -> Option<u64>;

    /// The tensors from `inputs` features to `outputs` logits, of sizes that were checked.
    fn layout(&self, inputs: usize, outputs: usize) -> ParameterLayout;

    /// The layer that gives the logit, of a model over so many inputs; `None` where trainers do not give out what it is fed
    /// with.
    fn last_layer(&self, _: usize) -> Option<LastLayer> {
        None
    }

    /// The parameters that its scores are linear in, for a job whose data fit it; `None` if it has none that a recalibration
    /// could change.
    fn output_layer(&self, _: &DataSpec) -> Option<OutputLayer> {
        None
    }

    /// Who trains it.
    fn trained_by(&self) -> TrainedBy<'_>;

    /// An estimate, to refuse a job before anything is loaded.
    fn memory(&self, data: &DataSpec) -> Memory;

    /// What it is, for somebody who has to approve it.
    fn in_words(&self, outputs: usize) -> String;

    /// The same of a model of such data, whose label may be no class.
    fn in_words_for(&self, data: &DataSpec) -> String {
        self.in_words(data.output_width())
    }

    /// How others load it once it is released.
    fn export(&self, _: &DataSpec) -> Export<'_> {
        Export::Tensors
    }
}

impl Memory {
    /// Of a model of which everything is trained.
    fn of_microbatch(bytes: u64) -> Self {
        Self { microbatch: Some(bytes), frozen: 0, kept_per_record: 0 }
    }
}

impl ParameterLayout {
    /// Layout of a model family from `inputs` features to `outputs` logits.
    pub fn of(model: &ModelSpec, inputs: usize, outputs: usize) -> Self {
        model.family().layout(inputs, outputs)
    }
}

impl ModelSpec {
    /// What the family says of itself.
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

    /// The base's name, commit, licence and files, for the families that pin a whole model folder.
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

    /// Whether it is a pretrained model that learns to write texts.
    pub fn tunes_language_model(&self) -> bool {
        match self {
            Self::Transformers(model) => !model.task().has_head(),
            other => matches!(other, Self::Pretrained(_)),
        }
    }

    /// [`Family::policy_word`].
    pub fn policy_word(&self) -> &'static str {
        self.family().policy_word()
    }

    /// [`Family::parameters`].
    pub fn parameters(&self, inputs: usize, outputs: usize) -> Option<u64> {
        self.family().parameters(u64::try_from(inputs).ok()?, u64::try_from(outputs).ok()?)
    }

    /// Features whose means and scales the model's inputs are standardised by.
    #[must_use]
    pub fn standardised(&self, data: &DataSpec) -> usize {
        match self.family().forest() {
            // Their label alone, where that is a number.
            Some(_) => data.label.standardised().count(),
            None => data.numeric_count(),
        }
    }

    /// [`Family::validate`].
    ///
    /// # Errors
    /// The field and what it must be.
    pub fn validate(&self) -> Result<(), SpecError> {
        self.family().validate()
    }

    /// Whether the data are what this family reads.
    pub(crate) fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError> {
        let family = self.family();
        let name = family.name();
        let problem = format!(
            "family {name:?} learns no times; \"trees\" and \"cox\" do, and \"graph\" with `intervals`"
        );
        require(
            data.label.duration.is_none() || family.learns_times(),
            "data.label.duration",
            problem,
        )?;
        if !family.learns_any_label() {
            check_is_plain(data, family)?;
        }
        if data.text.as_ref().is_some_and(|text| text.masked) && !family.learns_hidden_tokens() {
            let problem = format!("family {name:?} learns no hidden tokens; \"encoder\" does");
            return Err(SpecError::new("data.text.masked", problem));
        }
        let has_pair = data.text.as_ref().is_some_and(|text| text.pair.is_some());
        let problem = format!("family {name:?} compares no texts; \"encoder\" does, on a base");
        require(!has_pair || matches!(self, Self::Encoder(_)), "data.text.pair", problem)?;
        family.validate_for(data)
    }
}

/// Whether the label is one that every family can learn which learns labels at all.
fn check_is_plain(data: &DataSpec, family: &dyn Family) -> Result<(), SpecError> {
    let name = family.name();
    if data.label.is_number() {
        let instead = match family.own_network() {
            Some(_) => {
                "\"mlp\" and \"trees\" do. A network of your own learns numbers without a label: put the column behind the \
                        features that it reads, and set model.target = \"features\""
            }
            None => "\"mlp\" and \"trees\" do",
        };
        let problem =
            format!("family {name:?} learns no labels that are numbers or counts; {instead}");
        return Err(SpecError::new("data.label", problem));
    }
    let problem = format!("family {name:?} gives classes no weights; \"mlp\" and \"trees\" do");
    require(data.label.class_weights.is_empty(), "data.label.class_weights", problem)
}

/// Sizes with their fields and the most that each may be.
fn all_bounded<const N: usize>(sizes: [(&str, u32, u32); N]) -> Mistakes {
    let mut found = Mistakes::default();
    for (field, value, most) in sizes {
        found.check(bounded(field, value, most));
    }
    found
}

fn bounded(field: &str, value: u32, most: u32) -> Result<(), SpecError> {
    require((1..=most).contains(&value), field, format!("{value}: must be between 1 and {most}"))
}

/// Refuses text, for a family that `reads` something else.
fn check_no_text(data: &DataSpec, family: &str, reads: &str) -> Result<(), SpecError> {
    let problem = format!("{family:?} reads {reads}; text needs \"decoder\" or \"encoder\"");
    require(data.text.is_none(), "model.family", problem)
}

//! Adapters on a pretrained language model that every agency holds. The job names the model and lists the SHA-256
//! hashes of its files, which every party verifies. This module only describes the model; the trainers implement its
//! forward and backward passes.

mod adapters;
mod companions;
mod network;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::transformer::{check_memory, microbatch_bytes};
use super::{AdapterExport, Export, Family, LoraSpec, Memory, TrainedBy};
use crate::data::DataSpec;
use crate::family::layout::ParameterLayout;
use crate::validation::{ErrorCollector, SpecError, check_line, check_sha256, require};

pub use adapters::{AdaptedLinearLayer, PREFIX};
pub(super) use companions::check_companions;
pub use companions::published_stop_tokens;
pub use network::{DecoderKind, DecoderNetwork, RotaryScaling};

/// The transformers trainer is preferred for base models with at least this many parameters. That trainer needs less
/// memory, because the libtorch trainer first allocates the base model in 32-bit floats and stores all activations.
const LARGE_BASE_MODEL_PARAMETERS: u64 = 2_000_000_000;

/// Maximum size of one base model file, enough for a hundred billion parameters.
pub(super) const MAX_BYTES: u64 = 1 << 40;

/// Maximum number of files of a base model, whose weights may be sharded.
const MAX_FILES: usize = 256;

/// Low-rank adapters (Hu et al. 2022, "LoRA") on a pretrained decoder with the GPT-2 or Llama architecture. Every
/// agency holds the base model, which is neither changed nor transmitted. Training uses whole texts, or answers to a
/// prompt (`data.text.prompt`).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pretrained {
    /// The base model: a name on the model hub, such as `distilbert/distilgpt2`, or a folder.
    pub base: String,
    /// The adapter settings. `tributary model pin` fills in the defaults, which put adapters on every linear layer.
    pub lora: LoraSpec,
    /// Texts per microbatch on a GPU. A CPU processes one text at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub microbatch: Option<u32>,
    /// The base model's pinned files and architecture. `tributary model pin` writes this section, and every party
    /// verifies its contents.
    pub resolved: Resolved,
}

/// The pinned description of a pretrained model.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Resolved {
    /// The commit on the model hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// The licence stated in the model's card.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub licence: Option<String>,
    /// The architecture, from the model's `config.json`.
    pub network: DecoderNetwork,
    /// The model's files: `config.json` and the weights.
    pub files: Vec<PublicFile>,
    /// The model's other files, which a copy of it needs: the tokenizer's settings, chat templates, generation settings
    /// and licences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub companions: Vec<PublicFile>,
}

/// A public file that every party must have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PublicFile {
    /// The file's name within the model's folder.
    pub name: String,
    /// The size in bytes.
    pub bytes: u64,
    /// SHA-256, hex.
    pub sha256: String,
}

/// A base model whose files are all pinned by hash in a job.
#[derive(Debug, Clone, Copy)]
pub struct BaseFiles<'a> {
    /// The model's name on the model hub, or its folder.
    pub name: &'a String,
    /// The commit on the model hub.
    pub revision: &'a Option<String>,
    /// The licence that the base model's card states.
    pub licence: &'a Option<String>,
    /// `config.json` and the weights.
    pub files: &'a [PublicFile],
}

impl PublicFile {
    /// Returns whether the file holds weights.
    pub fn is_weights(&self) -> bool {
        self.name.ends_with(".safetensors")
    }

    /// Returns whether the file is the model's configuration.
    pub fn is_config(&self) -> bool {
        self.name == "config.json"
    }

    /// Returns the file's name in a node's assets. It begins with the hash, because different models use the same names.
    pub fn asset_name(&self) -> String {
        format!("{:.12}-{}", self.sha256, self.name.replace('/', "-"))
    }

    /// Checks that the name cannot escape its directory and that the stated size is at most `MAX_BYTES` and the stated
    /// hash is well formed.
    pub(super) fn check(&self, field: &str) -> Result<(), SpecError> {
        let is_allowed_char = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let is_plain = !self.name.starts_with('.') && self.name.chars().all(is_allowed_char);
        if !(is_plain && (1..=200).contains(&self.name.len())) {
            return Err(SpecError::new(field, format!("{:?} is not a valid file name", self.name)));
        }
        require(
            self.bytes <= MAX_BYTES,
            field,
            format!("{:?}: exceeds the maximum file size", self.name),
        )?;
        check_sha256(field, &self.sha256)
    }
}

/// Validates the name, revision and licence of a public model.
pub(super) fn check_model_origin(
    section: &str,
    name: &str,
    revision: Option<&str>,
    licence: Option<&str>,
) -> Result<(), SpecError> {
    check_line(&format!("{section}.name"), name, 256)?;
    check_line(&format!("{section}.licence"), licence.unwrap_or_default(), 256)?;
    let is_commit =
        |text: &str| text.len() == 40 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let problem = "must be a commit hash of 40 hexadecimal digits";
    require(revision.is_none_or(is_commit), &format!("{section}.revision"), problem)
}

/// Describes a public model for a data steward. The job's author chooses the name, so the hash of a weights file is
/// shown too.
pub(super) fn describe_base(name: &str, sha256: &str) -> String {
    format!("{name:?} (file {})", sha256.get(..12).unwrap_or_default())
}

impl Resolved {
    /// The files with weights.
    pub fn weights(&self) -> impl Iterator<Item = &PublicFile> {
        self.files.iter().filter(|file| file.is_weights())
    }

    /// Returns the element of `files` that describes `config.json`.
    pub fn config(&self) -> Option<&PublicFile> {
        self.files.iter().find(|file| file.is_config())
    }

    fn check(&self) -> Result<(), SpecError> {
        check_files(&self.files, self.revision.as_deref(), self.licence.as_deref())?;
        check_companions("model.resolved.companions", &self.companions)?;
        self.network.check().map_err(|problem| SpecError::new("model.resolved", problem))
    }
}

/// Checks that a base model consists of `config.json` and weights in safetensors format, and of nothing that could hold
/// code.
pub(super) fn check_files(
    files: &[PublicFile],
    revision: Option<&str>,
    licence: Option<&str>,
) -> Result<(), SpecError> {
    let is_complete =
        files.iter().any(PublicFile::is_weights) && files.iter().any(PublicFile::is_config);
    let problem = format!("needs config.json and weights, at most {MAX_FILES} files in all");
    require(is_complete && files.len() <= MAX_FILES, "model.resolved", problem)?;
    check_model_origin("model.resolved", "", revision, licence)?;
    for file in files {
        let is_unique = files.iter().filter(|other| other.name == file.name).count() == 1;
        let problem =
            format!("{:?} is neither config.json nor weights, or is listed twice", file.name);
        require((file.is_config() || file.is_weights()) && is_unique, "model.resolved", problem)?;
        file.check("model.resolved.files")?;
    }
    Ok(())
}

impl Pretrained {
    /// Returns the number of texts per microbatch.
    pub fn microbatch_size(&self) -> u32 {
        self.microbatch.unwrap_or(1)
    }

    /// Whether a single text already exceeds the limits of `check_memory` on the number of token positions and logits
    /// in a microbatch. Such a job needs manifest version 13 or later.
    pub fn has_long_texts(&self, data: &DataSpec) -> bool {
        let context = data.text.as_ref().map_or(0, |text| text.context);
        check_memory(1, context, self.resolved.network.vocabulary).is_err()
    }
}

impl Family for Pretrained {
    fn name(&self) -> &'static str {
        "pretrained"
    }

    fn validate(&self) -> Result<(), SpecError> {
        let mut errors = ErrorCollector::default();
        errors.check(check_line("model.base", &self.base, 256));
        if errors.check(self.resolved.check()) {
            errors.check(self.lora.validate(self.resolved.network.layers));
            let problem = "must be at least 1: with 0 layers there is nothing to train";
            errors.require(self.lora.layers != Some(0), "model.lora.layers", problem);
            let targets = self.resolved.network.check_targets(&self.lora.targets);
            errors.check(targets.map_err(|problem| SpecError::new("model.lora.targets", problem)));
        }
        let is_in_range = self.microbatch.is_none_or(|rows| (1..=256).contains(&rows));
        errors.require(is_in_range, "model.microbatch", "must be between 1 and 256");
        errors.into_result()
    }

    fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError> {
        let Some(text) = &data.text else {
            return Err(SpecError::new(
                "data.text",
                "a language model reads text: specify the column",
            ));
        };
        let problem = "this base model generates text; classification needs an encoder, such as \
         \"sentence-transformers/all-MiniLM-L6-v2\". Leave the label out, or use an encoder";
        require(data.is_language_model(), "data.label", problem)?;
        let network = &self.resolved.network;
        let problem = format!(
            "{} is too long: the base model reads {} tokens at most",
            text.context, network.positions
        );
        require(text.context <= network.positions, "data.text.context", problem)?;
        let tokens = text.tokenizer.vocabulary();
        let problem = format!(
            "the tokenizer has {tokens} tokens, but the base model has embeddings for {}: use the tokenizer.json that was \
            published with the model",
            network.vocabulary
        );
        require(tokens <= network.vocabulary, "data.text.tokenizer.vocabulary", problem)?;
        // Whether one text fits in memory depends on the device and precision, so each node checks that itself.
        if self.microbatch_size() == 1 {
            return Ok(());
        }
        check_memory(self.microbatch_size(), text.context, network.vocabulary)
    }

    fn parameters(&self, _: u64, _: u64) -> Option<u64> {
        adapters::parameters(&self.resolved.network, &self.lora)
    }

    fn layout(&self, _: usize, _: usize) -> ParameterLayout {
        adapters::layout(&self.resolved.network, &self.lora)
    }

    fn trained_by(&self) -> TrainedBy<'_> {
        TrainedBy::Libtorch
    }

    fn memory(&self, data: &DataSpec) -> Memory {
        let network = &self.resolved.network;
        let sizes = [network.layers, network.width, network.hidden, self.microbatch_size()];
        Memory {
            microbatch: Some(microbatch_bytes(sizes, 1.0, data)),
            frozen: network.parameter_count().saturating_mul(4),
            // The cached output of the blocks before the first adapter.
            cached_per_record: match (self.lora.blocks(network.layers).start, &data.text) {
                (1.., Some(text)) => 4 * u64::from(text.context) * u64::from(network.width),
                _ => 0,
            },
        }
    }

    /// In the description, "It can repeat texts" refers to the fine-tuned model: the base model with the adapters.
    fn describe(&self, _: usize) -> String {
        format!(
            "adapters of rank {} on the pretrained language model {}, which this agency holds; the base model is \
             neither changed nor transmitted. It can repeat texts that it was trained on",
            self.lora.rank,
            describe_base(
                &self.base,
                self.resolved.weights().next().map_or("", |file| &file.sha256)
            )
        )
    }

    fn export(&self, _: &DataSpec) -> Export<'_> {
        let transposed = self.resolved.network.kind == DecoderKind::Gpt2;
        let base = Some((self.base.as_str(), self.resolved.revision.as_deref()));
        Export::Adapters(AdapterExport { lora: &self.lora, base, task: "CAUSAL_LM", transposed })
    }
}

impl Pretrained {
    /// Whether a node that has both trainers chooses the transformers trainer, to save memory.
    #[must_use]
    pub fn prefers_transformers(&self, data: &DataSpec) -> bool {
        self.resolved.network.parameter_count() >= LARGE_BASE_MODEL_PARAMETERS
            || self.has_long_texts(data)
    }
}

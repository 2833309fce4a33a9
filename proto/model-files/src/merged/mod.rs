//! Merges a tuned language model's adapters into a copy of its base model, which transformers loads without PEFT.
//!
//! The copy keeps the base model's file and tensor names, so that other tools for published models read it too. This
//! module downloads nothing and needs no trainer.

mod adapters;
mod shard;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use aws_lc_rs::digest;
use serde_json::Value;
use tributary_job::family::pretrained::BaseFiles;
use tributary_job::spec::TokenizerSpec;

use self::adapters::Adapters;
use self::shard::Shard;
use crate::description::{EXPORTED_KEYS, KEY_JOB};
use crate::export::{ExportError, ModelFile, read_with_metadata};
use crate::provenance::PRIVACY_STATEMENT;
use crate::{ModelDescription, card, hugging_face};

const TOKENIZER: &str = "tokenizer.json";

/// The list of a sharded model's weight files.
const INDEX: &str = "model.safetensors.index.json";

/// The files of a base model that are copied if they exist.
const OPTIONAL_FILES: [&str; 12] = [
    "tokenizer_config.json",
    "special_tokens_map.json",
    "added_tokens.json",
    "tokenizer.model",
    "spiece.model",
    "vocab.json",
    "merges.txt",
    "chat_template.jinja",
    "generation_config.json",
    "preprocessor_config.json",
    "LICENSE",
    "NOTICE",
];

/// A model cannot be merged.
#[derive(Debug, thiserror::Error)]
pub enum MergeError {
    /// A file cannot be read or written.
    #[error(transparent)]
    Export(#[from] ExportError),
    /// The model is not of a kind that can be merged.
    #[error(
        "only a tuned language model without personalised layers can be merged: export this model without merging"
    )]
    Unsupported,
    /// A file or folder has unsuitable content.
    #[error("{path}: {problem}")]
    Content {
        /// The file or folder.
        path: PathBuf,
        /// The problem and its remedy.
        problem: String,
    },
}

impl MergeError {
    fn content(path: &Path, problem: impl ToString) -> Self {
        Self::Content { path: path.to_owned(), problem: problem.to_string() }
    }
}

/// A tuned language model that can be merged into its base.
#[derive(Debug)]
pub struct TunedModel {
    path: PathBuf,
    description: ModelDescription,
    file: ModelFile,
}

impl TunedModel {
    /// Reads a model file.
    ///
    /// # Errors
    /// If the file is invalid, or holds another kind of model.
    pub fn open(path: &Path) -> Result<Self, MergeError> {
        let (description, file) = read_with_metadata(path)?;
        if !description.model.tunes_language_model() || !description.personal.is_empty() {
            return Err(MergeError::Unsupported);
        }
        Ok(Self { path: path.to_owned(), description, file })
    }

    /// Returns the base model's name, commit and files.
    ///
    /// # Errors
    /// [`MergeError::Unsupported`] if the model has no pinned base.
    pub fn base(&self) -> Result<BaseFiles<'_>, MergeError> {
        self.description.model.base_files().ok_or(MergeError::Unsupported)
    }

    /// Writes the merged model into the folder `out`, with the base model's tokenizer and chat template, and with the
    /// model card and privacy statement that lie beside the model file. `base` is the base model's folder. The
    /// configuration is written last, so an interrupted call leaves nothing that loads.
    ///
    /// # Errors
    /// If `out` is not empty, those documents belong to another job, or the base model's files differ from those that
    /// were tuned.
    pub fn write_merged(&self, base: &Path, out: &Path) -> Result<(), MergeError> {
        check_output_folder(out)?;
        self.check_base(base)?;
        self.check_documents()?;
        let mut config = read_json(&base.join(hugging_face::FILE))?;
        let weights = self.base()?.files.iter().filter(|file| file.is_weights());
        let shards =
            weights.map(|file| Shard::open(base, &file.name)).collect::<Result<Vec<_>, _>>()?;
        let adapters = Adapters::new(&self.description, &self.file.parameters, &config, &shards)
            .map_err(|problem| MergeError::content(base, problem))?;
        fs::create_dir_all(out).map_err(ExportError::io(out))?;
        let mut metadata = self.file.metadata.clone();
        metadata.retain(|key, _| EXPORTED_KEYS.contains(&key.as_str()));
        metadata.insert("format".to_owned(), "pt".to_owned());
        let mut total_bytes = 0;
        for shard in &shards {
            total_bytes += shard.write_merged(&adapters, &metadata, out, &self.path)?;
        }
        if shards.iter().any(|shard| shard.name() != crate::provenance::MODEL) {
            write_json(&out.join(INDEX), &shard::index(&shards, total_bytes))?;
        }
        let documents = [card::JSON, card::MARKDOWN, PRIVACY_STATEMENT];
        let documents = documents.into_iter().map(|name| (name, self.path.with_file_name(name)));
        let base_files =
            OPTIONAL_FILES.into_iter().chain([TOKENIZER]).map(|name| (name, base.join(name)));
        for (name, source) in base_files.chain(documents).filter(|(_, source)| source.is_file()) {
            // `fs::copy` would keep the read-only permissions of a cached file.
            let content = fs::read(&source).map_err(ExportError::io(&source))?;
            fs::write(out.join(name), content).map_err(ExportError::io(out))?;
        }
        ask_for_full_precision(&mut config);
        write_json(&out.join(hugging_face::FILE), &config)
    }

    /// Checks that the documents beside the model file name its job. A later export into the same folder replaces them.
    fn check_documents(&self) -> Result<(), MergeError> {
        for (name, pointer) in [(card::JSON, "/job_hash"), (PRIVACY_STATEMENT, "/about/job_hash")] {
            let path = self.path.with_file_name(name);
            let document = read_json(&path).unwrap_or_default();
            let stated = document.pointer(pointer).and_then(Value::as_str);
            if stated.is_some() && stated != self.description.job.as_deref() {
                let problem = "describes the model of another job: export the model again, into a folder of its own";
                return Err(MergeError::content(&path, problem));
            }
        }
        Ok(())
    }

    /// Checks the hashes of the base model's configuration, weights and tokenizer.
    fn check_base(&self, base: &Path) -> Result<(), MergeError> {
        let tokenizer =
            self.description.data.text.iter().filter_map(|text| match &text.tokenizer {
                TokenizerSpec::File { sha256, .. } => Some((TOKENIZER, sha256)),
                TokenizerSpec::Bytes | TokenizerSpec::Characters { .. } => None,
            });
        let pinned = self.base()?.files.iter().map(|file| (file.name.as_str(), &file.sha256));
        for (name, expected) in tokenizer.chain(pinned) {
            let path = base.join(name);
            // The names come from the model file, and are also used in the output folder.
            let is_plain_name = Path::new(name).file_name().is_some_and(|last| last == name);
            if !is_plain_name || file_sha256(&path).map_err(ExportError::io(&path))? != *expected {
                let problem =
                    "is not the file that the model was tuned with: use the original base model";
                return Err(MergeError::content(&path, problem));
            }
        }
        Ok(())
    }
}

/// Returns the hash of the job whose adapters were merged into a pretrained model, if any. `path` is the model's folder or
/// one of its weight files. These files state the hash, so a copy without the model card is recognised too.
#[must_use]
pub fn merged_job(path: &Path) -> Option<String> {
    let of_file = |file: &Path| {
        let name = file.file_name()?.to_str().filter(|name| name.ends_with(".safetensors"))?;
        let mut metadata = Shard::open(file.parent()?, name).ok()?.metadata;
        // The model file of a job also describes the model.
        let is_merged = metadata.keys().all(|key| EXPORTED_KEYS.contains(&key.as_str()));
        metadata.remove(KEY_JOB).filter(|_| is_merged)
    };
    if path.is_file() {
        return of_file(path);
    }
    fs::read_dir(path).ok()?.find_map(|file| of_file(&file.ok()?.path()))
}

/// Returns the hash of the job that the header of a safetensors file names.
#[must_use]
pub fn job_of_weights(file: &Path) -> Option<String> {
    header_of_weights(file)?.remove(KEY_JOB)
}

/// Returns the texts in the header of a safetensors file.
pub(crate) fn header_of_weights(file: &Path) -> Option<BTreeMap<String, String>> {
    Some(Shard::open(file.parent()?, file.file_name()?.to_str()?).ok()?.metadata)
}

/// Checks that the folder for a merged model is empty or does not exist.
///
/// # Errors
/// If it has files, or is not a folder.
pub fn check_output_folder(out: &Path) -> Result<(), MergeError> {
    let entries = tributary_files::if_exists(fs::read_dir(out)).map_err(ExportError::io(out))?;
    if entries.is_some_and(|mut entries| entries.next().is_some()) {
        return Err(MergeError::content(out, "already contains files: specify a new folder"));
    }
    Ok(())
}

/// Makes transformers load 32-bit floats by default. Rounding to 16 bits would lose much of a small adapter's effect.
fn ask_for_full_precision(config: &mut Value) {
    let Some(settings) = config.as_object_mut() else { return };
    for (key, value) in settings {
        match key.as_str() {
            "dtype" | "torch_dtype" => *value = "float32".into(),
            _ => ask_for_full_precision(value),
        }
    }
    // transformers may load a composite model's text part alone. Where a part states no type, it takes that of the
    // first tensor.
    if let Some(part) = config.as_object_mut().filter(|part| part.contains_key("model_type")) {
        part.insert("dtype".to_owned(), "float32".into());
    }
}

fn read_json(path: &Path) -> Result<Value, MergeError> {
    let text = fs::read(path).map_err(ExportError::io(path))?;
    serde_json::from_slice(&text).map_err(|error| MergeError::content(path, error))
}

fn write_json(path: &Path, value: &Value) -> Result<(), MergeError> {
    Ok(fs::write(path, format!("{value:#}\n")).map_err(ExportError::io(path))?)
}

fn file_sha256(path: &Path) -> std::io::Result<String> {
    let (mut file, mut buffer) = (File::open(path)?, vec![0; 1 << 20]);
    let mut hash = digest::Context::new(&digest::SHA256);
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hex::encode(hash.finish())),
            count => hash.update(buffer.get(..count).unwrap_or_default()),
        }
    }
}

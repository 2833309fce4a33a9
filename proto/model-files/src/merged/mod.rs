//! Merges a tuned language model's adapters into a copy of its base model, which transformers loads without PEFT.
//!
//! The copy keeps the base model's file and tensor names, so that other tools for published models read it too. This
//! module downloads nothing and needs no trainer.

mod adapters;
mod base;
mod chat;
mod generation;
mod shard;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use tributary_files::base_model::{CHAT_TEMPLATE, CONFIG, GENERATION_CONFIG, INDEX, WEIGHTS};
use tributary_job::family::pretrained::BaseFiles;

use self::adapters::Adapters;
use self::base::Base;
use self::generation::Generation;
pub use self::generation::stop_tokens;
use self::shard::Shard;
use crate::ModelDescription;
use crate::description::{EXPORTED_KEYS, KEY_JOB};
use crate::export::{ExportError, ModelFile, read_file, read_with_metadata};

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
    pub(crate) fn content(path: &Path, problem: impl ToString) -> Self {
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

    /// Writes the merged model into the folder `out`, with the base model's tokenizer and companion files, and with
    /// generation settings for the job. `folder` has the base model's files. The configuration is written last, so an
    /// interrupted call leaves nothing that loads. Returns the warnings for the user.
    pub(crate) fn write_merged(
        &self,
        folder: &Path,
        out: &Path,
    ) -> Result<Vec<String>, MergeError> {
        check_output_folder(out)?;
        let text = self.description.data.text.as_ref().ok_or(MergeError::Unsupported)?;
        let base = Base::open(&self.description, folder)?;
        let (generation, template) = (Generation::new(text, &base)?, chat::template(text, &base)?);
        let shards = self.open_shards(folder)?;
        let adapters =
            Adapters::new(&self.description, &self.file.parameters, &base.config, &shards)
                .map_err(|problem| MergeError::content(folder, problem))?;
        fs::create_dir_all(out).map_err(ExportError::io(out))?;
        let mut metadata = self.file.metadata.clone();
        metadata.retain(|key, _| EXPORTED_KEYS.contains(&key.as_str()));
        metadata.insert("format".to_owned(), "pt".to_owned());
        let mut total_bytes = 0;
        for shard in &shards {
            total_bytes += shard.write_merged(&adapters, &metadata, out, &self.path)?;
        }
        if shards.iter().any(|shard| shard.name() != WEIGHTS) {
            write_json(&out.join(INDEX), &shard::index(&shards, total_bytes))?;
        }
        for (name, source) in &base.files {
            // `fs::copy` would keep the read-only permissions of a cached file.
            write_file(&out.join(name), &read_file(source)?)?;
        }
        if let Some(template) = template {
            // transformers prefers this file to a template in the tokenizer's settings.
            write_file(&out.join(CHAT_TEMPLATE), template.as_bytes())?;
        }
        write_json(&out.join(GENERATION_CONFIG), &generation.settings)?;
        let mut config = base.config.clone();
        ask_for_full_precision(&mut config);
        if let Some(settings) = config.as_object_mut() {
            // transformers' pipelines would take sampling settings and prefixes from here.
            settings.remove("task_specific_params");
        }
        write_json(&out.join(CONFIG), &config)?;
        Ok(base.warnings.iter().cloned().chain(generation.warning).collect())
    }

    /// Finds the base model's weights in `folder`, and checks their hashes.
    fn open_shards(&self, folder: &Path) -> Result<Vec<Shard>, MergeError> {
        let mut shards = Vec::new();
        for file in self.base()?.files.iter().filter(|file| file.is_weights()) {
            // The name comes from the model file, and is also used in the output folder.
            if Path::new(&file.name).file_name().is_none_or(|last| last != file.name.as_str()) {
                let problem = format!("{:?} is not a valid file name", file.name);
                return Err(MergeError::content(&self.path, problem));
            }
            shards.push(Shard::open(base::require(folder, file)?, &file.name)?);
        }
        Ok(shards)
    }
}

/// Returns the hash of the job whose adapters were merged into a pretrained model, if any. `path` is the model's folder or
/// one of its weight files. These files state the hash, so a copy without the model card is recognised too.
#[must_use]
pub fn merged_job(path: &Path) -> Option<String> {
    let of_file = |file: &Path| {
        let name = file.file_name()?.to_str().filter(|name| name.ends_with(".safetensors"))?;
        let mut metadata = Shard::open(file.to_owned(), name).ok()?.metadata;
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
    Some(Shard::open(file.to_owned(), file.file_name()?.to_str()?).ok()?.metadata)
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
    write_file(path, format!("{value:#}\n").as_bytes())
}

fn write_file(path: &Path, content: &[u8]) -> Result<(), MergeError> {
    let write = || {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(path, content)
    };
    Ok(write().map_err(ExportError::io(path))?)
}

//! Finds a base model's files by their hashes, so that a download, a hub cache and a node's assets serve alike.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use aws_lc_rs::digest;
use serde_json::Value;
use tributary_files::base_model::{CONFIG, TOKENIZER, is_companion, list_companions};
use tributary_job::family::pretrained::PublicFile;
use tributary_job::spec::TokenizerSpec;

use super::{MergeError, read_json};
use crate::ModelDescription;
use crate::export::ExportError;

/// The files of a tuned model's base, apart from its weights.
#[derive(Debug)]
pub(super) struct Base {
    /// The content of the configuration.
    pub config: Value,
    /// The location of the tokenizer and of each companion file, by its path in a model's folder.
    pub files: BTreeMap<String, PathBuf>,
    /// The companion files that are missing or have changed.
    pub warnings: Vec<String>,
}

impl Base {
    /// Finds the files in `folder`. The configuration and the tokenizer must be the pinned ones.
    pub fn open(model: &ModelDescription, folder: &Path) -> Result<Self, MergeError> {
        let pinned = model.model.base_files().ok_or(MergeError::Unsupported)?.files;
        let config = pinned.iter().find(|file| file.is_config()).ok_or(MergeError::Unsupported)?;
        let config = require(folder, config)?;
        let mut base =
            Self { config: read_json(&config)?, files: BTreeMap::new(), warnings: Vec::new() };
        if let Some(TokenizerSpec::File { sha256, .. }) =
            model.data.text.as_ref().map(|text| &text.tokenizer)
        {
            let file = PublicFile { name: TOKENIZER.into(), bytes: 0, sha256: sha256.clone() };
            base.files.insert(file.name.clone(), require(folder, &file)?);
        }
        // Names can be trusted only in the model's own folder. A node's assets hold the files of several models.
        if config == folder.join(CONFIG) {
            let names = list_companions(folder).map_err(ExportError::io(folder))?;
            base.files.extend(names.into_iter().map(|name| (name.clone(), folder.join(name))));
        } else if model.model.companions().is_empty() {
            base.warnings.push(
                "the export lacks the base model's tokenizer settings, chat template and licence, because the job does \
                 not list them: merge with the base model's own folder to include them"
                    .to_owned(),
            );
        }
        for file in model.model.companions() {
            base.add_companion(folder, file);
        }
        Ok(base)
    }

    /// Reads one of the base's JSON files. Returns null if the base lacks it.
    pub fn json(&self, name: &str) -> Result<Value, MergeError> {
        self.files.get(name).map_or(Ok(Value::Null), |path| read_json(path))
    }

    fn add_companion(&mut self, folder: &Path, file: &PublicFile) {
        let (name, shown) = (&file.name, folder.display());
        let warning = match find(folder, file) {
            // The path comes from the model file, and is also used in the output folder.
            _ if !is_companion(name) => {
                format!("the export lacks {name:?}, which is not a kind of file that is copied")
            }
            Some(path) => {
                self.files.insert(name.clone(), path);
                return;
            }
            None if self.files.contains_key(name) => {
                format!("the export has the {name} of {shown}, which differs from the pinned one")
            }
            None => format!("the export lacks the base model's {name}, which is not in {shown}"),
        };
        self.warnings.push(warning);
    }
}

/// Finds a file without which a model cannot be merged.
pub(super) fn require(folder: &Path, file: &PublicFile) -> Result<PathBuf, MergeError> {
    find(folder, file).ok_or_else(|| {
        let path = folder.join(&file.name);
        let problem = if path.exists() {
            "is not the file that the model was tuned with: use the original base model"
        } else {
            "is missing, also under any other name: fetch the base model, or name the folder with its files"
        };
        MergeError::content(&path, problem)
    })
}

/// Finds a file under its own name, or else under any name. A stated size of 0 stands for an unknown one.
fn find(folder: &Path, file: &PublicFile) -> Option<PathBuf> {
    let has_content = |path: &PathBuf| file_sha256(path).is_ok_and(|hash| hash == file.sha256);
    let renamed = || {
        let paths = fs::read_dir(folder).ok()?.flatten().map(|entry| entry.path());
        let sizes = paths.filter_map(|path| Some((path.metadata().ok()?.len(), path)));
        let mut candidates: Vec<_> =
            sizes.filter(|(bytes, _)| file.bytes == 0 || *bytes == file.bytes).collect();
        // Small files come first, so that a tokenizer is found without reading any weights.
        candidates.sort();
        candidates.into_iter().map(|(_, path)| path).find(has_content)
    };
    let usual_names = [file.name.clone(), file.asset_name()].map(|name| folder.join(name));
    usual_names.into_iter().find(has_content).or_else(renamed)
}

pub(super) fn file_sha256(path: &Path) -> std::io::Result<String> {
    if !path.is_file() {
        return Err(std::io::ErrorKind::NotFound.into());
    }
    let (mut file, mut buffer) = (File::open(path)?, vec![0; 1 << 20]);
    let mut hash = digest::Context::new(&digest::SHA256);
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hex::encode(hash.finish())),
            count => hash.update(buffer.get(..count).unwrap_or_default()),
        }
    }
}

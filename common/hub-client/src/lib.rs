//! Locates pretrained models by name: in a local directory, in the Hugging Face cache, or on the model hub or a mirror.
//!
//! A download is checked against its SHA-256 whenever the caller supplies one.
//!
//! The official Rust client, `hf-hub` 1.0, depends on tokio, which the simulator's library must not link.

#![warn(clippy::indexing_slicing)]

mod cache;
mod client;
mod http;
mod incomplete;
mod role;
mod settings;

use std::path::{Path, PathBuf};

use serde_json::Value;
use tributary_files::base_model::INDEX;

pub use cache::cached_file;
pub use client::Client;
pub use incomplete::{ExpectedFile, copy_verified};
pub use role::{is_encoder, refuse_unsupported};
pub use settings::MAX_DOWNLOAD_VARIABLE;
pub use tributary_files::base_model::{
    CHAT_TEMPLATE, CONFIG, GENERATION_CONFIG, MODULES, PREPROCESSOR_CONFIG, PROMPTS_CONFIG,
    SENTENCE_CONFIG, TOKENIZER, TOKENIZER_CONFIG, VOCABULARY, WEIGHTS, list_companions,
};

/// Maximum size of a configuration file, in bytes.
const MAX_CONFIG_BYTES: u64 = 64 << 20;

/// An error in locating or downloading a model.
#[derive(Debug, thiserror::Error)]
pub enum HubError {
    /// The name is neither a valid model name nor a directory.
    #[error("{0:?} is neither a model name, such as distilbert/distilgpt2, nor a local folder")]
    Name(String),
    /// No job can use a model of this kind.
    #[error("{name} is {kind}, which is not supported: choose {remedy}")]
    Unsupported {
        /// The model's name or folder.
        name: String,
        /// What the model is.
        kind: String,
        /// What to choose instead.
        remedy: &'static str,
    },
    /// The hub does not have a file.
    #[error(
        "{url}: not found (HTTP status 404); check the model's name, and that it has this file"
    )]
    Missing {
        /// The requested URL.
        url: String,
    },
    /// The model is private or gated. The hub answers in the same way if it does not exist.
    #[error("{url}: access denied (HTTP status {status}); check the model's name. {}", access_advice(*has_token))]
    Denied {
        /// The requested URL.
        url: String,
        /// 401 or 403.
        status: u16,
        /// Whether an access token was sent.
        has_token: bool,
    },
    /// Offline mode forbids the request.
    #[error(
        "{url}: not downloaded yet, and HF_HUB_OFFLINE or TRANSFORMERS_OFFLINE is set; unset both, or use a folder with \
         the model's files"
    )]
    Offline {
        /// The URL that would have been requested.
        url: String,
    },
    /// The downloads exceed the configured limit, in MiB.
    #[error(
        "the model is larger than the limit of {0} MiB that {MAX_DOWNLOAD_VARIABLE} sets for downloads"
    )]
    TooLarge(u64),
    /// The hub returned an error or is unreachable.
    #[error("{url}: {problem}")]
    Http {
        /// The requested URL.
        url: String,
        /// The failure and its remedy.
        problem: String,
    },
    /// A file is inaccessible or does not have the expected content.
    #[error("{path}: {problem}")]
    File {
        /// The file.
        path: PathBuf,
        /// A description of the problem.
        problem: String,
    },
}

fn access_advice(has_token: bool) -> &'static str {
    if has_token {
        "If the model is gated, accept its terms on the hub with the account that owns your token"
    } else {
        "If the model is gated or private, run `hf auth login` or set HF_TOKEN. A token is sent only to an https:// hub"
    }
}

impl HubError {
    pub(crate) fn file(path: &Path, problem: impl ToString) -> Self {
        Self::File { path: path.to_owned(), problem: problem.to_string() }
    }
}

/// A model whose files are available locally.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Model {
    /// The directory that contains the files.
    pub folder: PathBuf,
    /// The hub commit, for a model from the hub.
    pub revision: Option<String>,
    /// The licence stated in the model card: its identifier or, for a custom licence, its name and link.
    pub licence: Option<String>,
}

/// Finds a model in a local directory or the Hugging Face cache, or downloads it into `store`. `check` validates the
/// model's configuration before the weights are downloaded, and `on_progress` receives progress messages. `revision` is
/// a commit; without one, a model that is not cached is downloaded at its newest commit.
///
/// With a `revision`, the hub is not asked about a model that is at hand, so its companion files may be missing.
///
/// # Errors
/// [`HubError`].
pub fn find(
    (name, revision): (&str, Option<&str>),
    store: &Path,
    check: &dyn Fn(&Value) -> Result<(), String>,
    on_progress: &mut dyn FnMut(&str),
) -> Result<Model, HubError> {
    let commit = revision
        .filter(|commit| is_commit(commit) && is_model_name(name) && !Path::new(name).is_dir());
    let at_hand = commit.and_then(|commit| {
        client::earlier_download(store, name, commit)
            .or_else(|| cache::cached_model(name, revision))
    });
    at_hand.map_or_else(|| find_whole((name, revision), store, check, on_progress), Ok)
}

/// Like [`find`], but always downloads the companion files that are missing, such as the licence, which transformers
/// leaves out of its cache. If the hub cannot be asked for them, `on_progress` is told.
///
/// # Errors
/// [`HubError`].
pub fn find_whole(
    (name, revision): (&str, Option<&str>),
    store: &Path,
    check: &dyn Fn(&Value) -> Result<(), String>,
    on_progress: &mut dyn FnMut(&str),
) -> Result<Model, HubError> {
    let folder = Path::new(name);
    if folder.is_dir() {
        return Ok(Model {
            folder: folder.to_owned(),
            revision: None,
            licence: cache::read_licence(folder),
        });
    }
    if !is_model_name(name) {
        return Err(HubError::Name(name.to_owned()));
    }
    if let Some(revision) = revision.filter(|revision| !is_commit(revision)) {
        return Err(HubError::file(
            folder,
            format!("{revision:?} is not a commit of 40 hex digits"),
        ));
    }
    let Some(cached) = cache::cached_model(name, revision) else {
        return Client::from_env()?.download((name, revision), store, check, on_progress);
    };
    let commit = cached.revision.as_deref();
    let completed = Client::from_env()
        .and_then(|client| client.download((name, commit), store, &|_| Ok(()), on_progress));
    Ok(completed.unwrap_or_else(|_| {
        on_progress(&format!(
            "the cached copy of {name} may lack its licence and other small files, because the hub could not be queried"
        ));
        cached
    }))
}

/// Returns the folder in which a researcher's commands store the models that they download.
pub fn download_folder() -> PathBuf {
    let path_from_env =
        |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let cache =
        path_from_env("XDG_CACHE_HOME").or_else(|| Some(path_from_env("HOME")?.join(".cache")));
    cache.unwrap_or_else(std::env::temp_dir).join("tributary").join("models")
}

/// Whether `text` is a commit: 40 hex digits.
pub fn is_commit(text: &str) -> bool {
    text.len() == 40 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Whether a folder has a model's configuration, its weights and the file that `input_file` names.
fn is_complete(folder: &Path) -> bool {
    let exists = |file: &str| folder.join(file).is_file();
    let has_weights =
        list_weight_files(folder).is_ok_and(|files| files.iter().all(|file| exists(file)));
    has_weights && read_json(&folder.join(CONFIG)).is_ok_and(|config| exists(input_file(&config)))
}

/// Returns the name of the file that defines a model's inputs: the tokenizer, amino acid vocabulary or image
/// preprocessor.
pub fn input_file(config: &Value) -> &'static str {
    let reads_images = config.get("vocab_size").is_none()
        && ["image_size", "num_channels"].iter().any(|key| config.get(key).is_some());
    match config.get("model_type").and_then(Value::as_str) {
        Some("esm") => VOCABULARY,
        _ if reads_images => PREPROCESSOR_CONFIG,
        _ => TOKENIZER,
    }
}

/// Whether `name` is a valid hub model name, `model` or `owner/model`. Each part has at most 96 characters, and starts
/// and ends with a letter, digit or underscore.
pub fn is_model_name(name: &str) -> bool {
    let is_part = |part: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let ends = [part.chars().next(), part.chars().last()];
        part.len() <= 96
            && part.chars().all(is_allowed)
            && ends.iter().all(|end| end.is_some_and(|c| c.is_ascii_alphanumeric() || c == '_'))
    };
    match name.split_once('/') {
        Some((owner, model_name)) => is_part(owner) && is_part(model_name),
        None => is_part(name),
    }
}

/// Lists the files of the model in `folder` that a download fetches.
///
/// # Errors
/// If the folder has no configuration or no weights.
pub fn list_files(folder: &Path) -> Result<Vec<String>, HubError> {
    let config = read_json(&folder.join(CONFIG))?;
    let mut files = list_companions(folder).map_err(|error| HubError::file(folder, error))?;
    files.retain(|file| file != input_file(&config));
    files.extend([CONFIG, input_file(&config)].map(str::to_owned));
    files.extend(folder.join(INDEX).is_file().then(|| INDEX.to_owned()));
    files.extend(list_weight_files(folder)?);
    Ok(files)
}

/// Lists a model's weight files: the single file, or the shards named in its index.
///
/// # Errors
/// If there are none, or the index cannot be read.
pub fn list_weight_files(folder: &Path) -> Result<Vec<String>, HubError> {
    if folder.join(WEIGHTS).is_file() {
        return Ok(vec![WEIGHTS.to_owned()]);
    }
    let index = folder.join(INDEX);
    if index.is_file() {
        shard_names(&read_json(&index)?)
            .ok_or_else(|| HubError::file(&index, "lists no weight files"))
    } else {
        Err(HubError::file(
            folder,
            "has no model.safetensors; convert a model in another format with transformers: \
             `model.save_pretrained(FOLDER)`",
        ))
    }
}

/// Returns the distinct shard names in an index. Returns `None` if there are none, or if one contains a path separator
/// or does not end in `.safetensors`.
fn shard_names(index: &Value) -> Option<Vec<String>> {
    let map = index.get("weight_map")?.as_object()?;
    let names: std::collections::BTreeSet<&str> = map.values().filter_map(Value::as_str).collect();
    let is_plain = |name: &&str| name.ends_with(".safetensors") && !name.contains(['/', '\\']);
    (!names.is_empty() && names.iter().all(is_plain))
        .then(|| names.into_iter().map(str::to_owned).collect())
}

/// Reads a JSON configuration file.
///
/// # Errors
/// If the file is missing, too large or not valid JSON.
pub fn read_json(path: &Path) -> Result<Value, HubError> {
    let file_error = |problem: &dyn ToString| HubError::file(path, problem.to_string());
    let length = path.metadata().map_err(|e| file_error(&e))?.len();
    if length > MAX_CONFIG_BYTES {
        return Err(file_error(&"is too long for a configuration file"));
    }
    let text = std::fs::read(path).map_err(|e| file_error(&e))?;
    serde_json::from_slice(&text).map_err(|e| file_error(&e))
}

#[cfg(test)]
mod tests;

//! The files of a base model that training does not read, but that a copy of the model needs: the tokenizer's settings,
//! chat templates, generation settings and licences. A job lists them by hash from manifest version 15.

use serde_json::Value;

use super::PublicFile;
use crate::family::ModelSpec;
use crate::validation::{SpecError, require};

/// Maximum number of companion files.
const MAX_FILES: usize = 64;

/// Maximum size of a companion file.
const MAX_BYTES: u64 = 64 << 20;

impl ModelSpec {
    /// Returns the base model's companion files. The list is empty if the job has not pinned any.
    pub fn companions(&self) -> &[PublicFile] {
        match self {
            Self::Pretrained(model) => &model.resolved.companions,
            Self::Transformers(model) => &model.resolved.companions,
            Self::Encoder(model) => model.origin.as_ref().map_or(&[], |origin| &origin.companions),
            _ => &[],
        }
    }

    /// Removes the list of the base model's companion files.
    pub fn clear_companions(&mut self) {
        match self {
            Self::Pretrained(model) => model.resolved.companions.clear(),
            Self::Transformers(model) => model.resolved.companions.clear(),
            Self::Encoder(model) => {
                model.origin.iter_mut().for_each(|from| from.companions.clear())
            }
            _ => {}
        }
    }
}

/// Returns the tokens at which a base model stops in transformers, given its generation settings and its configuration.
pub fn published_stop_tokens(generation: &Value, config: &Value) -> Vec<u32> {
    let stop_tokens = |settings: &Value| -> Vec<u32> {
        let Some(ids) = settings.get("eos_token_id") else { return Vec::new() };
        let ids = ids.as_array().map_or(std::slice::from_ref(ids), Vec::as_slice);
        ids.iter().filter_map(|id| u32::try_from(id.as_u64()?).ok()).collect()
    };
    // A model that also reads images, such as Qwen3.5, has the settings of its decoder in `text_config`.
    let sources = [generation, config].into_iter().chain(config.get("text_config"));
    sources.map(stop_tokens).find(|ids| !ids.is_empty()).unwrap_or_default()
}

/// Checks the number, paths and sizes of companion files. A path may begin with one folder.
pub(in crate::family) fn check_companions(
    field: &str,
    files: &[PublicFile],
) -> Result<(), SpecError> {
    require(files.len() <= MAX_FILES, field, format!("may list {MAX_FILES} files"))?;
    for file in files {
        for name in file.name.splitn(2, '/') {
            PublicFile { name: name.to_owned(), ..file.clone() }.check(field)?;
        }
        let is_unique = files.iter().filter(|other| other.name == file.name).count() == 1;
        let problem = format!("{:?} is listed twice, or is larger than 64 MiB", file.name);
        require(is_unique && file.bytes <= MAX_BYTES, field, problem)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_companion_stays_within_its_folder() {
        let check = |name: &str| {
            let file = PublicFile { name: name.to_owned(), bytes: 1, sha256: "ab".repeat(32) };
            check_companions("companions", &[file]).is_ok()
        };
        assert!(check("LICENSE") && check("1_Pooling/config.json"));
        assert!(!["../LICENSE", "/LICENSE", "a/b/c", "a/..", "a/"].into_iter().any(check));
    }
}

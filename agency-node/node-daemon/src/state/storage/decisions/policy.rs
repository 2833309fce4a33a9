//! Reads the policy file for the copy, and replaces a policy file that is older than the copied one.

use std::path::{Path, PathBuf};
use std::{fs, io};

use tributary_files::{if_exists, sync_folder};

use crate::state::ledger_copy::CopiedDecisions;
use crate::state::storage::StorageError;

/// Returns the policy's text, if it can be read.
pub(super) fn read(data_dir: &Path) -> Option<String> {
    fs::read_to_string(locate(data_dir)).ok()
}

/// Puts the later of two different policies in force, and saves the other in the data directory. Returns what it did.
pub(super) fn adopt(
    data_dir: &Path,
    copied: &CopiedDecisions,
) -> Result<Option<String>, StorageError> {
    let (path, own) = (locate(data_dir), read(data_dir));
    let Some(text) = copied.decisions.policy.as_ref().filter(|text| own.as_ref() != Some(text))
    else {
        return Ok(None);
    };
    let save = |path: &Path, text: &str| {
        tributary_files::replace(path, text.as_bytes(), Some(tributary_files::PRIVATE))
    };
    let other = data_dir.join("policy.toml.earlier");
    let choose = || -> io::Result<String> {
        let modified = if_exists(path.metadata().and_then(|file| file.modified()))?;
        if modified.is_some_and(|modified| modified > copied.written) {
            save(&other, text)?;
            return Ok(format!(
                "none to the newer policy file (compare it with {})",
                other.display()
            ));
        }
        own.iter().try_for_each(|own| save(&other, own))?;
        save(&path, text)?;
        fs::File::open(&path)?.set_modified(copied.written)?;
        sync_folder(path.parent().unwrap_or(data_dir))?;
        Ok("the policy".to_owned())
    };
    choose().map(Some).map_err(|error| StorageError::Policy(path, error))
}

/// Reads only the policy's path from the settings, so that a mistake in another setting does not stop the copy.
fn locate(data_dir: &Path) -> PathBuf {
    let text = fs::read_to_string(data_dir.join("node.toml")).unwrap_or_default();
    let settings: toml::Table = toml::from_str(&text).unwrap_or_default();
    data_dir.join(settings.get("policy").and_then(toml::Value::as_str).unwrap_or("policy.toml"))
}

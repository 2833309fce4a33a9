//! Recognises the files of early 0.1.0 builds, which kept no list of written files.
//!
//! The next simulation in the same folder deletes the files that this module finds, so a file may be listed only if the
//! simulator certainly wrote it.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::Path;

use serde_json::Value;
use tributary_federation::error::SimulationError;
use tributary_federation::evidence::{JOB_LOG_FILE, MANIFEST, MODELS, SUMS};
use tributary_federation::tables::{synthetic, synthetic_text};
use tributary_model_files::export::read_description;
use tributary_model_files::hugging_face;

use super::{DATA, EVIDENCE, files};
use crate::{finish, summary};

/// Returns the paths, relative to `root`, of the files that an early build wrote there. Some of them may not exist.
pub fn names(root: &Path) -> Result<Vec<String>, SimulationError> {
    let mut found = files(root, &root.join(DATA))?;
    found.retain(|name| name.ends_with(".csv") && is_synthetic(&root.join(name)));
    if !has_summary(root) {
        return Ok(found);
    }
    found.extend(files(root, &root.join(EVIDENCE))?.into_iter().filter(|name| is_evidence(name)));
    // If `root` itself holds a manifest, the job log beside it is the user's own file and must not be deleted.
    let is_user_evidence = root.join(MANIFEST).is_file();
    let results = finish::FILES.iter().filter(|name| !is_user_evidence || **name != JOB_LOG_FILE);
    found.extend(results.map(|name| (*name).to_owned()));
    let model = root.join(finish::MODEL);
    if let (Ok(file), Ok(description)) = (fs::read(&model), read_description(&model)) {
        let companions =
            hugging_face::companion_files(&file, &description.model, &description.data)
                .unwrap_or_default();
        found.extend(companions.into_iter().map(|(name, _)| name.to_owned()));
    }
    Ok(found)
}

/// Returns whether the folder has a summary, which was the last file written before the report.
fn has_summary(root: &Path) -> bool {
    let text = fs::read(root.join(summary::FILE)).unwrap_or_default();
    let summary = serde_json::from_slice::<Value>(&text).unwrap_or_default();
    summary["record_head"]["hash"].is_string()
}

fn is_evidence(name: &str) -> bool {
    let name = name.strip_prefix(EVIDENCE).unwrap_or(name).trim_start_matches('/');
    let folder_patterns = [(SUMS, ".bin"), (MODELS, ".safetensors")];
    [MANIFEST, JOB_LOG_FILE].contains(&name)
        || folder_patterns
            .iter()
            .any(|(folder, extension)| name.starts_with(folder) && name.ends_with(extension))
}

/// Returns whether the first 1000 bytes of a table match the output of the simulator's synthetic data generators.
fn is_synthetic(table: &Path) -> bool {
    let mut start = Vec::new();
    let read = File::open(table).and_then(|file| file.take(1000).read_to_end(&mut start));
    let start = String::from_utf8_lossy(&start);
    read.is_ok() && (synthetic::is_synthetic(&start) || synthetic_text::is_synthetic(&start))
}

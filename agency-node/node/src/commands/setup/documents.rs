//! The step of `tributary node setup` that converts a folder of documents, so that the daemon reads only plain text.

use std::path::{Path, PathBuf};

use tributary_convert::{Options, documents};
use tributary_data::source::Pattern;
use tributary_model_files::provenance::sha256;

use crate::data_dir::DataDir;
use crate::datasets::converted::convert_command;
use crate::datasets::location;
use crate::state::storage::DatasetRow;

/// Returns the path to register for the absolute `path`: itself, or the up-to-date folder of its documents' texts.
pub(super) fn readable_path(
    dir: &DataDir,
    path: PathBuf,
    pattern: Option<&Pattern>,
    datasets: &[DatasetRow],
) -> anyhow::Result<PathBuf> {
    let is_registered =
        |path: &Path| datasets.iter().any(|row| location::is_same(Path::new(&row.path), path));
    let parent = location::absolute(dir.path())?.join("documents");
    // The folder keeps its name, from which the dataset's is derived. The hash separates folders with the same name.
    let texts_of = |path: &Path| {
        let hash: String = sha256(path.as_os_str().as_encoded_bytes()).chars().take(12).collect();
        parent.join(hash).join(path.file_name().unwrap_or_default())
    };
    // The documents may be registered under the path to which a link leads.
    let texts = Some(texts_of(&location::resolve(&path))).filter(|texts| is_registered(texts));
    let texts = texts.unwrap_or_else(|| texts_of(&path));
    if is_registered(&path)
        || !(is_registered(&texts) || documents::needs_conversion(&path, pattern))
    {
        return Ok(path);
    }
    let command = convert_command(&path, &texts);
    let python = std::env::var_os("TRIBUTARY_PYTHON").map(PathBuf::from);
    documents::convert_with_card(&Options { file: path, python, ..Options::default() }, &texts)?;
    println!("jobs read these texts; whenever the documents change, run `{command}`");
    Ok(texts)
}

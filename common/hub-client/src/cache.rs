//! Reads the Hugging Face cache, so that models downloaded by other tools need not be downloaded again.

use std::path::{Path, PathBuf};

use crate::settings::cache_folder;
use crate::{Model, is_complete};

/// Returns a completely cached model at `revision`, or by default at the cached commit of `main`.
pub(crate) fn cached_model(name: &str, revision: Option<&str>) -> Option<Model> {
    let folder = model_folder(name)?;
    let main = || Some(std::fs::read_to_string(folder.join("refs/main")).ok()?.trim().to_owned());
    let revision = revision.map(str::to_owned).or_else(main)?;
    let folder = folder.join("snapshots").join(&revision);
    is_complete(&folder).then(|| Model {
        licence: read_licence(&folder),
        folder,
        revision: Some(revision),
    })
}

/// Returns the path of a model's file at a commit, if it is cached.
pub fn cached_file(name: &str, revision: &str, file: &str) -> Option<PathBuf> {
    let path = model_folder(name)?.join("snapshots").join(revision).join(file);
    path.is_file().then_some(path)
}

/// Returns a model's directory in the cache.
fn model_folder(name: &str) -> Option<PathBuf> {
    Some(cache_folder()?.join(format!("models--{}", name.replace('/', "--"))))
}

/// Reads the licence's identifier, such as `mit`, from the model card's front matter.
pub(crate) fn read_licence(folder: &Path) -> Option<String> {
    let card = std::fs::read_to_string(folder.join("README.md")).ok()?;
    let mut lines = card.lines().take(500);
    if lines.next()?.trim() != "---" {
        return None;
    }
    let lines = lines.take_while(|line| line.trim() != "---");
    let licence = { lines }.find_map(|line| line.strip_prefix("license:"))?;
    let licence = licence.trim().trim_matches(['"', '\'']);
    (!licence.is_empty()).then(|| licence.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn licence_is_read_only_from_the_front_matter() {
        let folder = tempfile::tempdir().unwrap();
        let licence_of = |text: &str| {
            std::fs::write(folder.path().join("README.md"), text).unwrap();
            read_licence(folder.path())
        };
        assert_eq!(
            licence_of("---\nlanguage: en\nlicense: \"mit\"\n---\n# A\n").as_deref(),
            Some("mit")
        );
        assert_eq!(licence_of("---\nlanguage: en\n---\nlicense: mit\n"), None);
        assert_eq!(licence_of("license: mit\n"), None);
    }
}

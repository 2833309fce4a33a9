//! Reads the Hugging Face cache, so that models downloaded by other tools need not be downloaded again.

use std::path::{Path, PathBuf};

use crate::settings::cache_folder;
use crate::{Model, is_complete};

/// Maximum length of the description of a licence that a job can hold.
const MAX_LICENCE_BYTES: usize = 256;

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

/// Reads the licence from the model card's front matter.
pub(crate) fn read_licence(folder: &Path) -> Option<String> {
    let card = std::fs::read_to_string(folder.join("README.md")).ok()?;
    let mut lines = card.lines().take(500);
    if lines.next()?.trim() != "---" {
        return None;
    }
    let lines: Vec<&str> = lines.take_while(|line| line.trim() != "---").collect();
    describe_licence(|key| {
        let mut rest = lines.iter();
        let value = rest.find_map(|line| line.strip_prefix(key)?.strip_prefix(':'))?.trim();
        // YAML puts a long text, or the first item of a list, on the next line.
        let next_line = rest.next().filter(|line| line.starts_with([' ', '-']));
        let value = if ["", ">-", ">"].contains(&value) { next_line? } else { value };
        Some(value.trim_start_matches([' ', '-']).trim().trim_matches(['"', '\'']))
    })
}

/// Describes a licence by its identifier, such as `mit`. A custom licence, whose identifier is `other`, is described by
/// its name and link. `field` returns a field of the model card's metadata.
pub(crate) fn describe_licence<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Option<String> {
    let field = |key: &str| field(key).filter(|value| !value.is_empty());
    let identifier = field("license")?;
    if identifier != "other" {
        return Some(identifier.to_owned());
    }
    let name = field("license_name").unwrap_or(identifier);
    let with_link = field("license_link").map(|link| format!("{name} ({link})"));
    Some(
        with_link.filter(|text| text.len() <= MAX_LICENCE_BYTES).unwrap_or_else(|| name.to_owned()),
    )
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
        let custom = "---\nlicense: other\nlicense_name: own\nlicense_link: >-\n  https://a.example/b\n---\n";
        assert_eq!(licence_of(custom).as_deref(), Some("own (https://a.example/b)"));
    }
}

//! The manifest of a folder: SHA-256 of every file, in the format of `sha256sum -c`.

use std::fs;
use std::path::Path;

use anyhow::Result;
use tributary_installer::digest::{has_digest, sha256_file};
use tributary_installer::files;

/// Name of the manifest in its folder.
pub const NAME: &str = "MANIFEST";

/// Writes the manifest of everything below `dir` and returns its text. The files are sorted by path.
pub fn write(dir: &Path) -> Result<String> {
    let mut text = String::new();
    for path in files::list_recursively(dir)?.iter().filter(|path| **path != dir.join(NAME)) {
        text += &format!("{}  {}\n", sha256_file(path)?, path.strip_prefix(dir)?.display());
    }
    files::write(&dir.join(NAME), &text)?;
    Ok(text)
}

/// Returns whether every file in the manifest exists with its digest. An empty or missing manifest gives false.
pub fn is_intact(dir: &Path) -> bool {
    let text = fs::read_to_string(dir.join(NAME)).unwrap_or_default();
    let matches_digest = |(digest, file): (&str, &str)| has_digest(&dir.join(file), digest);
    !text.is_empty() && text.lines().all(|line| line.split_once("  ").is_some_and(matches_digest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notices_changed_and_missing_files() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!is_intact(dir.path()));
        fs::create_dir(dir.path().join("ua")).unwrap();
        fs::write(dir.path().join("ua/train.csv"), "a").unwrap();
        fs::write(dir.path().join("test.csv"), "b").unwrap();
        let text = write(dir.path()).unwrap();
        assert_eq!(text.lines().count(), 2);
        assert!(text.lines().next().unwrap().ends_with("  test.csv"));
        assert!(is_intact(dir.path()));
        assert_eq!(write(dir.path()).unwrap(), text);
        fs::write(dir.path().join("ua/train.csv"), "x").unwrap();
        assert!(!is_intact(dir.path()));
        fs::remove_file(dir.path().join("ua/train.csv")).unwrap();
        assert!(!is_intact(dir.path()));
    }
}

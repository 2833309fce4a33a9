//! Loads the policy file and watches it for changes, which take effect at the next poll, without a restart of the node.

use std::io;
use std::path::{Path, PathBuf};

use tributary_process::shell::quoted;

use crate::policy::Policy;

/// The reason why the policy file is unusable. The node runs no jobs without a valid policy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct PolicyError(String);

/// Reads the policy.
///
/// # Errors
/// If the file is missing, unreadable, has unknown fields or out-of-range values.
pub fn load(path: &Path) -> Result<Policy, PolicyError> {
    parse_contents(path, std::fs::read_to_string(path))
}

/// Parses the result of reading the policy file.
fn parse_contents(path: &Path, text: io::Result<String>) -> Result<Policy, PolicyError> {
    let policy_error =
        |problem: String| PolicyError(format!("policy {}: {problem}", path.display()));
    match text {
        Ok(text) => Policy::parse(&text).map_err(|error| policy_error(error.to_string())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(PolicyError(format!(
            "no policy at {}: without one nothing may run; start from `tributary node policy example > {}`",
            path.display(),
            quoted(path)
        ))),
        Err(error) => Err(policy_error(error.to_string())),
    }
}

/// Polls a policy file for changes.
#[derive(Debug)]
pub struct PolicyWatcher {
    path: PathBuf,
    /// The contents at the last poll, or `None` if the file was unreadable.
    last_contents: Option<String>,
}

impl PolicyWatcher {
    /// Reads the file's current contents, so that `poll` reports only later changes.
    pub fn new(path: PathBuf) -> Self {
        let last_contents = std::fs::read_to_string(&path).ok();
        Self { path, last_contents }
    }

    /// Returns the file's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the new policy if the file has changed, and `None` otherwise.
    ///
    /// # Errors
    /// Reports an unusable file with its remedy, once per change.
    pub fn poll(&mut self) -> Option<Result<Policy, PolicyError>> {
        let text = std::fs::read_to_string(&self.path);
        let contents = text.as_ref().ok();
        if self.last_contents.as_ref() == contents {
            return None;
        }
        self.last_contents = contents.cloned();
        Some(parse_contents(&self.path, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::EXAMPLE;

    #[test]
    fn missing_policy_error_gives_the_remedy() {
        let dir = tempfile::tempdir().unwrap();
        let error = load(&dir.path().join("policy.toml")).unwrap_err();
        assert!(error.to_string().contains("policy example"), "{error}");
    }

    #[test]
    fn watcher_reports_each_change_or_error_once() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("policy.toml");
        std::fs::write(&path, EXAMPLE).unwrap();
        let mut watcher = PolicyWatcher::new(path.clone());
        assert!(watcher.poll().is_none());
        // Put the digit 1 in front of the example's value, which makes it at least 10.
        std::fs::write(&path, EXAMPLE.replace("min_survivors = ", "min_survivors = 1")).unwrap();
        assert!(watcher.poll().unwrap().unwrap().min_survivors >= 10);
        assert!(watcher.poll().is_none());
        std::fs::write(&path, "datasets = ").unwrap();
        assert!(watcher.poll().unwrap().is_err() && watcher.poll().is_none());
        std::fs::remove_file(&path).unwrap();
        let missing_file_error = watcher.poll().unwrap().unwrap_err().to_string();
        assert!(
            missing_file_error.contains("policy.toml")
                && missing_file_error.contains("policy example"),
            "{missing_file_error}"
        );
        assert!(watcher.poll().is_none());
        // Restoring the old policy makes it effective again.
        std::fs::write(&path, EXAMPLE).unwrap();
        assert!(watcher.poll().unwrap().is_ok());
    }
}

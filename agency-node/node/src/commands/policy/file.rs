//! The policy file, as commands edit it. Where it is read-only, as in a Kubernetes pod, they print the change as a diff.

use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
use similar::TextDiff;
use tributary_job::spec::PrivacyMode;

use super::document::Document;
use crate::commands::support::context;
use crate::data_dir::DataDir;
use crate::policy::Policy;
use crate::state::storage::Storage;

/// The policy file with edits that are not saved yet.
#[derive(Clone)]
pub(crate) struct PolicyFile {
    pub(super) path: PathBuf,
    pub(crate) document: Document,
    /// The file's text before the edits.
    original: String,
}

impl PolicyFile {
    pub(super) fn open(dir: &DataDir) -> anyhow::Result<Self> {
        let config = dir.config()?;
        // Load the policy first, to report a missing or invalid file.
        dir.policy(&config)?;
        // The policy may be a symbolic link into a configuration folder, so edit its target.
        let path = dir.path().join(&config.policy).canonicalize()?;
        let original = tributary_files::read_text(&path)?;
        Ok(Self { document: Document::parse(original.clone())?, path, original })
    }

    /// Opens the policy file, or returns `None` if the node has none yet.
    pub(crate) fn open_if_exists(dir: &DataDir) -> anyhow::Result<Option<Self>> {
        dir.path().join(dir.config()?.policy).exists().then(|| Self::open(dir)).transpose()
    }

    pub(crate) fn policy(&self) -> &Policy {
        self.document.policy()
    }

    /// Allows jobs on a dataset that have this privacy mode and this person column.
    pub(crate) fn allow_unit(
        &mut self,
        dataset: &str,
        mode: PrivacyMode,
        person: Option<&str>,
    ) -> anyhow::Result<()> {
        self.document.add_mode(dataset, mode)?;
        person.map_or(Ok(()), |column| self.document.set_person_column(dataset, column))
    }

    /// Checks that a node without a policy can write one.
    pub(crate) fn check_creatable(dir: &DataDir) -> anyhow::Result<()> {
        let path = dir.path().join(dir.config()?.policy);
        try_replacing(&path).with_context(|| {
            format!("{} is missing, and cannot be created: supply one, such as `tributary node policy example`", path.display())
        })
    }

    /// If there are edits that cannot be saved, prints them as a unified diff, and fails.
    pub(crate) fn check_writable(&self) -> anyhow::Result<()> {
        let (changes, edited) = (self.document.changes(), self.document.text());
        if !changes.is_empty()
            && let Err(error) = try_replacing(&self.path)
        {
            let name = self.path.file_name().unwrap_or_default().to_string_lossy();
            print!(
                "{}",
                TextDiff::from_lines(&*self.original, edited).unified_diff().header(&name, &name)
            );
            bail!(
                "the policy cannot be written here ({error}). Change it at its source, such as the Helm value `policy`, so \
                 that {}. The command has printed this change for `patch {name}`. Run the command again once the node has \
                 the new policy",
                changes.join("; ")
            );
        }
        Ok(())
    }

    /// Saves, prints and audits the edits of a command. Returns whether there were any.
    pub(crate) async fn save(self, storage: &Storage, command: &str) -> anyhow::Result<bool> {
        self.check_writable()?;
        let Self { path, document, original } = self;
        if document.changes().is_empty() {
            return Ok(false);
        }
        ensure!(
            tributary_files::read_text(&path)? == original,
            "{} has just been edited, and was not overwritten: run the command again",
            path.display()
        );
        let (mode, outcome) =
            (path.metadata()?.permissions().mode() & 0o777, document.changes().join("; "));
        tributary_files::replace(&path, document.text().as_bytes(), Some(mode))
            .with_context(|| format!("writing {}, so that {outcome}", path.display()))?;
        println!("{}: {outcome}. The change applies immediately", path.display());
        context::audit_command(storage, command, &outcome).await?;
        Ok(true)
    }
}

/// Tries whether a file could be replaced, without changing it.
fn try_replacing(file: &Path) -> io::Result<()> {
    tempfile::tempfile_in(file.parent().unwrap_or(Path::new(".")))?;
    // A file that is mounted by itself cannot be replaced, even in a writable folder.
    let status = statx(CWD, file, AtFlags::empty(), StatxFlags::empty());
    if status.is_ok_and(|status| status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)) {
        return Err(io::Error::other("the file is a mount point"));
    }
    Ok(())
}

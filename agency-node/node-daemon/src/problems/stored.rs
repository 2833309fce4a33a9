//! The private file with the findings of each dataset's last pass. It is only a cache: backups omit it, and the next pass
//! replaces what is missing or damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};

use super::baseline::{self, Size};
use super::basis::Basis;
use super::problem::{Problem, UNREADABLE_SOURCE};

/// The file's name in the data directory.
pub(super) const FILE: &str = "problems.json";

/// The contents of the file.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Stored {
    /// The findings, by dataset.
    pub datasets: BTreeMap<String, Findings>,
    /// The code and the owner of each open problem that is in the audit log.
    pub(crate) audited: BTreeSet<(String, String)>,
}

/// What a pass has found in one dataset. It has exact counts and may name common codes, but has no cell.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Findings {
    pub(super) basis: Basis,
    /// When all rows were last read, in RFC 3339 format.
    pub checked: Option<String>,
    /// Whether the dataset has changed since then.
    pub is_outdated: bool,
    /// The hashes of the source, if the node has another budget to compare them with.
    pub(super) content: Option<crate::datasets::duplicates::Content>,
    /// The number of rows that jobs use, if the table was readable.
    pub(super) size: Option<Size>,
    /// What needs a remedy.
    pub problems: Vec<Problem>,
    /// What needs none.
    pub remarks: Vec<Remark>,
    /// Labels and counts of the used and unused rows.
    pub counts: Vec<[String; 2]>,
    /// Each column's shares of missing, unlisted and out-of-bounds values.
    pub shares: Vec<[String; 4]>,
}

/// An observation that needs no remedy, such as a few values beyond the bounds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Remark {
    /// About one column.
    Column {
        /// The column's name.
        name: String,
        /// The remark.
        text: String,
    },
    /// About the table's rows.
    Rows(String),
    /// About the documents from which the table was converted.
    Documents(String),
}

impl Stored {
    /// Reads the stored findings. A missing or damaged file has none.
    pub fn read(data_dir: &Path) -> Self {
        let text = std::fs::read(data_dir.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&text).unwrap_or_default()
    }

    pub(super) fn save_findings(
        data_dir: &Path,
        dataset: &str,
        findings: Findings,
    ) -> io::Result<()> {
        let size = findings.size.as_ref();
        let observed = size.map_or(Ok(()), |size| baseline::observe(data_dir, dataset, size));
        Self::update(data_dir, |stored| _ = stored.datasets.insert(dataset.to_owned(), findings))?;
        observed
    }

    /// Deletes the findings about a dataset, which may name its codes.
    ///
    /// # Errors
    /// From the file system.
    pub fn delete_findings(data_dir: &Path, dataset: &str) -> io::Result<()> {
        Self::update(data_dir, |stored| _ = stored.datasets.remove(dataset))
    }

    /// Changes the file. If two processes do so at once, the daemon notices the lost findings and repeats their pass.
    pub(crate) fn update(data_dir: &Path, change: impl FnOnce(&mut Self)) -> io::Result<()> {
        static WRITER: Mutex<()> = Mutex::new(());
        let _writer = WRITER.lock().unwrap_or_else(PoisonError::into_inner);
        let mut stored = Self::read(data_dir);
        change(&mut stored);
        tributary_files::replace(
            &data_dir.join(FILE),
            &serde_json::to_vec(&stored)?,
            Some(tributary_files::PRIVATE),
        )
    }
}

impl Findings {
    /// Says when the dataset's rows were read.
    pub fn describe_age(&self, dataset: &str) -> String {
        let command = format!("`tributary node dataset check {dataset}`");
        match &self.checked {
            None => format!("the rows of {dataset} have not been checked yet; {command} does that"),
            Some(time) if self.is_outdated => format!(
                "the rows of {dataset} were checked at {time}, before its last change; {command} checks them again"
            ),
            Some(time) => format!("the rows of {dataset} were checked at {time}"),
        }
    }

    pub(super) fn is_unreadable(&self) -> bool {
        self.problems.iter().any(|problem| problem.code == UNREADABLE_SOURCE)
    }
}

impl Remark {
    /// Returns the remark's text.
    pub fn text(&self) -> &str {
        match self {
            Self::Column { text, .. } | Self::Rows(text) | Self::Documents(text) => text,
        }
    }
}

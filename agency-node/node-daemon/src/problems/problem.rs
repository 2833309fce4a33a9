//! One open problem. This module knows neither how problems are found nor how they are shown.

use std::fmt;

use serde::{Deserialize, Serialize};

// The codes that more than one module names. docs/reference/node/problems.md lists all.

/// The code of a source that cannot be read.
pub const UNREADABLE_SOURCE: &str = "unreadable_source";
/// The code of a column that the table lacks.
pub const MISSING_COLUMN: &str = "missing_column";
/// The code of an export whose format has changed.
pub const CHANGED_FORMAT: &str = "changed_format";
/// The code of a table with more rows than were declared.
pub const EXCESS_ROWS: &str = "excess_rows";
/// The code of time spans whose unit nothing states.
pub const OPEN_TIME_UNIT: &str = "open_time_unit";
/// The code of a person who has more rows than the card allows.
pub const ROWS_PER_PERSON: &str = "rows_per_person";
/// The code of a damaged export.
pub const BROKEN_EXPORT: &str = "broken_export";
/// The code of a record key whose SQL has changed.
pub(super) const EDITED_KEY: &str = "edited_key";
/// The code of a policy file that is missing or invalid.
pub const INVALID_POLICY: &str = "invalid_policy";
/// The code of a target that has almost none of a job's codes.
pub(super) const OTHER_CODES: &str = "other_codes";

/// The share of a table's rows whose unintended loss fails the checks.
const MAX_LOST_SHARE: f64 = 0.05;

/// What an open problem does to jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// A stated epsilon does not hold, or may not.
    FalseEpsilon,
    /// Jobs cannot read the source.
    Unreadable,
    /// A job waits until the node's operator acts.
    Waiting,
    /// Jobs lose many rows or values that the agency meant them to use.
    LostRows,
    /// The agency's staff should act, but results are right.
    Attention,
}

impl Effect {
    pub(crate) const ALL: [Self; 5] =
        [Self::FalseEpsilon, Self::Unreadable, Self::Waiting, Self::LostRows, Self::Attention];

    /// Returns the name that JSON, metrics and audit events use.
    pub fn name(self) -> &'static str {
        match self {
            Self::FalseEpsilon => "false_epsilon",
            Self::Unreadable => "unreadable",
            Self::Waiting => "waiting",
            Self::LostRows => "lost_rows",
            Self::Attention => "attention",
        }
    }

    /// Judges an unintended loss of `lost` among `rows` rows.
    pub(crate) fn of_loss(lost: u64, rows: u64) -> Self {
        if lost > 0 && lost as f64 >= MAX_LOST_SHARE * rows as f64 {
            Self::LostRows
        } else {
            Self::Attention
        }
    }

    /// Whether `dataset check` and `doctor` fail.
    pub fn fails_checks(self) -> bool {
        self != Self::Attention
    }
}

/// A remedy that `doctor` can print as a shell command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fix {
    /// Put a new export in the place of the dataset's file.
    ReplaceExport,
    /// Let the node's group read the dataset's file.
    GrantAccess,
    /// Edit the dataset's mapping.
    EditMapping,
    /// Edit the dataset's card.
    EditCard,
    /// Run `tributary node` with these arguments, on the node's data directory.
    Node(String),
    /// Run this command line.
    Shell(String),
}

/// Something that the agency's staff should correct. It may hold exact counts, so it must not leave the agency.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The kind of problem, such as `repeated_keys`. Scripts and alerts rely on it.
    pub code: String,
    /// The dataset that is affected, if any.
    pub dataset: Option<String>,
    /// The dataset's column, or the model, that is affected, if any.
    pub subject: Option<String>,
    /// What it does to jobs.
    pub effect: Effect,
    /// What is wrong. It quotes no cell, apart from the common codes that `other_codes` names.
    pub message: String,
    /// What to do about it.
    pub remedy: String,
    /// The remedy as a command, if there is one.
    #[serde(skip)]
    pub fix: Option<Fix>,
}

impl Problem {
    /// Creates a problem of a dataset.
    pub(crate) fn new(
        code: &str,
        dataset: &str,
        effect: Effect,
        message: String,
        remedy: String,
    ) -> Self {
        let (code, dataset) = (code.to_owned(), Some(dataset.to_owned()));
        Self { code, dataset, subject: None, effect, message, remedy, fix: None }
    }

    pub(super) fn with_fix(self, fix: Fix) -> Self {
        Self { fix: Some(fix), ..self }
    }

    /// Whether the problem is about this dataset.
    pub fn concerns(&self, dataset: &str) -> bool {
        self.dataset.as_deref() == Some(dataset)
    }

    /// Returns the name of the dataset or the model, or "this node". It does not depend on any record.
    pub fn owner(&self) -> &str {
        self.dataset.as_deref().or(self.subject.as_deref()).unwrap_or("this node")
    }

    /// Returns the line for a service's log, which must hold no data. The path of a record's file may name a person or a label.
    pub fn to_log_line(&self) -> String {
        let summary = match self.code.as_str() {
            "copied_files" | "unusable_files" | "outdated_texts" => "some files have a problem",
            OTHER_CODES => "a column has almost none of a job's codes",
            _ => return self.to_string(),
        };
        let (name, code) = (self.owner(), &self.code);
        format!(
            "dataset {name}: {summary} [{code}]. Remedy: see `tributary node dataset check {name}`"
        )
    }

    /// Returns the message, preceded by the dataset.
    pub fn describe(&self) -> String {
        let message = self.message.trim_end_matches('.');
        match &self.dataset {
            Some(dataset) => format!("dataset {dataset}: {message}"),
            None => message.to_owned(),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} [{}]. Remedy: {}", self.describe(), self.code, self.remedy)
    }
}

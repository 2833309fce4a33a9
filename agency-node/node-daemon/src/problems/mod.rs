//! The node's one list of open problems. Commands, the desk, metrics and notifications show it, and judge nothing
//! themselves.
//!
//! `pass` reads a dataset's rows, and `stored` keeps its findings. `standing` adds the problems that need no row, and
//! `waits` those for which jobs wait. The list holds exact facts about the records, so neither the engine nor the
//! session may depend on this module.

mod baseline;
mod basis;
pub mod calendar;
mod copies;
mod database;
mod inputs;
mod job_targets;
mod pass;
mod priority;
pub(crate) mod problem;
mod schedule;
mod source;
mod standing;
mod stored;
mod subject;
#[cfg(test)]
mod tests;
pub mod units;
mod unstated;
mod values;
mod waits;

use std::collections::BTreeMap;

use anyhow::Context as _;
use tributary_catalogue::{CardError, DatasetCard};
use tributary_data::mapping::CardRules;
use tributary_profile::conformance::Conformance;

pub use self::baseline::delete_baseline;
use self::basis::Basis;
pub use self::inputs::Inputs;
pub use self::problem::{
    BROKEN_EXPORT, CHANGED_FORMAT, EXCESS_ROWS, Effect, Fix, INVALID_POLICY, MISSING_COLUMN,
    OPEN_TIME_UNIT, Problem, ROWS_PER_PERSON, UNREADABLE_SOURCE,
};
pub(crate) use self::schedule::{Intervals, Schedule};
pub use self::stored::{Findings, Remark, Stored};
use self::subject::Subject;
pub use self::values::describe_target_remedy;
pub(crate) use self::waits::find_stoppage;
use crate::datasets::records::postgres;
use crate::datasets::usable;
use crate::state::daemon_status::DaemonStatus;
use crate::state::lock;
use crate::state::storage::{DatasetRow, Storage, StorageError};

/// The open problems of a node, with the findings that they come from.
#[derive(Debug, Default)]
pub struct OpenProblems {
    /// The problems, the most serious first.
    pub problems: Vec<Problem>,
    /// The findings about each dataset that jobs may use.
    pub datasets: BTreeMap<String, Findings>,
}

impl OpenProblems {
    /// Returns the list for a view. It stores nothing, and reads no more than a small table.
    pub async fn load(storage: &Storage) -> anyhow::Result<Self> {
        let inputs = Inputs::load(storage).await?;
        let mut stored = Stored::read(inputs.dir.path()).datasets;
        let find = |row: &DatasetRow| {
            let subject = Subject::new(&inputs, row);
            (row.name.clone(), pass::bring_up_to_date(&subject, stored.remove(&row.name)))
        };
        let datasets = inputs.offered().map(find).collect();
        let list = Self::from_findings(&inputs, storage, datasets).await?;
        Ok(list.with_waits(&DaemonStatus::read_if_running(storage.dir())))
    }

    /// Runs the pass on every dataset that jobs may use, and stores its findings.
    pub async fn refresh(inputs: &Inputs, storage: &Storage) -> Result<Self, StorageError> {
        let datasets = inputs.offered().map(|row| (row.name.clone(), examine(inputs, row).0));
        let list = Self::from_findings(inputs, storage, datasets.collect()).await?;
        Ok(list.with_waits(&DaemonStatus::read_if_running(storage.dir())))
    }

    /// Completes the datasets' findings with the problems that need no row.
    pub async fn from_findings(
        inputs: &Inputs,
        storage: &Storage,
        datasets: BTreeMap<String, Findings>,
    ) -> Result<Self, StorageError> {
        let mut problems = standing::find(inputs, storage, &datasets).await?;
        problems.extend(datasets.values().flat_map(|findings| findings.problems.iter().cloned()));
        problems.sort_by_key(|problem| problem.effect);
        Ok(Self { problems, datasets })
    }

    /// Adds what the daemon's jobs wait for.
    pub(crate) fn with_waits(mut self, status: &DaemonStatus) -> Self {
        waits::add(&mut self.problems, status);
        self.problems.sort_by_key(|problem| problem.effect);
        self
    }

    /// Returns the problems of one dataset.
    pub fn for_dataset<'a>(&'a self, dataset: &'a str) -> impl Iterator<Item = &'a Problem> {
        self.problems.iter().filter(move |problem| problem.concerns(dataset))
    }

    /// Says, for each dataset, when its rows were read.
    pub fn describe_ages(&self) -> impl Iterator<Item = String> {
        self.datasets.iter().map(|(name, findings)| findings.describe_age(name))
    }
}

/// Runs the pass for a command, and stores its findings unless `row` has a mapping that is only being tried.
pub fn examine(inputs: &Inputs, row: &DatasetRow) -> (Findings, Option<Conformance>) {
    let data_dir = inputs.dir.path();
    if is_readable_only_by_daemon(inputs, row) {
        let mut findings = Stored::read(data_dir).datasets.remove(&row.name).unwrap_or_default();
        findings.remarks.push(Remark::Rows(format!(
            "this command lacks the database's password, and shows the daemon's findings: {}",
            findings.describe_age(&row.name)
        )));
        return (findings, None);
    }
    let subject = Subject::new(inputs, row);
    let (findings, conformance) = pass::run(&subject, Basis::new(&subject));
    if inputs.datasets.contains(row) {
        // The command shows the findings anyway, and other checks report a disk that cannot be written.
        _ = Stored::save_findings(data_dir, &row.name, findings.clone());
    }
    (findings, conformance)
}

/// Returns the problems that a dataset would have if `card` were published. It stores nothing.
///
/// # Errors
/// If the card is too large to be published.
pub fn examine_card(
    inputs: &Inputs,
    row: &DatasetRow,
    card: &DatasetCard,
) -> Result<Vec<Problem>, CardError> {
    let mut row = row.clone();
    row.source.card_rules = CardRules::new(&card.codebook());
    row.source.person.clone_from(&card.person);
    let text = card.to_canonical()?;
    let mut subject = Subject::new(inputs, &row);
    subject.card = Some(&text);
    subject.is_draft = true;
    subject.terms.codebook_key = card.key.clone().or(subject.terms.codebook_key);
    Ok(pass::run(&subject, Basis::new(&subject)).0.problems)
}

/// Makes the table of these findings the one with which later exports are compared, also for the jobs in progress. Returns the
/// earlier and the new number of rows.
///
/// # Errors
/// Fails if the findings are not those of the present table, or the data directory cannot be written.
pub async fn accept_export(
    storage: &Storage,
    name: &str,
    findings: &Findings,
) -> anyhow::Result<[u64; 2]> {
    let size = findings.size.as_ref().filter(|_| !findings.is_outdated).with_context(|| {
        format!("the rows of {name} have not been read, so nothing was accepted: see `tributary node dataset check {name}`")
    })?;
    for job in storage.open_jobs().await? {
        if job.dataset().as_deref() == Some(name) {
            usable::forget(storage.dir(), &hex::encode(job.hash()))?;
        }
    }
    let earlier = baseline::accept(storage.dir(), name, size)
        .with_context(|| format!("cannot store the number of rows of {name}"))?;
    Ok([earlier, size.rows])
}

/// Whether a daemon runs, and this process lacks the password of the dataset's database.
fn is_readable_only_by_daemon(inputs: &Inputs, row: &DatasetRow) -> bool {
    let holder = || lock::held_by(inputs.dir.path()).ok().flatten();
    source::is_database(row)
        && postgres::Config::load(row.path.as_ref()).is_ok_and(|config| config.password().is_err())
        && holder().is_some_and(|holder| lock::is_daemon(&holder))
}

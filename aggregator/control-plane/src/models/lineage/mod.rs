//! Where models and answers come from, and which of them have a dataset in them: put together from what the store has.
//!
//! The same for the command line beside the service and for calls from elsewhere. What a lineage is, and what a model
//! inherits, is for `tributary-model-files` to say; nothing here decides who may use what.

mod attendance;
mod dataset;
mod rounds;
pub mod sources;
#[cfg(test)]
pub(crate) mod tests;
pub mod text;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tributary_model_files::provenance::Lineage;
use tributary_store::{Job, ModelExport, Store, StoredWithdrawal};
use tributary_value::calendar::{utc, utc_day};
use tributary_wire::control::Traced;
use tributary_wire::limits::MAX_MESSAGE_BYTES;

use self::attendance::{Attendance, Reading};
use crate::error::OperationError;
use crate::jobs::archived::ArchiveSummary;
use crate::jobs::{StoredJob, job_names};
use crate::view::View;

pub use dataset::{DatasetUses, Use, uses};
pub use rounds::last_round;

/// Lineages that are put together at a time for people elsewhere. Each may read whole records, and rounds that run
/// meanwhile need the machine, too.
static TRACES: Semaphore = Semaphore::const_new(2);

/// Longest report that fits into one message with all that is around it, bytes.
const MAX_REPORT: usize = MAX_MESSAGE_BYTES - 1024;

/// Where a model or an answer comes from, and to whom it went.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Origin {
    /// The job's identifier.
    pub id: String,
    /// Where it comes from. Cards are without their columns, which the catalogue has, and signed releases.
    pub lineage: Lineage,
    /// To whom its model was given, the oldest first.
    pub given: Vec<Given>,
}

/// A model file that was given out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Given {
    /// SHA-256 of the file, hex.
    pub sha256: String,
    /// Role and name, or `local` for somebody on the aggregator's own machine.
    pub to: String,
    /// When, RFC 3339.
    pub at: String,
}

/// A report as one JSON object, as `aggregator lineage --json` prints it: an [`Origin`], or [`DatasetUses`].
///
/// # Errors
/// [`OperationError::Unknown`] for what is not here, and as [`of`].
pub async fn report(view: &View, traced: &Traced) -> Result<String, OperationError> {
    let store = view.store();
    let json = match traced {
        Traced::Job(id) => {
            serde_json::to_string(&origin(store, job_names::job(view, id.as_str()).await?).await?)
        }
        Traced::JobHash(hash) => {
            serde_json::to_string(&origin(store, by_hash(view, hash).await?).await?)
        }
        Traced::Dataset(agency, dataset) => {
            let found = dataset::uses_of_known(view, agency.as_str(), dataset.as_str()).await?;
            serde_json::to_string(&found)
        }
    };
    json.map_err(|error| OperationError::Refused(error.to_string()))
}

/// The same for somebody elsewhere.
///
/// # Errors
/// As [`report`], and [`OperationError::Refused`] for one that is too long to be sent.
pub async fn message(view: &View, traced: &Traced) -> Result<String, OperationError> {
    // Nobody closes it: an error cannot be.
    let _turn = TRACES.acquire().await;
    let json = report(view, traced).await?;
    if json.len() > MAX_REPORT {
        return Err(OperationError::Refused(format!(
            "this lineage has {} bytes, at most {MAX_REPORT} can be sent: ask for it on the aggregator's own machine",
            json.len()
        )));
    }
    Ok(json)
}

/// Where a job's model or answer comes from, and to whom it went.
async fn origin(store: &Store, job: StoredJob) -> Result<Origin, OperationError> {
    let mut lineage = shown(store, &job).await?;
    let earlier = lineage.earlier.iter_mut().flat_map(|job| &mut job.datasets);
    let cards = lineage.datasets.iter_mut().chain(earlier).filter_map(|used| used.card.as_mut());
    cards.for_each(|card| card.columns.clear());
    let given = store.exports(Some(&job.id)).await?.iter().map(Given::of).collect();
    Ok(Origin { id: job.id.clone(), lineage, given })
}

/// The lineage of a job's model or answer as it is now, with that of each job whose model it went on from.
///
/// # Errors
/// [`OperationError::Refused`] if the job has no certified round, or what is stored does not hold.
pub async fn of(store: &Store, job: &Job) -> Result<Lineage, OperationError> {
    read(store, job, Reading::Whole).await
}

/// The same for whoever looks at it: of records that were read before, only the lines that came since are read. What is
/// signed comes from [`of`].
///
/// # Errors
/// As [`of`].
pub async fn shown(store: &Store, job: &Job) -> Result<Lineage, OperationError> {
    read(store, job, Reading::New).await
}

async fn read(store: &Store, job: &Job, reading: Reading) -> Result<Lineage, OperationError> {
    let withdrawals = store.withdrawals().await?;
    let mut earlier: Vec<StoredJob> = Vec::new();
    let mut next = job.from_job.clone();
    while let Some(id) = next {
        // Whoever sees a job sees these: a model does not leave its project.
        let other = job_names::job(&View::whole(store), &id).await?;
        next = other.from_job.clone();
        earlier.push(other);
    }
    let mut from = None;
    for other in earlier.iter().rev() {
        from = Some(link(store, other, &withdrawals, from, reading).await?);
    }
    link(store, job, &withdrawals, from, reading).await
}

/// One job of the line.
async fn link(
    store: &Store,
    job: &Job,
    withdrawals: &[StoredWithdrawal],
    from: Option<Lineage>,
    reading: Reading,
) -> Result<Lineage, OperationError> {
    let planned = planned(job)?;
    let (archived, attendance);
    let (seen, present) = if let Some(summary) = ArchiveSummary::from_job(job)? {
        archived = summary.rounds_by_agency();
        let present = archived.iter().map(|(agency, rounds)| (agency.as_str(), rounds.as_slice()));
        (summary.rounds, present.collect())
    } else {
        attendance = Attendance::of(store, &job.id, reading).await?;
        attendance.before(rounds::behind(store, &job.id, &planned, attendance.last()).await?)
    };
    if seen == 0 {
        let problem =
            format!("job {} has no certified round yet, and so no model or answer", job.id);
        return Err(OperationError::Refused(problem));
    }
    let sources = sources::said(store, &job.id).await?;
    let of_this = withdrawals.iter().filter(|gone| gone.dataset == planned.spec().dataset);
    let withdrawn: BTreeMap<String, String> =
        of_this.map(|gone| (gone.agency.clone(), utc_day(gone.at))).collect();
    Lineage::by_agency(&planned, seen, &present, &sources, &withdrawn, from)
        .map_err(|error| OperationError::Refused(format!("job {}: {error}", job.id)))
}

/// What a lineage needs of a job's record and sums: the number of rounds behind its model, and each agency's rounds.
pub(super) async fn attendance_to_archive(
    store: &Store,
    job: &Job,
) -> Result<(u32, BTreeMap<String, Vec<u32>>), OperationError> {
    let attendance = Attendance::of(store, &job.id, Reading::Whole).await?;
    let behind = rounds::behind_at_most(store, &job.id, &planned(job)?, attendance.last()).await?;
    let (seen, present) = attendance.before(behind);
    Ok((seen, present.into_iter().map(|(name, own)| (name.to_owned(), own.to_vec())).collect()))
}

/// The lineage of a model that has datasets in it which their agencies have withdrawn since; `None` of every other one.
///
/// # Errors
/// As [`of`].
pub async fn withdrawn(store: &Store, job: &Job) -> Result<Option<Lineage>, OperationError> {
    if store.withdrawals().await?.is_empty() {
        return Ok(None);
    }
    let lineage = shown(store, job).await?;
    let is_marked = lineage.in_model().any(|(_, used)| used.withdrawn.is_some());
    Ok(is_marked.then_some(lineage))
}

/// A job as it was begun.
pub fn planned(job: &Job) -> Result<tributary_job::Job, OperationError> {
    let refuse = |problem: String| OperationError::Refused(format!("job {}: {problem}", job.id));
    let manifest = job.manifest.as_deref();
    let manifest = manifest.ok_or_else(|| refuse(format!("has not begun: {}", job.reason)))?;
    tributary_job::Job::from_canonical(manifest).map_err(|error| refuse(error.to_string()))
}

/// The job with this hash, which exported models carry.
async fn by_hash(view: &View, hash: &[u8; 32]) -> Result<StoredJob, OperationError> {
    let hash = hex::encode(hash);
    let is_it = |job: &StoredJob| job_names::hash_of(job).as_ref() == Some(&hash);
    let unknown = || {
        OperationError::Unknown(format!(
            "no job with the hash {hash}: it ran at another aggregator"
        ))
    };
    view.jobs().await?.into_iter().find(is_it).ok_or_else(unknown)
}

impl Given {
    fn of(export: &ModelExport) -> Self {
        Self { sha256: hex::encode(export.sha256), to: export.member.clone(), at: utc(export.at) }
    }

    /// The day, `YYYY-MM-DD`.
    pub fn day(&self) -> &str {
        self.at.get(..10).unwrap_or(&self.at)
    }
}

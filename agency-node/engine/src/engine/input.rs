//! What a job's vectors are computed from: records with a trainer, the sums of a question, or the rows of an analysis.
//!
//! Read once, when the job is accepted, and again only if the dataset has changed and somebody has approved that. No cell
//! decides whether it can be read.

use tributary_data::{DataError, Dataset};
use tributary_dp::Release;
use tributary_job::Job;
use tributary_job::analyses::Table;
use tributary_job::query::QuerySpec;
use tributary_training::Trainer;
use tributary_wire::session::{RefusalCode, RefusalDetail};
use zeroize::Zeroizing;

use super::cache_fill::CacheFill;
use super::{DatasetSource, NewTrainer, Setup};
use crate::engine::admission::deferral::{Deferral, does_not_fit};
use crate::engine::error::MakeTrainerError;
use crate::policy::Refusal;

/// How often a dataset is read that changes meanwhile: a file that is replaced in one step is whole the second time.
const READINGS: usize = 2;

/// Why a job gets nothing from a dataset. The words stay here: they may name a path.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DatasetProblem {
    /// It cannot be read at the moment, whatever the job.
    #[error("{0}")]
    Unreadable(String),
    /// It does not have what the job reads.
    #[error("{0}")]
    Misfit(String),
}

impl From<String> for DatasetProblem {
    fn from(text: String) -> Self {
        Self::Misfit(text)
    }
}

impl From<DataError> for DatasetProblem {
    fn from(error: DataError) -> Self {
        let text = error.to_string();
        match error {
            // An empty file or one of another kind serves no job: no column is to blame.
            DataError::Io { .. }
            | DataError::Database(_)
            | DataError::Empty
            | DataError::PartLacksColumn { .. }
            | DataError::Malformed(_) => Self::Unreadable(text),
            _ => Self::Misfit(text),
        }
    }
}

impl From<DatasetProblem> for Deferral {
    fn from(problem: DatasetProblem) -> Self {
        let (public, local) = match problem {
            DatasetProblem::Unreadable(local) => {
                let detail = RefusalDetail::DatasetUnreadable;
                (Refusal::with_detail(RefusalCode::SchemaMismatch, detail), local)
            }
            DatasetProblem::Misfit(local) => (does_not_fit(), local),
        };
        Self { local, ..public.into() }
    }
}

/// What vectors are computed from.
pub(super) enum Input {
    /// Records as the job wants them, and who computes with them.
    Records {
        /// The records.
        data: Box<Dataset>,
        /// Computes with them.
        trainer: Box<dyn Trainer>,
        /// How far the trainer has cached them.
        cache: CacheFill,
    },
    /// A question's sums over the whole table, in steps of its release's grid. Counted before a round opens, so that
    /// nobody sees how long it takes. Noise comes in each attempt.
    Sums(Zeroizing<Vec<i64>>),
    /// The rows of a statistical analysis, which every round sums anew.
    Rows(Table),
}

impl Input {
    /// Reads a job's dataset; with the version that was read. `hidden` are columns that no question may read. The
    /// trainer is the job's, if somebody has begun to make it.
    pub(super) fn read(
        setup: &Setup,
        source: &DatasetSource,
        (job, trainer): (&Job, Option<NewTrainer>),
        hidden: &[String],
    ) -> Result<(Self, String), Deferral> {
        let spec = job.spec();
        if let Some(query) = spec.query.as_ref().filter(|query| query.analysis.is_some()) {
            let (table, version) = of_one_version(source, || {
                let mut rng = (setup.randomness)().map_err(|error| error.to_string())?;
                (source.read_analysis)(query, hidden, &mut rng)
            })?;
            let agency = spec.agencies.iter().position(|name| *name == setup.agency);
            return Ok((Self::Rows(table.at_agency(agency.unwrap_or_default())), version));
        }
        if let Some(query) = &spec.query {
            let (sums, version) = count(setup, source, (job, query), hidden)?;
            return Ok((Self::Sums(sums), version));
        }
        let trainer = trainer.unwrap_or_else(|| NewTrainer::of(setup, spec)).wait();
        if let Err(MakeTrainerError::MissingFile(problem)) = &trainer {
            let short: String = job.hash().to_string().chars().take(12).collect();
            return Err(Deferral::model_missing(format!(
                "{problem}, or run `agency-node model fetch {short}`"
            )));
        }
        let (data, version) = load(source, job)?;
        // A tensor library's own words may name anything on this machine.
        let trainer = trainer.map_err(|error| {
            tracing::error!("no trainer for this model: {error}");
            Refusal::new(RefusalCode::Unsupported, "this node has no trainer for the model")
        })?;
        Ok((Self::Records { data: Box::new(data), trainer, cache: CacheFill::default() }, version))
    }

    /// Reads the dataset again, which has changed; the version that was read.
    pub(super) fn read_again(
        &mut self,
        setup: &Setup,
        source: &DatasetSource,
        job: &Job,
        hidden: &[String],
    ) -> Result<String, Deferral> {
        let version;
        match (self, &job.spec().query) {
            // The trainer stays: it knows no records.
            (Self::Records { data, cache, .. }, None) => {
                (**data, version) = load(source, job)?;
                *cache = CacheFill::default();
            }
            (input, _) => (*input, version) = Self::read(setup, source, (job, None), hidden)?,
        }
        Ok(version)
    }
}

/// The records as a job wants them.
fn load(source: &DatasetSource, job: &Job) -> Result<(Dataset, String), DatasetProblem> {
    let spec = job.data_spec();
    of_one_version(source, || (source.load)(&spec))
}

/// A question's sums over the whole table.
fn count(
    setup: &Setup,
    source: &DatasetSource,
    (job, query): (&Job, &QuerySpec),
    hidden: &[String],
) -> Result<(Zeroizing<Vec<i64>>, String), DatasetProblem> {
    let release = job.plan().main().release();
    of_one_version(source, || {
        let grid = release.and_then(Release::grid);
        let grid = grid.ok_or_else(|| "a question without its grid".to_owned())?;
        let mut rng = (setup.randomness)().map_err(|error| error.to_string())?;
        (source.count)(query, hidden, grid, &mut rng).map(Zeroizing::new)
    })
}

/// What a dataset holds now, with its version.
fn of_one_version<T>(
    source: &DatasetSource,
    mut read: impl FnMut() -> Result<T, DatasetProblem>,
) -> Result<(T, String), DatasetProblem> {
    // Before and after: what was read is what has this name, also if the file was replaced meanwhile.
    let version =
        || (source.version)().map_err(|error| DatasetProblem::Unreadable(error.to_string()));
    let mut before = version()?;
    for _ in 0..READINGS {
        // The source lets no cell decide (only file, header and specification can fail), so that an
        // offer is not a query about a record. What exactly does not fit stays here all the same.
        let found = match read() {
            Err(gone @ DatasetProblem::Unreadable(_)) => return Err(gone),
            // A file that is half written may have no column at all: that says nothing about the job.
            found => found,
        };
        let after = version()?;
        if after == before {
            return Ok((found?, before));
        }
        before = after;
    }
    let text = "the dataset was changed while it was read".to_owned();
    Err(DatasetProblem::Unreadable(text))
}

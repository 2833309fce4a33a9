//! The input from which a job's vectors are computed: records with a trainer, a query's sums, or an analysis's rows.
//!
//! The input is read when the job is accepted, and again when `permission/reload.rs` finds that due. No value in any
//! record affects whether reading succeeds.

use tributary_data::periods::PeriodFilter;
use tributary_data::{DataError, Dataset};
use tributary_dp::Release;
use tributary_job::Job;
use tributary_job::analyses::Table;
use tributary_job::query::QuerySpec;
use tributary_model_files::tensor_file;
use tributary_training::Trainer;
use tributary_wire::session::{RefusalCode, RefusalDetail};
use zeroize::Zeroizing;

use super::cache_fill::CacheFill;
use super::{DatasetSource, EngineSetup, TrainerHandle, exact};
use crate::engine::admission::deferral::{Deferral, schema_mismatch};
use crate::engine::error::MakeTrainerError;
use crate::policy::{Refusal, job_of_base};

/// Maximum number of reads of a dataset that changes while it is read. An atomically replaced file is complete at the
/// second read.
const MAX_READ_ATTEMPTS: usize = 2;

/// A failure to read a dataset for a job. The message stays at the agency, because it may contain a path.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DatasetProblem {
    /// No job can currently read the dataset.
    #[error("{0}")]
    Unreadable(String),
    /// The dataset does not match the job's specification, for example because it lacks a column.
    #[error("{0}")]
    SchemaMismatch(String),
}

impl From<String> for DatasetProblem {
    fn from(text: String) -> Self {
        Self::SchemaMismatch(text)
    }
}

impl From<DataError> for DatasetProblem {
    fn from(error: DataError) -> Self {
        let text = error.to_string();
        match error {
            // An empty file or one in the wrong format is unusable for every job, whichever columns the job needs.
            DataError::Io { .. }
            | DataError::Database(_)
            | DataError::Empty
            | DataError::PartLacksColumn { .. }
            | DataError::Malformed(_) => Self::Unreadable(text),
            _ => Self::SchemaMismatch(text),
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
            DatasetProblem::SchemaMismatch(local) => (schema_mismatch(), local),
        };
        Self { local, ..public.into() }
    }
}

/// The data from which a job's vectors are computed.
pub(super) enum JobInput {
    /// The job's records and the trainer for its model.
    Records {
        /// The records.
        data: Box<Dataset>,
        /// The trainer that computes gradients.
        trainer: Box<dyn Trainer>,
        /// The trainer's progress in caching the records.
        cache: CacheFill,
    },
    /// A query's sums over the whole table, as integer multiples of the quantisation step. They are computed before a
    /// round opens, so that the round's timing reveals nothing about the data. Each attempt adds its own noise.
    Sums(Zeroizing<Vec<i64>>),
    /// The rows of a statistical analysis, which every round sums anew.
    Rows(Table),
    /// Nothing, while a held job lends its slot to another job, or a restored job waits for its table.
    Unloaded,
}

impl JobInput {
    /// Reads a job's dataset and returns it with its version. `hidden_columns` lists the columns that no query may
    /// read. `trainer` is the job's trainer if its creation has already started.
    pub(super) fn read(
        setup: &EngineSetup,
        (source, periods): (&DatasetSource, Option<&PeriodFilter>),
        (job, trainer): (&Job, Option<TrainerHandle>),
        hidden_columns: &[String],
    ) -> Result<(Self, String), Deferral> {
        let spec = job.spec();
        if let Some(query) = spec.query.as_ref().filter(|query| query.analysis.is_some()) {
            let (table, version) = read_consistently(source, || {
                let mut rng = if job.plan().main().version.resends_analysis_vectors() {
                    exact::row_sampling(&setup.identity, &job.hash())
                } else {
                    (setup.randomness)().map_err(|error| error.to_string())?
                };
                (source.read_analysis)(query, hidden_columns, &mut rng, periods)
            })?;
            let agency = spec.agencies.iter().position(|name| *name == setup.agency);
            return Ok((Self::Rows(table.at_agency(agency.unwrap_or_default())), version));
        }
        if let Some(query) = &spec.query {
            let (sums, version) =
                compute_query_sums(setup, (source, periods), (job, query), hidden_columns)?;
            return Ok((Self::Sums(sums), version));
        }
        let trainer = trainer.unwrap_or_else(|| TrainerHandle::for_job(setup, job)).wait();
        if let Err(MakeTrainerError::MissingFile(problem)) = &trainer {
            let short_hash: String = job.hash().to_string().chars().take(12).collect();
            return Err(Deferral::model_missing(if let Some(earlier) = job_of_base(spec) {
                format!(
                    "the job builds on the model of job {earlier:.12}, which the node copies from that job's release"
                )
            } else if setup.policy.fetch_bases {
                "the job's pretrained model is not installed yet, so the node downloads it (fetch_bases)".to_owned()
            } else {
                format!("{problem}, or run `tributary node model fetch {short_hash}`")
            }));
        }
        if let Err(MakeTrainerError::Trial(local)) = &trainer {
            let public = "this node cannot compute the job's largest batch: use a shorter context, a smaller microbatch or \
                          a smaller model";
            return Err(Deferral {
                local: local.clone(),
                ..Refusal::new(RefusalCode::Unsupported, public).into()
            });
        }
        if let Some(origin) = spec.model.base_sha256().and_then(&setup.base_origin) {
            check_base_stages(job, &origin)?;
        }
        let (data, version) = load(setup, (source, periods), job)?;
        // The error's text stays local, because a tensor library's message may reveal details of this machine.
        let trainer = trainer.map_err(|error| {
            tracing::error!("no trainer for this model: {error}");
            Refusal::new(RefusalCode::Unsupported, "this node has no trainer for the model")
        })?;
        Ok((Self::Records { data: Box::new(data), trainer, cache: CacheFill::default() }, version))
    }

    /// Reloads a dataset that has changed, and returns the new version.
    pub(super) fn reload(
        &mut self,
        setup: &EngineSetup,
        (source, periods): (&DatasetSource, Option<&PeriodFilter>),
        job: &Job,
        hidden_columns: &[String],
    ) -> Result<String, Deferral> {
        let version;
        match (self, &job.spec().query) {
            // The trainer is kept, because it is independent of the records.
            (Self::Records { data, cache, .. }, None) => {
                (**data, version) = load(setup, (source, periods), job)?;
                *cache = CacheFill::default();
            }
            (input, _) => {
                (*input, version) =
                    Self::read(setup, (source, periods), (job, None), hidden_columns)?
            }
        }
        Ok(version)
    }
}

/// Makes a job start from its tensor file, or defers it until the node has fetched that file.
pub(super) fn with_tensors(setup: &EngineSetup, job: Job) -> Result<Job, Deferral> {
    let Some(carried) = job.spec().model.tensor_file() else { return Ok(job) };
    let bytes = (setup.tensor_files)(&carried.file.sha256).ok_or_else(|| {
        Deferral::model_missing("the node fetches the job's tensors from the aggregator".to_owned())
    })?;
    let attached = tensor_file::attach(job, Some(&bytes));
    Ok(attached.map_err(|error| Refusal::new(RefusalCode::BadManifest, error.to_string()))?)
}

/// Refuses a job whose base's stages do not end with `origin`, the job that trained the base. Its card would omit that job's
/// epsilon or terms of use.
fn check_base_stages(job: &Job, origin: &str) -> Result<(), Refusal> {
    let is_valid = match job.spec().base_stages.last() {
        Some(last) => last.job_hash == origin,
        None if !job.version().states_model_total() || job.spec().only_evaluates() => true,
        // A job that continues another has that job's base and stages.
        None => job.earlier_stages().iter().any(|stage| stage.job_hash == origin),
    };
    if is_valid {
        return Ok(());
    }
    let problem = format!(
        "job {origin:.12} trained the base, but base_stages does not end with it: name that job's exported folder as the base"
    );
    Err(Refusal::new(RefusalCode::BadManifest, problem))
}

/// Loads the records according to the job's data specification.
fn load(
    setup: &EngineSetup,
    (source, periods): (&DatasetSource, Option<&PeriodFilter>),
    job: &Job,
) -> Result<(Dataset, String), DatasetProblem> {
    let spec = job.data_spec();
    read_consistently(source, || (source.load)(&spec, periods))
        .inspect(|(data, _)| (setup.on_table_loaded)(job, data))
}

/// Computes a query's sums over the whole table.
fn compute_query_sums(
    setup: &EngineSetup,
    (source, periods): (&DatasetSource, Option<&PeriodFilter>),
    (job, query): (&Job, &QuerySpec),
    hidden_columns: &[String],
) -> Result<(Zeroizing<Vec<i64>>, String), DatasetProblem> {
    let release = job.plan().main().release();
    read_consistently(source, || {
        let grid = release.and_then(Release::grid);
        let grid = grid.ok_or_else(|| "the query's release has no quantisation grid".to_owned())?;
        let mut rng = (setup.randomness)().map_err(|error| error.to_string())?;
        (source.compute_sums)(query, hidden_columns, grid, &mut rng, periods).map(Zeroizing::new)
    })
}

/// Reads a dataset and returns the result with the version that was read.
fn read_consistently<T>(
    source: &DatasetSource,
    mut read: impl FnMut() -> Result<T, DatasetProblem>,
) -> Result<(T, String), DatasetProblem> {
    // Compare the version before and after, in case the file is replaced during the read.
    let version =
        || (source.version)().map_err(|error| DatasetProblem::Unreadable(error.to_string()));
    let mut version_before = version()?;
    for _ in 0..MAX_READ_ATTEMPTS {
        // A read can fail because of the file as a whole, its header or the job's specification, but not because of a
        // record's values. The aggregator therefore cannot probe a record by offering a job. Even so, the details of a
        // schema mismatch stay at the agency.
        let read_result = match read() {
            Err(unreadable @ DatasetProblem::Unreadable(_)) => return Err(unreadable),
            // Do not report a schema mismatch until the version is confirmed to be unchanged, because a half-written
            // file may lack columns that the complete file has.
            read_result => read_result,
        };
        let version_after = version()?;
        if version_after == version_before {
            return Ok((read_result?, version_before));
        }
        version_before = version_after;
    }
    let text = "the dataset was changed while it was read".to_owned();
    Err(DatasetProblem::Unreadable(text))
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::stage::Stage;

    use super::*;
    use crate::fixtures::{Federation, JOB};

    #[test]
    fn the_job_that_trained_the_base_must_be_its_last_stage() {
        let mut federation = Federation::new(JOB);
        let origin = federation.job.stages().unwrap().remove(0);
        let other = Stage { job_hash: "ab".repeat(32), ..origin.clone() };
        for (version, stages, is_accepted) in [
            (15, vec![origin.clone()], true),
            (15, vec![other.clone(), origin.clone()], true),
            (15, vec![origin.clone(), other], false),
            (15, Vec::new(), false),
            (14, Vec::new(), true),
        ] {
            federation.change(|manifest| {
                (manifest.version, manifest.spec.base_stages) = (version, stages);
            });
            assert_eq!(check_base_stages(&federation.job, &origin.job_hash).is_ok(), is_accepted);
        }
    }
}

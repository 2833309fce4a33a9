//! The one way from a dataset to a job's input: records with a trainer, a query's sums, or an analysis's rows.
//!
//! A load runs in a [`Task`], so the engine keeps answering meanwhile. It starts when an offer has been admitted, and again
//! when `permission/reload.rs` finds that due. Its result is a snapshot, which no later change of the source affects.

mod offers;
mod read;
mod source;
mod task;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tributary_data::Dataset;
use tributary_data::dataset::RowStore;
use tributary_data::periods::PeriodFilter;
use tributary_job::analyses::Table;
use tributary_job::plan::{JobTime, TableSize};
use tributary_job::{Job, Placement, RunnableJob};
use tributary_model_files::tensor_file;
use tributary_secagg::NodeIndex;
use tributary_training::Trainer;
use tributary_wire::session::RefusalCode;
use zeroize::Zeroizing;

pub(super) use self::offers::OfferLoads;
use self::read::Reader;
pub use self::source::{
    AnalysisReader, DatasetProblem, DatasetSource, FeatureRequest, LoadFlags, Preparation,
    QuerySumComputer, Recency, SourceVersion, SplitOrigin,
};
pub use self::task::Spawner;
pub(super) use self::task::Task;
use super::admission::deferral::{Deferral, Obstacle};
use super::cache_fill::CacheFill;
use super::{Engine, EngineSetup, Now};
use crate::policy::{Policy, Refusal};

/// The estimated seconds of preparation from which a node says that it is preparing. For less, the other parties just wait.
const MIN_ANNOUNCED_SECONDS: f64 = 10.0;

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
    /// A load in progress, with the version for which it was started, if that was known.
    Loading(Load, Option<SourceVersion>),
    /// No records, because they are outdated or could not be read. The job keeps its slot.
    Dropped(Reusable),
    /// Nothing, while a held job lends its slot to another job, or a restored job waits for its table.
    Unloaded,
}

/// What a training job keeps from one reading of its dataset for the next.
pub(super) struct Reusable {
    trainer: Box<dyn Trainer>,
    features: Option<Arc<dyn RowStore>>,
}

impl JobInput {
    /// Drops the records, and keeps the trainer. Features in memory are kept too, because nothing else has them.
    pub(super) fn drop_records(&mut self, placement: Placement) {
        *self = match std::mem::replace(self, Self::Unloaded) {
            Self::Records { data, trainer, .. } => {
                let features = data.frozen_features().filter(|_| placement == Placement::Memory);
                Self::Dropped(Reusable { trainer, features })
            }
            dropped @ Self::Dropped(_) => dropped,
            _ => Self::Unloaded,
        };
    }
}

/// A job's input with the version that was read, or what is left of the input with the reason for the failure.
type Outcome = (JobInput, Result<SourceVersion, Deferral>);

/// A load that has not started.
pub(super) struct PlannedLoad(Reader);

/// A load that has started. Dropping it cancels it.
pub(super) struct Load {
    reader: CancelOnDrop,
    task: Box<Task<Outcome>>,
}

struct CancelOnDrop(Arc<Reader>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.preparation.flags.is_cancelled.store(true, Ordering::Relaxed);
    }
}

impl Engine {
    /// Lets the loads encode texts only during the policy's hours.
    pub(super) fn apply_hours_to_loads(&self, now: &Now) {
        let reloads = self.jobs.iter().filter_map(|job| match &job.input {
            JobInput::Loading(load, _) => Some(load),
            _ => None,
        });
        for load in reloads.chain(self.offer_loads.training()) {
            load.preparation()
                .flags
                .is_suspended
                .store(self.outside_hours(now).is_some(), Ordering::Relaxed);
        }
    }

    /// Collects what is needed to load a job's records in these periods. No query may read the `hidden_columns`.
    pub(super) fn plan_load(
        &self,
        (job, periods): (RunnableJob, Option<PeriodFilter>),
        placement: Placement,
        hidden_columns: Vec<String>,
    ) -> Result<PlannedLoad, Deferral> {
        let setup = &self.setup;
        // Other jobs may have taken the store. This job's trainer must then be tried as at a node without one.
        let prepared_limit_mib =
            setup.policy.prepared_limit_mib.filter(|_| placement == Placement::Disk);
        Ok(PlannedLoad(Reader {
            source: resolve_participation(setup, &job)?.1.clone(),
            preparation: Preparation {
                reservations: self.list_reservations(&job, placement),
                fits_memory: self.fits_memory_with_features(&job),
                data: job.data_spec().at_agency(&setup.agency),
                job: job.into_job(),
                periods,
                placement,
                flags: Arc::default(),
            },
            hidden_columns,
            agency: setup.agency.clone(),
            identity: setup.identity.clone(),
            policy: Policy { prepared_limit_mib, ..setup.policy.clone() },
            trainers: setup.trainers.clone(),
            base_origin: setup.base_origin.clone(),
            on_table_loaded: setup.on_table_loaded.clone(),
            has_trainer: false.into(),
        }))
    }
}

impl EngineSetup {
    /// Returns the deferral with which the node announces a long preparation. It follows from the declared count and not from
    /// the time taken, which would show how many records have changed.
    pub(super) fn preparation_notice(&self, job: &Job) -> Option<Deferral> {
        let (spec, declared) = (job.spec(), job.declared_by(&self.agency));
        let seconds =
            JobTime::new(spec, job.plan())?.preparation_seconds(&TableSize::upper_bound(declared));
        (seconds >= MIN_ANNOUNCED_SECONDS).then(|| Deferral::preparing(&spec.dataset))
    }
}

impl PlannedLoad {
    /// Starts the load. The job's `previous` records are dropped first, so that two tables are never in memory.
    pub(super) fn start(self, setup: &EngineSetup, mut previous: JobInput) -> Load {
        let reader = Arc::new(self.0);
        let (guard, job) = (CancelOnDrop(reader.clone()), &reader.preparation.job);
        let needs_randomness =
            job.spec().query.as_ref().is_some_and(|query| query.analysis.is_none());
        let rng = needs_randomness.then(&setup.randomness).transpose();
        let task = Task::start(&setup.spawn, move || {
            previous.drop_records(reader.preparation.placement);
            let mut reusable =
                if let JobInput::Dropped(parts) = previous { Some(parts) } else { None };
            let result = match (&reader.preparation.job.spec().query, rng) {
                (_, Err(error)) => Err(DatasetProblem::from(error.to_string()).into()),
                (Some(query), Ok(rng)) => reader.read_query(query, rng),
                (None, _) => reader.read_records(&mut reusable),
            };
            reader.preparation.flags.has_ended.store(true, Ordering::Relaxed);
            match result {
                Ok((input, version)) => (input, Ok(version)),
                Err(problem) => {
                    (reusable.map_or(JobInput::Unloaded, JobInput::Dropped), Err(problem))
                }
            }
        });
        Load { reader: guard, task: Box::new(task) }
    }
}

impl Load {
    pub(super) fn has_ended(&self) -> bool {
        self.task.has_ended()
    }

    /// Waits for the outcome.
    pub(super) fn join(self) -> Outcome {
        self.task.join().unwrap_or_else(|| {
            let text = "the thread that loads the job has failed: see the log".to_owned();
            (JobInput::Unloaded, Err(DatasetProblem::Unreadable(text).into()))
        })
    }

    fn preparation(&self) -> &Preparation {
        &self.reader.0.preparation
    }
}

/// Makes a job start from its tensor file, or defers it until the node has fetched that file.
pub(super) fn with_tensors(setup: &EngineSetup, job: RunnableJob) -> Result<RunnableJob, Deferral> {
    let Some(carried) = job.spec().model.tensor_file() else { return Ok(job) };
    let bytes = (setup.tensor_files)(&carried.file.sha256).ok_or_else(|| {
        let local = "the node fetches the job's tensors from the aggregator".to_owned();
        Deferral::for_operator(Obstacle::Download, local)
    })?;
    let attached = tensor_file::attach(job.into_job(), Some(&bytes));
    let attached =
        attached.map_err(|error| Refusal::new(RefusalCode::BadManifest, error.to_string()))?;
    Ok(check_runnable(attached)?)
}

/// Refuses a job that an earlier release has made, and tells the aggregator to upgrade.
pub(super) fn check_runnable(job: Job) -> Result<RunnableJob, Refusal> {
    RunnableJob::new(job).map_err(|problem| {
        let release = env!("CARGO_PKG_VERSION");
        let text =
            format!("{problem}; the central team must upgrade the aggregator to release {release}");
        Refusal::new(RefusalCode::BadManifest, text)
    })
}

/// Returns this agency's roster index and the job's dataset.
pub(super) fn resolve_participation<'a>(
    setup: &'a EngineSetup,
    job: &Job,
) -> Result<(NodeIndex, &'a DatasetSource), Refusal> {
    let (manifest, spec) = (job.manifest(), job.spec());
    let not_in_roster = |text: &str| Refusal::new(RefusalCode::NotInRoster, text);
    let own_index = manifest
        .index_of(&setup.agency)
        .ok_or_else(|| not_in_roster("this agency is not listed in the job's roster"))?;
    if job.roster().members.get(usize::from(own_index)) != Some(&setup.identity.verifying_key()) {
        return Err(not_in_roster("the job's roster lists this agency with another signing key"));
    }
    let source = setup.datasets.get(&spec.dataset).ok_or_else(|| {
        Refusal::new(RefusalCode::UnknownDataset, format!("dataset {}", spec.dataset))
    })?;
    let declared = manifest.roster.get(usize::from(own_index)).map(|r| r.declared_records);
    if declared != Some(source.declared_records) {
        let text = "the declared records in the job's roster differ from the count registered at this node";
        return Err(Refusal::new(RefusalCode::SchemaMismatch, text));
    }
    Ok((NodeIndex(own_index), source))
}

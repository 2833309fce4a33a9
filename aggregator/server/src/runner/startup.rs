//! Starts a new job, or restores one from the store.

use anyhow::{Context as _, bail};
use tokio::sync::watch;
use tributary_control_plane::audit::AuditEvent;
use tributary_control_plane::error::OperationError;
use tributary_control_plane::identity::requesters;
use tributary_control_plane::jobs::resource_estimate::ResourceEstimate;
use tributary_control_plane::models::predecessor::StoredPredecessor;
use tributary_control_plane::planning::selection::standing;
use tributary_control_plane::unix_now;
use tributary_coordinator::bridge::Bridge;
use tributary_coordinator::{
    Coordinator, CoordinatorError, Effect, Event, Now, Setup, Snapshot, Timeouts,
};
use tributary_job::{Job, Manifest, RunnableJob, StartModel};
use tributary_model_files::tensor_file;
use tributary_store::{Commit, JobState, StoreError};

use super::Runner;
use super::effects::commit_from_update;
use super::messages::{Context, StartMode, View};
use super::outdated::end_if_outdated;
use crate::blocking;

/// Creates a job's runner. Returns `None` if the job failed before it had a coordinator.
pub(super) async fn create_runner(
    id: String,
    start_mode: StartMode,
    context: Context,
    view: &watch::Sender<View>,
) -> anyhow::Result<Option<Runner>> {
    let (start_result, is_new) = match start_mode {
        StartMode::Begin { manifest, from_job } => {
            (create_coordinator(&context, &id, *manifest, from_job).await?, true)
        }
        StartMode::Restore(job) if end_if_outdated(&context, &job).await? => return Ok(None),
        StartMode::Restore(job) => (restore_coordinator(&context, *job).await?, false),
    };
    let (mut coordinator, mut bridge, effects) = match start_result {
        Ok(start_result) => start_result,
        Err(error) => {
            context.writer.fail(&id, format!("{error:#}")).await?;
            return Ok(None);
        }
    };
    coordinator.set_capacity(super::scratch::capacity(&context));
    bridge.set_requester(requesters::job_requester(&context.writer.store, &id).await?);
    let job = coordinator.job();
    bridge.set_has_all_holders(standing::has_all_holders(&context.writer.store, job.spec()).await?);
    let estimate =
        ResourceEstimate::from_plan(job.plan(), &job.spec().training, context.capacity.uploads);
    view.send_modify(|view| (view.hash, view.memory) = (Some(bridge.job()), Some(estimate.memory)));
    let mut runner = Runner::new(id, context, (coordinator, bridge));
    runner.load_required_weight().await?;
    if is_new {
        runner.store_start(effects).await?
    } else {
        runner.resume_after_restart().await?
    }
    Ok(Some(runner))
}

/// A coordinator with its initial effects, or the reason why the job cannot run.
type StartResult = anyhow::Result<(Coordinator, Bridge, Vec<Effect>)>;

/// Creates the coordinator of a new job.
///
/// # Errors
/// If the database is temporarily unreadable, which does not fail the job.
async fn create_coordinator(
    context: &Context,
    id: &str,
    mut manifest: Manifest,
    from_job: Option<String>,
) -> anyhow::Result<StartResult> {
    let predecessor_job = match load_predecessor(context, from_job.as_deref()).await {
        Ok(predecessor_job) => predecessor_job,
        Err(OperationError::Store(error)) => return Err(error.into()),
        Err(error) => return Ok(Err(error.into())),
    };
    let compared =
        match StoredPredecessor::load_compared(&context.writer.store, &manifest.spec).await {
            Ok(compared) => compared,
            Err(OperationError::Store(error)) => return Err(error.into()),
            Err(error) => return Ok(Err(error.into())),
        };
    let tensors = context.writer.store.tensors(id).await?;
    // Initialising a large model's parameters takes time.
    Ok(blocking(|| {
        let start = predecessor_job.as_ref().map(|job| job.start(&manifest));
        manifest.start = start.transpose()?;
        let job = tensor_file::attach(Job::new(manifest)?, tensors.as_deref())?;
        let (bridge, start, setup) =
            coordinator_inputs(context, &job, predecessor_job.as_ref(), compared.as_ref())?;
        let (coordinator, effects) =
            Coordinator::begin(RunnableJob::new(job)?, start, setup, initial_time())?;
        Ok((coordinator, bridge, effects))
    }))
}

/// Restores a job's coordinator from the store.
///
/// # Errors
/// Fails on a database error, if the job's coordinator snapshot or model state is damaged, or if the job whose model it
/// continues is missing. These errors do not end the job, because an operator can repair them.
async fn restore_coordinator(
    context: &Context,
    job: tributary_store::Job,
) -> anyhow::Result<StartResult> {
    let certified = context.writer.store.state(&job.id).await?.map(|s| (s.bytes, s.certificate));
    let predecessor_job = match load_predecessor(context, job.from_job.as_deref()).await {
        Ok(predecessor_job) => predecessor_job,
        Err(OperationError::Store(error)) => return Err(error.into()),
        Err(_) => {
            let (id, predecessor_job) = (&job.id, job.from_job.as_deref().unwrap_or_default());
            bail!(
                "job {id} continues from the model of job {predecessor_job}, which is no longer in aggregator.db: restore the \
                 newest backup that has it (`tributary aggregator backup restore`) and start the service again, or end the job \
                 with `tributary job cancel {id}`"
            );
        }
    };
    let manifest = job.manifest.as_deref().map(Manifest::from_canonical);
    let compared = match manifest.and_then(Result::ok) {
        Some(manifest) => {
            StoredPredecessor::load_compared(&context.writer.store, &manifest.spec).await
        }
        None => Ok(None),
    };
    let compared = match compared {
        Ok(compared) => compared,
        Err(OperationError::Store(error)) => return Err(error.into()),
        Err(error) => return Ok(Err(error.into())),
    };
    let snapshot = serde_json::from_slice(job.snapshot.as_deref().unwrap_or_default());
    let snapshot: Snapshot = snapshot.context(StoreError::Corrupt("job.snapshot"))?;
    let tensors = context.writer.store.tensors(&job.id).await?;
    let start_result: StartResult = blocking(|| {
        let text = job.manifest.as_deref().ok_or(StoreError::Corrupt("job.manifest"))?;
        let planned_job = tensor_file::attach(Job::from_canonical(text)?, tensors.as_deref())?;
        let (mut bridge, start, setup) =
            coordinator_inputs(context, &planned_job, predecessor_job.as_ref(), compared.as_ref())?;
        if certified.is_some() {
            bridge.drop_start_state();
        }
        let coordinator = Coordinator::restore(
            RunnableJob::new(planned_job)?,
            start,
            setup,
            initial_time(),
            &snapshot,
            certified,
        )?;
        Ok((coordinator, bridge, Vec::new()))
    });
    match start_result {
        Err(error) if matches!(error.downcast_ref(), Some(CoordinatorError::Stored(_))) => {
            Err(error.context(StoreError::Corrupt("job.state")))
        }
        start_result => Ok(start_result),
    }
}

impl Runner {
    /// Commits the manifest, the first job log entry and the snapshot atomically.
    async fn store_start(&mut self, effects: Vec<Effect>) -> anyhow::Result<()> {
        let mut effects = effects.into_iter();
        let first_commit = match effects.next() {
            Some(Effect::Persist(mut update)) => {
                // A job starts only when all of its agencies are connected, but the coordinator has yet to hear of them.
                update.progress.iter_mut().for_each(|progress| progress.missing.clear());
                commit_from_update(*update)?
            }
            _ => Commit::default(),
        };
        let job = self.coordinator.job();
        let (hash, manifest) = (job.hash().to_string(), Some(job.text().to_owned()));
        let state = Some((JobState::Training, String::new()));
        if !self.commit(Commit { state, manifest, ..first_commit }).await? {
            return Ok(());
        }
        tracing::info!(job = %self.id, "job started");
        self.audit(AuditEvent::JobStarted { job: self.id.clone(), hash }).await?;
        self.apply_effects(effects.collect()).await
    }

    /// Resumes a restored job, which then waits for its turn.
    async fn resume_after_restart(&mut self) -> anyhow::Result<()> {
        self.coordinator.yield_turn();
        let (job, state) = (self.coordinator.job(), self.coordinator.state());
        // The last sum of a query is certified, and only the job's end was not stored.
        if self.is_query() && job.plan().next(state.outline()).is_none() {
            return self.handle_event(Event::Tick).await;
        }
        tracing::info!(job = %self.id, round = state.completed, "job resumes after a restart");
        self.apply_effects(Vec::new()).await
    }
}

/// Returns the initial time of a job's clock.
fn initial_time() -> Now {
    Now { millis: 0, unix: unix_now() }
}

/// Loads the job whose model this job continues training.
async fn load_predecessor(
    context: &Context,
    from_job: Option<&str>,
) -> Result<Option<StoredPredecessor>, OperationError> {
    match from_job {
        Some(predecessor_job) => {
            StoredPredecessor::load(&context.writer.store, predecessor_job).await.map(Some)
        }
        None => Ok(None),
    }
}

/// Builds a job's `Bridge`, which converts between network frames and the coordinator's messages. Also returns the
/// job's starting model and the coordinator's setup.
fn coordinator_inputs(
    context: &Context,
    job: &Job,
    predecessor_job: Option<&StoredPredecessor>,
    compared: Option<&StoredPredecessor>,
) -> anyhow::Result<(Bridge, Option<StartModel>, Setup)> {
    let (writer, configured_timeouts) = (&context.writer, context.timeouts);
    let timeouts = if job.spec().is_query() && !job.plan().is_analysis {
        // An SQL query's sums are computed before its round opens. It waits only briefly for a node to reconnect,
        // because asking again costs little. An analysis has the timeouts of a training job.
        let rejoin = crate::turns::max_training_pause(configured_timeouts);
        Timeouts { train: configured_timeouts.step, rejoin, ..configured_timeouts }
    } else {
        configured_timeouts
    };
    let scratch = super::scratch::in_folder(writer.scratch_folder.clone());
    let setup = Setup { identity: writer.identity.clone(), timeouts, scratch };
    let bridge = Bridge::new(job, &writer.identity);
    let Some(predecessor_job) = predecessor_job else { return Ok((bridge, None, setup)) };
    let (state, certificate) = (predecessor_job.state.clone(), predecessor_job.certificate.clone());
    let bridge =
        bridge.with_predecessor(&predecessor_job.job, predecessor_job.round, state, certificate)?;
    let model = predecessor_job.model(job.manifest())?;
    let Some(compared) = compared else { return Ok((bridge, Some(model), setup)) };
    let (state, certificate) = (compared.state.clone(), compared.certificate.clone());
    let bridge = bridge.with_compared(&compared.job, compared.round, state, certificate)?;
    Ok((bridge, Some(model.compared_with(&compared.compared_model(job.manifest())?)), setup))
}

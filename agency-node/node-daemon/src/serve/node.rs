//! The daemon's in-memory state, which is rebuilt from durable state at startup and after a disk outage.

use std::time::Duration;

use anyhow::bail;
use rand_core::RngCore as _;
use tributary_dp::SecretRng;
use tributary_process::shell::quoted;
use tributary_training::TrainerKind;

use crate::budget_ledger::BudgetLedger;
use crate::config::Config;
use crate::config::policy_file::{PolicyError, PolicyWatcher};
use crate::data_dir::DataDir;
use crate::datasets::duplicates;
use crate::engine::{Engine, EngineSetup, Now, Output, Recency};
use crate::monitoring::metrics::Metrics;
use crate::prepared::delete_leftovers;
use crate::session::OperatorState;
use crate::state::audit::{self, Event};
use crate::state::daemon_status::Stoppage;
use crate::state::disk::Outage;
use crate::state::storage::{Change, DurableStore as _, Storage};
use crate::stop::{ShutdownSignal, stop_requested};

/// Interval for rechecking an unusable policy.
const POLICY_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The settings from which [`Node::open`] builds the daemon's in-memory state.
pub(super) struct NodeSettings<'a> {
    pub(super) dir: &'a DataDir,
    pub(super) config: &'a Config,
    pub(super) trainer: Option<TrainerKind>,
}

/// The parts of a running node that outlive a connection to the aggregator.
pub(super) struct Node {
    pub(super) engine: Engine,
    pub(super) storage: Storage,
    pub(super) operator: OperatorState,
}

impl Node {
    /// Loads the node from its data directory.
    ///
    /// # Errors
    /// Fails if the signing key, policy, configuration or stored state is unusable.
    pub(super) async fn open(settings: &NodeSettings<'_>) -> anyhow::Result<Self> {
        let NodeSettings { dir, config, trainer } = *settings;
        let storage = dir.storage().await?.requiring_copy();
        storage.check_audit().await?;
        storage.sweep_state_files().await;
        storage.update_copy().await?;
        storage.close_ended_requests().await?;
        let policy = PolicyWatcher::new(dir.path().join(&config.policy));
        let mut operator = OperatorState::open(&storage, policy).await?.with_data_dir(dir, config);
        let mut engine = restore_engine(dir, config, trainer, (&storage, &mut operator)).await?;
        operator.delete_unused_features(&engine);
        delete_leftovers(&storage, config, &dir.identity()?.verifying_key()).await?;
        audit_startup(dir, config, &storage, (&mut operator, &mut engine)).await?;
        // Start the `on_request` hook last, so that a failed start notifies no steward.
        let operator = operator.with_hook(&config.on_request, &storage);
        Ok(Self { engine, storage, operator })
    }

    /// Closes the node, leaving its durable state unchanged.
    pub(super) async fn close(self) {
        // Drop the engine first, which also stops any trainer program.
        let Self { engine, storage, operator } = self;
        drop((engine, operator));
        storage.close().await;
    }

    /// Reopens the node once the disk is writable again, if the disk caused `error`. Only in-memory state is lost, as
    /// after a power cut. If an unusable policy file caused `error`, waits until the policy is usable instead. Returns
    /// `None` if the node is stopped first.
    ///
    /// # Errors
    /// Returns `error` if neither the disk nor the policy caused it.
    pub(super) async fn recover(
        self,
        settings: &NodeSettings<'_>,
        error: anyhow::Error,
        outage: &mut Outage,
        metrics_and_stop: (&Metrics, &mut ShutdownSignal),
    ) -> anyhow::Result<Option<Self>> {
        // Keep the database open so that CLI commands can still read it, and free the datasets' memory for the reload.
        let Self { engine, storage, operator } = self;
        drop((engine, operator));
        Self::wait_and_reopen(settings, (Some(storage), error), outage, metrics_and_stop).await
    }

    /// Reopens the node after a CLI command has released its lock on the data directory. If the disk is unwritable or
    /// the policy is unusable, it waits as [`Self::recover`] does instead of failing, because the daemon was not asked
    /// to stop.
    ///
    /// # Errors
    /// Returns any other failure to open the node.
    pub(super) async fn reopen(
        settings: &NodeSettings<'_>,
        outage: &mut Outage,
        metrics_and_stop: (&Metrics, &mut ShutdownSignal),
    ) -> anyhow::Result<Option<Self>> {
        match Self::open(settings).await {
            Ok(node) => Ok(Some(node)),
            Err(error) => {
                Self::wait_and_reopen(settings, (None, error), outage, metrics_and_stop).await
            }
        }
    }

    async fn wait_and_reopen(
        settings: &NodeSettings<'_>,
        (mut open_storage, mut error): (Option<Storage>, anyhow::Error),
        outage: &mut Outage,
        (metrics, stop): (&Metrics, &mut ShutdownSignal),
    ) -> anyhow::Result<Option<Self>> {
        loop {
            let is_resolved = if let Some(problem) = outage.diagnose(&error) {
                let problem =
                    format!("{problem}. The node resumes automatically as soon as it can write");
                metrics.set_stopped(Stoppage::Disk, &problem);
                tracing::error!("{problem} ({error:#})");
                outage.wait(stop).await
            } else if super::copy_wait::is_copy_error(&error) {
                metrics.set_stopped(Stoppage::LedgerCopy, &error.to_string());
                tokio::select! {
                    () = stop_requested(stop) => false,
                    () = tokio::time::sleep(super::copy_wait::RETRY_INTERVAL) => true,
                }
            } else if error.is::<PolicyError>() {
                let problem = format!(
                    "{error}. The node resumes automatically as soon as the policy can be read"
                );
                metrics.set_stopped(Stoppage::Policy, &problem);
                tracing::error!("{problem}");
                wait_for_policy(settings, stop).await
            } else {
                close(&mut open_storage).await;
                return Err(error);
            };
            close(&mut open_storage).await;
            if !is_resolved {
                return Ok(None);
            }
            match Self::open(settings).await {
                Ok(node) => {
                    tracing::info!("the problem is solved; the node resumes");
                    return Ok(Some(node));
                }
                Err(reopen_error) => error = reopen_error,
            }
        }
    }
}

/// Waits until the policy is usable. Returns `false` if the node is asked to stop first.
async fn wait_for_policy(settings: &NodeSettings<'_>, stop: &mut ShutdownSignal) -> bool {
    while settings.dir.policy(settings.config).is_err() {
        tokio::select! {
            () = stop_requested(stop) => return false,
            () = tokio::time::sleep(POLICY_POLL_INTERVAL) => {}
        }
    }
    true
}

async fn close(storage: &mut Option<Storage>) {
    if let Some(storage) = storage.take() {
        storage.close().await;
    }
}

/// Builds the engine from the stored state. Ends every job on a withdrawn dataset, and resumes the other training jobs,
/// queries and analyses.
async fn restore_engine(
    dir: &DataDir,
    config: &Config,
    trainer: Option<TrainerKind>,
    (storage, operator): (&Storage, &mut OperatorState),
) -> anyhow::Result<Engine> {
    let now = &operator.clock().now();
    let (mut datasets, withdrawn) = (storage.datasets().await?, storage.withdrawn().await?);
    // A withdrawn dataset is not opened, but its files may still exist.
    for row in &datasets {
        tributary_training::remote::protect_records(std::path::Path::new(&row.path));
    }
    datasets.retain(|row| !withdrawn.contains_key(&row.name));
    if datasets.is_empty() {
        tracing::warn!("no dataset is registered; see `tributary node dataset add --help`");
    }
    let salt = storage.salt().await?;
    let trainer = trainer.unwrap_or(config.trainer);
    let setup = EngineSetup {
        datasets: operator.open_sources(&datasets, &salt),
        spawn: operator.spawner(),
        ..dir.setup(config, trainer, &[], &salt)?
    };
    // The audit log names the versions with which the node starts.
    setup.datasets.values().for_each(|source| (source.inspect)(Recency::Now));
    let trainers = dir.trainers(config, trainer, &setup.policy);
    match trainers.probe_devices_at_start(&setup.policy) {
        Ok(probe) => {
            tracing::info!("this node trains on {}", probe.description);
            probe
                .unconfined
                .iter()
                .for_each(|one| tracing::warn!("{}", one.describe(&setup.policy)));
        }
        Err(problem) if trainers.required_at_start() => bail!(problem),
        Err(problem) => {
            tracing::warn!("models that need a separate trainer cannot be trained here: {problem}")
        }
    }
    setup.policy.warnings().into_iter().for_each(|remark| tracing::warn!("{remark}"));
    setup.policy.describe_machine_limit().inspect(|limit| tracing::info!("{limit}"));
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let mut engine = Engine::new(setup, ledger);
    operator.update_budgets(&storage.datasets().await?, &engine);
    // The process ID identifies this run of the daemon and is not the operating system's PID. It is the start time in
    // Unix milliseconds (big-endian), followed by eight random bytes.
    let mut process_id = [0; 16];
    SecretRng::from_os()?.fill_bytes(&mut process_id);
    let start_millis = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    process_id
        .iter_mut()
        .zip(start_millis.to_be_bytes())
        .for_each(|(byte, time_byte)| *byte = time_byte);
    engine.set_process_id(process_id);
    for stored in storage.open_jobs().await? {
        if stored.dataset().is_some_and(|dataset| withdrawn.contains_key(&dataset)) {
            persist_outputs(engine.end_withdrawn(now, &stored), storage, now).await?;
            continue;
        }
        let hash = hex::encode(stored.hash());
        if stored.is_outdated() {
            persist_outputs(engine.end_outdated(now, &stored), storage, now).await?;
        } else if stored.is_query() {
            persist_outputs(engine.resume_query(now, &stored), storage, now).await?;
        } else if let Err(error) = engine.resume(&stored) {
            // Keep running if a job cannot be resumed, because exiting would silently remove the agency from the
            // federation.
            tracing::error!(
                "{error}. The node runs without this job and refuses new training jobs. Either fix the problem \
                 above and restart the node, or end the job here permanently with `tributary node job abandon \
                 --data-dir {} {hash}`",
                quoted(dir.path())
            );
        }
        if stored.state.iter().map(|(state, _)| state).chain(&stored.start).any(Vec::is_empty) {
            tracing::warn!(job = %hash, "the file of the job's model state is missing or damaged; the node fetches the state again");
        }
        engine.load_checkpoints(&stored.hash(), storage.checkpoints(&hash).await?);
    }
    for job in engine.training_jobs() {
        let round = job.state().completed;
        tracing::info!(job = %job.manifest().spec.name, round, "job resumes after a restart");
    }
    Ok(engine)
}

/// Persists the end of a job that was running when the process stopped, which frees the job's budget reservation.
async fn persist_outputs(outputs: Vec<Output>, storage: &Storage, now: &Now) -> anyhow::Result<()> {
    for output in outputs {
        match output {
            Output::Persist(record) => storage.persist(&record).await?,
            Output::Audit(event) => storage.append_audit(&now.0, &event).await?,
            Output::Note(text) => tracing::info!("{text}"),
            Output::Send(_) | Output::Upload { .. } | Output::SkippedGradients(_) => {}
        }
    }
    Ok(())
}

/// Writes the audit events of the daemon's startup: the policy file's hash, and each dataset whose version differs from
/// the last one in the audit log. The dataset versions come from the engine, which caches them, so the first job need
/// not read a large file twice.
async fn audit_startup(
    dir: &DataDir,
    config: &Config,
    storage: &Storage,
    (operator, engine): (&mut OperatorState, &mut Engine),
) -> anyhow::Result<()> {
    if let Some(clock_warning) = operator.clock().warning() {
        tracing::error!("{clock_warning}");
    }
    let at = operator.clock().now().0;
    let policy = duplicates::content_hash(&dir.path().join(&config.policy))?;
    let version = env!("CARGO_PKG_VERSION").to_owned();
    storage.record(&at, &Event::PolicyLoaded { version, policy }, Change::None).await?;
    let audited_versions =
        audit::dataset_versions(&storage.audit_lines_with(&[audit::DATASET_EVENT_MARKER]).await?)?;
    for row in storage.datasets().await? {
        let current_version = match engine.dataset_version(&row.name) {
            None => continue,
            Some(Ok(current_version)) => current_version,
            Some(Err(problem)) => {
                tracing::warn!(dataset = %row.name, "the dataset's file cannot be read now: {problem}");
                continue;
            }
        };
        let audited_version =
            audited_versions.get(&row.name).map_or(audit::NOT_RECORDED, String::as_str);
        if audited_version != current_version {
            let (dataset, audited_version) = (row.name.clone(), audited_version.to_owned());
            storage
                .record(
                    &at,
                    &Event::DatasetChanged { dataset, was: audited_version, is: current_version },
                    Change::None,
                )
                .await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tributary_training::compute::Device;

    use super::*;
    use crate::engine::StateChange;
    use crate::fixtures::{Federation, JOB, withdrawn};
    use crate::policy::EXAMPLE;
    use crate::state::daemon_status::DaemonStatus;
    use crate::state::storage::{DatasetRow, Source, StorageError};
    use crate::stop::Stop;

    #[tokio::test]
    async fn recover_returns_errors_not_caused_by_disk_or_policy() {
        let (_root, dir) = crate::fixtures::enrolled_data_dir();
        std::fs::write(dir.path().join("policy.toml"), EXAMPLE).unwrap();
        let config = dir.config().unwrap();
        let settings = NodeSettings { dir: &dir, config: &config, trainer: None };
        let (metrics, mut outage) = (Metrics::new(dir.path()), Outage::new(dir.path()));
        let (_stop_sender, mut stop) = tokio::sync::watch::channel(Stop::No);
        let node = Node::open(&settings).await.unwrap();
        let damaged = || anyhow::Error::from(StorageError::Corrupt("book".into()));
        let ended = node.recover(&settings, damaged(), &mut outage, (&metrics, &mut stop)).await;
        assert!(ended.err().unwrap().to_string().contains("restore the database from a backup"));
        // The database was closed cleanly and can be reopened. A full disk is covered by the end-to-end tests, because
        // it needs a separate file system.
        let node = Node::open(&settings).await.unwrap();
        node.storage.close().await;
    }

    #[tokio::test]
    async fn cuda_is_required_at_start_only_if_a_trainer_is_installed() {
        let (_root, dir) = crate::fixtures::enrolled_data_dir();
        let policy = EXAMPLE.replace("\"trees\"]", "\"trees\", \"cnn\"]");
        std::fs::write(dir.path().join("policy.toml"), policy).unwrap();
        let mut config = dir.config().unwrap();
        (config.device, config.trainer_program) = (Device::Cuda, Some("trainer".into()));
        let settings =
            NodeSettings { dir: &dir, config: &config, trainer: Some(TrainerKind::Auto) };
        Node::open(&settings).await.unwrap().storage.close().await;
        // The trainer program now exists but cannot be started.
        std::fs::write(dir.path().join("trainer"), "").unwrap();
        assert!(Node::open(&settings).await.is_err());
    }

    #[tokio::test]
    async fn job_ends_if_its_dataset_was_withdrawn_while_the_node_was_down() {
        let (_root, dir) = crate::fixtures::enrolled_data_dir();
        std::fs::write(dir.path().join("policy.toml"), EXAMPLE).unwrap();
        let (storage, job) = (dir.storage().await.unwrap(), Federation::new(JOB).job);
        // The withdrawn dataset's file has also been deleted.
        let (name, path, source) = ("d".into(), "/gone.csv".into(), Source::default());
        let row = DatasetRow { name, path, declared_records: 10, content: None, source };
        storage.add_dataset(&row, None).await.unwrap();
        let (hash, manifest) = (job.hash().to_string(), job.text().to_owned());
        let accepted = StateChange::Accepted { entry: None, job: hash, manifest };
        storage.persist(&accepted).await.unwrap();
        let (dataset, by) = ("d".to_owned(), "root".to_owned());
        let event = Event::DatasetWithdrawn { dataset, reason: "r".into(), by };
        let change = withdrawn("d");
        storage.record("2026-01-01T00:00:00Z", &event, Change::Withdraw(&change)).await.unwrap();
        storage.close().await;
        let config = dir.config().unwrap();
        let node =
            Node::open(&NodeSettings { dir: &dir, config: &config, trainer: None }).await.unwrap();
        assert!(node.storage.open_jobs().await.unwrap().is_empty());
        assert_eq!(node.engine.datasets().count(), 0);
        node.storage.close().await;
    }

    #[tokio::test]
    async fn reopen_waits_until_the_policy_is_valid() {
        let (_root, dir) = crate::fixtures::enrolled_data_dir();
        let save = |text: &str| std::fs::write(dir.path().join("policy.toml"), text).unwrap();
        save("datasets = ");
        let config = dir.config().unwrap();
        let settings = NodeSettings { dir: &dir, config: &config, trainer: None };
        let (metrics, mut outage) = (Metrics::new(dir.path()), Outage::new(dir.path()));
        let (_stop_sender, mut stop) = tokio::sync::watch::channel(Stop::No);
        let repair_policy = async {
            while DaemonStatus::read(dir.path()).is_none_or(|status| status.problem.is_none()) {
                tokio::time::sleep(POLICY_POLL_INTERVAL / 50).await;
            }
            save(EXAMPLE);
            std::future::pending().await
        };
        let reopened = tokio::select! {
            reopened = Node::reopen(&settings, &mut outage, (&metrics, &mut stop)) => reopened,
            never = repair_policy => never,
        };
        reopened.unwrap().unwrap().close().await;
    }

    #[tokio::test]
    async fn recover_waits_until_the_policy_is_valid() {
        let (_root, dir) = crate::fixtures::enrolled_data_dir();
        let save = |text: &str| std::fs::write(dir.path().join("policy.toml"), text).unwrap();
        save(EXAMPLE);
        let config = dir.config().unwrap();
        let settings = NodeSettings { dir: &dir, config: &config, trainer: None };
        let (metrics, mut outage) = (Metrics::new(dir.path()), Outage::new(dir.path()));
        let (stop_sender, mut stop) = tokio::sync::watch::channel(Stop::No);
        let node = Node::open(&settings).await.unwrap();
        save("datasets = ");
        let error = Node::open(&settings).await.err().unwrap();
        let repair_policy = async {
            tokio::time::sleep(POLICY_POLL_INTERVAL / 5).await;
            save(EXAMPLE);
        };
        let recovered = node.recover(&settings, error, &mut outage, (&metrics, &mut stop));
        let (recovered, ()) = tokio::join!(recovered, repair_policy);
        let node = recovered.unwrap().unwrap();
        save("datasets = ");
        let error = Node::open(&settings).await.err().unwrap();
        stop_sender.send_replace(Stop::Drain);
        let recovered = node.recover(&settings, error, &mut outage, (&metrics, &mut stop)).await;
        assert!(recovered.unwrap().is_none());
    }
}

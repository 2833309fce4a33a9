//! Keeps the engine up to date with external changes: approvals, the policy file, retired and withdrawn datasets,
//! dataset cards and the time. It also drives the `on_request` hook, which notifies data stewards.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use super::requesters::Requesters;
use crate::approval::hook::Hook;
use crate::bases::{BaseModel, Downloader};
use crate::config::Config;
use crate::config::policy_file::PolicyWatcher;
use crate::data_dir::DataDir;
use crate::datasets::duplicates::content_hash;
use crate::datasets::retired_datasets::RetiredDatasets;
use crate::datasets::sources::{Reads, Sources};
use crate::engine::{DatasetSource, Engine, Now, Spawner};
use crate::state::audit::Event;
use crate::state::clock::Clock;
use crate::state::storage::{DatasetRow, DurableStore, Source, Storage, StorageError};

/// Maximum interval between reloads of the operator's and data stewards' decisions, even if the database reports no
/// change.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// Delay before rereading an unusable policy, because many editors remove the old file while saving.
const POLICY_SAVE_DELAY: Duration = Duration::from_millis(500);

/// The decisions and settings that the engine was last given, and the clock.
#[derive(Debug)]
pub struct OperatorState {
    clock: Clock,
    /// SQLite's `data_version` at the last reload of the decisions, and the time of that reload.
    last_load: Option<(i64, Instant)>,
    policy: PolicyWatcher,
    /// The error message while the policy file is missing or unusable.
    policy_problem: Option<String>,
    /// The database rows of the datasets that the engine was last given.
    pub(super) datasets: Vec<DatasetRow>,
    data_dir: Option<DataDir>,
    /// Rebuilds a dataset's reader when its registration or card changes.
    sources: Option<Sources>,
    /// Is notified when the engine's background work has ended.
    pub(super) work_ended: Arc<Notify>,
    /// The retired and withdrawn datasets. It also tracks every other change that requires a new hello frame.
    pub(super) retired_datasets: RetiredDatasets,
    /// The number of jobs and studies that await a data steward's decision.
    pub(super) waiting: u64,
    pub(super) requesters: Requesters,
    hook: Hook,
    /// Fetches pretrained models into the data directory.
    downloader: Option<Downloader>,
}

impl OperatorState {
    /// Loads the state from the database.
    ///
    /// # Errors
    /// Fails if the database cannot be read.
    pub async fn open(storage: &Storage, policy: PolicyWatcher) -> Result<Self, StorageError> {
        let clock = Clock::new(storage.latest_observed_time().await?.as_deref());
        let (retired_datasets, hook) = (RetiredDatasets::default(), Hook::default());
        let datasets = storage.datasets().await?;
        Ok(Self {
            datasets,
            data_dir: None,
            sources: None,
            work_ended: Arc::default(),
            clock,
            last_load: None,
            policy,
            policy_problem: None,
            retired_datasets,
            waiting: 0,
            requesters: Requesters::default(),
            hook,
            downloader: None,
        })
    }

    /// Sets the `on_request` hook: a program with its arguments, which is run when a job or study needs a data steward.
    #[must_use]
    pub fn with_hook(self, command: &[String], storage: &Storage) -> Self {
        Self { hook: Hook::new(command, storage), ..self }
    }

    /// Makes the engine's datasets follow their cards' reading rules, and gives downloads their folder.
    #[must_use]
    pub fn with_data_dir(self, dir: &DataDir, config: &Config) -> Self {
        let downloader = dir.assets().folder().map(|assets| Downloader::new(assets.to_owned()));
        Self {
            data_dir: Some(dir.clone()),
            sources: Some(dir.sources().for_daemon(config)),
            downloader,
            ..self
        }
    }

    /// Returns the engine's sources for these datasets.
    pub(crate) fn open_sources(
        &self,
        datasets: &[DatasetRow],
        salt: &[u8],
    ) -> BTreeMap<String, DatasetSource> {
        self.sources.as_ref().map(|sources| sources.open(datasets, salt)).unwrap_or_default()
    }

    /// Tells the sources which budget each registered dataset has.
    pub(crate) fn update_budgets(&self, datasets: &[DatasetRow], engine: &Engine) {
        if let Some(sources) = &self.sources {
            sources.budgets.update(datasets, engine.ledger());
        }
    }

    /// Returns the counts of the reads of these sources.
    pub(crate) fn reads(&self) -> Reads {
        self.sources.as_ref().map(|sources| sources.reads.clone()).unwrap_or_default()
    }

    /// Returns the spawner whose work wakes this node's sessions.
    pub(crate) fn spawner(&self) -> Spawner {
        super::background::spawner(self.work_ended.clone())
    }

    /// Deletes the prepared features of the datasets that no job can use any more.
    pub(crate) fn delete_unused_features(&self, engine: &Engine) {
        if let Some(store) = self.sources.as_ref().and_then(|sources| sources.store.as_ref()) {
            store.retain_datasets(engine.datasets());
        }
    }

    /// Lets downloads use the connection of a new session.
    pub fn connect(&mut self, channel: tonic::transport::Channel) {
        if let Some(downloader) = &mut self.downloader {
            downloader.connect(channel);
        }
    }

    /// The clock.
    pub fn clock(&mut self) -> &mut Clock {
        &mut self.clock
    }

    /// Returns the problem if the policy file is missing or unusable, in which case no job runs at this node.
    pub fn policy_problem(&self) -> Option<&str> {
        self.policy_problem.as_deref()
    }

    /// Reloads the decisions if the database has changed and the policy if its file has changed, and records the
    /// current time.
    ///
    /// # Errors
    /// Fails on database errors. The decisions are then unknown, so the node must stop.
    pub async fn refresh(
        &mut self,
        engine: &mut Engine,
        storage: &Storage,
    ) -> Result<Now, StorageError> {
        let version = storage.data_version().await?;
        let is_up_to_date = self.last_load.is_some_and(|(loaded_version, at)| {
            loaded_version == version && at.elapsed() < RELOAD_INTERVAL
        });
        if !is_up_to_date {
            engine.set_consent(storage.consent().await?);
            let (withdrawn, retired) = (storage.withdrawn().await?, storage.retired().await?);
            let names = retired.into_keys().chain(withdrawn.keys().cloned());
            self.retired_datasets.set_retired(names.collect());
            let withdrawn_names = withdrawn.keys().cloned().collect();
            let withdrawals = withdrawn.into_values().map(|row| row.withdrawal).collect();
            let has_new_withdrawal = engine.set_withdrawals(withdrawals);
            // The command deletes these too, but it may have been killed, and a restore can bring a withdrawal back.
            if (has_new_withdrawal || self.last_load.is_none())
                && let Some(dir) = &self.data_dir
                && let Err(error) = dir.releases().delete_derived_from(&withdrawn_names)
            {
                tracing::warn!("an adaptation to a withdrawn dataset may remain: {error:#}");
            }
            if engine.set_cards(storage.cards().await?) || has_new_withdrawal {
                self.retired_datasets.mark_changed();
            }
            self.apply_card_rules(engine, storage).await?;
            self.waiting =
                storage.count_pending_jobs().await? + storage.count_pending_studies().await?;
            self.last_load = Some((version, Instant::now()));
        }
        self.retired_datasets.update(engine);
        let now = self.clock.now();
        if let Some(time) = self.clock.to_store() {
            storage.record_time(&time).await?;
        }
        self.read_policy(engine, storage, &now).await?;
        Ok(now)
    }

    /// Starts the downloads that the engine allows. Returns the audit event of one that has ended.
    pub(super) fn fetch_bases(&mut self, engine: &Engine) -> Option<Event> {
        let (jobs, releases) = (engine.jobs_to_fetch_for(), self.data_dir.as_ref()?.releases());
        let mut wanted: Vec<_> = jobs
            .filter_map(|job| {
                Some((job.hash().to_string(), BaseModel::from_job(job.spec(), &releases)?))
            })
            .collect();
        // A job may need a base too, so its tensor file has another key.
        wanted.extend(engine.jobs_lacking_files().filter_map(|job| {
            Some((format!("{} (its tensors)", job.hash()), BaseModel::from_tensor_file(job)?))
        }));
        self.downloader.as_mut()?.poll(&wanted, engine.max_assets_bytes(), Instant::now())
    }

    /// Describes the running download or the last failed one.
    pub(super) fn download_status(&self) -> Option<String> {
        self.downloader.as_ref()?.status()
    }

    /// Returns the errors of the downloads that have failed.
    pub(super) fn failed_downloads(&self) -> BTreeMap<String, String> {
        self.downloader.as_ref().map(Downloader::failures).unwrap_or_default()
    }

    /// Gives the engine a new reader for each dataset whose card now reads cells differently or has another key. Running jobs keep the
    /// records that they have loaded, as after a change of the mapping.
    async fn apply_card_rules(
        &mut self,
        engine: &mut Engine,
        storage: &Storage,
    ) -> Result<(), StorageError> {
        let Some(sources) = &self.sources else { return Ok(()) };
        for stored in storage.datasets().await? {
            let known = self.datasets.iter_mut().find(|known| known.name == stored.name);
            let Some(row) = known else { continue };
            let Source { card_rules, key, .. } = stored.source;
            let source = Source { card_rules, key, ..row.source.clone() };
            if crate::datasets::version::read_alike(&row.source, &source)
                && row.source.key == source.key
            {
                continue;
            }
            row.source = source;
            engine
                .replace_datasets(sources.open(std::slice::from_ref(row), &storage.salt().await?));
            self.retired_datasets.mark_replaced(&row.name);
            tracing::info!(dataset = %row.name, "the dataset is read with its new card from now on");
        }
        Ok(())
    }

    /// Applies a policy as soon as it is saved. While the policy file is unusable all jobs pause, because the previous
    /// policy might allow something that was just forbidden. A node that starts without a usable policy runs no jobs
    /// either.
    async fn read_policy(
        &mut self,
        engine: &mut Engine,
        storage: &Storage,
        now: &Now,
    ) -> Result<(), StorageError> {
        let mut change = self.policy.poll();
        if matches!(change, Some(Err(_))) {
            tokio::time::sleep(POLICY_SAVE_DELAY).await;
            change = self.policy.poll().or(change);
        }
        match change {
            None => {}
            Some(Ok(policy)) => {
                tracing::info!("the policy file has changed and applies from now on");
                policy.warnings().into_iter().for_each(|remark| tracing::warn!("{remark}"));
                // The hello frame states this setting, so a new one is needed.
                if policy.max_training_jobs != engine.max_training_jobs() {
                    self.retired_datasets.mark_changed();
                }
                engine.set_policy(policy);
                self.policy_problem = None;
                let policy = content_hash(self.policy.path()).unwrap_or_default();
                let version = env!("CARGO_PKG_VERSION").to_owned();
                storage.append_audit(&now.0, &Event::PolicyLoaded { version, policy }).await?;
                storage.copy_decisions().await?;
            }
            Some(Err(problem)) => {
                let problem = format!(
                    "{problem}. No job runs here until the policy can be read again; then it applies immediately, \
                     and a job in progress resumes"
                );
                tracing::error!("{problem}");
                engine.suspend(&problem);
                self.policy_problem = Some(problem);
            }
        }
        Ok(())
    }

    /// Records which requests (jobs and studies) need a data steward's decision, and runs the hook once for each that
    /// does. `needs` pairs each request's hash, in hex, with whether it needs a steward. Without a usable policy the
    /// node cannot tell which requests need a steward, so it stores only who made each request.
    pub(super) async fn update_pending(
        &mut self,
        storage: &Storage,
        needs: Vec<(String, bool)>,
    ) -> Result<(), StorageError> {
        for (hash, _) in &needs {
            self.requesters.store(storage, hash).await?;
        }
        if self.policy_problem.is_some() {
            return Ok(());
        }
        for (job, needs_steward) in needs {
            if needs_steward && storage.mark_steward_asked(&job).await? {
                self.hook.notify();
            }
            // Force a recount of the pending requests, because SQLite's `data_version` does not reflect this process's
            // own changes.
            if needs_steward || storage.mark_steward_not_asked(&job).await? {
                self.last_load = None;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::approval::hook::approval_needs;
    use crate::engine::Output;
    use crate::fixtures::steward::offer;
    use crate::fixtures::{Federation, JOB, enrolled_data_dir, withdrawn};
    use crate::policy::EXAMPLE;
    use crate::state::storage::Change;
    use tributary_wire::session::{FromNode, StudyAnswer, StudyReply};

    #[tokio::test]
    async fn a_withdrawal_ends_jobs_and_is_in_the_next_hello() {
        let (_root, dir) = enrolled_data_dir();
        let path = dir.path().join("policy.toml");
        std::fs::write(&path, EXAMPLE).unwrap();
        let storage = dir.storage().await.unwrap();
        let mut operator = OperatorState::open(&storage, PolicyWatcher::new(path)).await.unwrap();
        let mut federation = Federation::new(JOB).accepted();
        let engine = &mut federation.engines[0];
        operator.refresh(engine, &storage).await.unwrap();
        assert!(!operator.retired_datasets.has_changed());
        // Another process withdraws the dataset.
        let (command, row) = (dir.storage().await.unwrap(), withdrawn("d"));
        let (dataset, by) = ("d".to_owned(), "root".to_owned());
        let event = Event::DatasetWithdrawn { dataset, reason: row.reason.clone(), by };
        command.record("2026-01-01T00:00:00Z", &event, Change::Withdraw(&row)).await.unwrap();
        assert_eq!(command.withdrawn().await.unwrap()["d"], row);
        let now = operator.refresh(engine, &storage).await.unwrap();
        assert!(
            operator.retired_datasets.has_changed(),
            "a withdrawal must trigger a new hello frame"
        );
        engine.reconsider(&now);
        assert!(engine.job().is_none());
        operator.refresh(engine, &storage).await.unwrap();
        let FromNode::Hello(hello) = engine.hello("test") else { panic!("no hello") };
        assert_eq!((hello.datasets.len(), hello.withdrawals), (0, vec![row.withdrawal]));
        assert_eq!(engine.datasets().count(), 0, "the engine must no longer have the dataset");
    }

    #[tokio::test]
    async fn running_engine_follows_a_card_that_reads_cells_differently() {
        let (root, dir) = enrolled_data_dir();
        let (policy, table) = (dir.path().join("policy.toml"), root.path().join("t.csv"));
        std::fs::write(&policy, EXAMPLE).unwrap();
        std::fs::write(&table, "x\n-9\n").unwrap();
        let storage = dir.storage().await.unwrap();
        let (name, path) = ("d".into(), table.display().to_string());
        let row = DatasetRow {
            name,
            path,
            declared_records: 9,
            content: None,
            source: Default::default(),
        };
        storage.add_dataset(&row, None).await.unwrap();
        let operator = OperatorState::open(&storage, PolicyWatcher::new(policy)).await.unwrap();
        let (mut operator, mut federation) =
            (operator.with_data_dir(&dir, &dir.config().unwrap()), Federation::new(JOB));
        let engine = &mut federation.engines[0];
        operator.refresh(engine, &storage).await.unwrap();
        let before = engine.dataset_version("d").unwrap().unwrap();
        // Another process publishes the card.
        let card = crate::fixtures::queries::card("x = { missing = [\"-9\"] }");
        dir.storage().await.unwrap().publish_card("d", 1, &card["d"]).await.unwrap();
        operator.refresh(engine, &storage).await.unwrap();
        let (row, salt) =
            (storage.datasets().await.unwrap().remove(0), storage.salt().await.unwrap());
        let stored =
            crate::datasets::version::VersionTracker::for_dataset(&row, &salt).current().unwrap();
        assert_eq!(engine.dataset_version("d").unwrap().unwrap(), stored);
        assert_ne!(stored, before);
    }

    #[tokio::test]
    async fn missing_policy_file_pauses_jobs_until_it_is_restored() {
        let (_root, dir) = enrolled_data_dir();
        let path = dir.path().join("policy.toml");
        std::fs::write(&path, EXAMPLE).unwrap();
        let storage = dir.storage().await.unwrap();
        let mut operator =
            OperatorState::open(&storage, PolicyWatcher::new(path.clone())).await.unwrap();
        let mut federation = Federation::new(JOB).accepted();
        let engine = &mut federation.engines[0];
        operator.refresh(engine, &storage).await.unwrap();
        assert_eq!(operator.policy_problem(), None);

        // A file that disappears briefly, as when an editor saves it, is tolerated.
        std::fs::remove_file(&path).unwrap();
        let restored_path = path.clone();
        let editor = std::thread::spawn(move || {
            std::thread::sleep(POLICY_SAVE_DELAY / 5);
            std::fs::write(restored_path, EXAMPLE).unwrap();
        });
        operator.refresh(engine, &storage).await.unwrap();
        editor.join().unwrap();
        assert_eq!(operator.policy_problem(), None);

        std::fs::remove_file(&path).unwrap();
        let now = operator.refresh(engine, &storage).await.unwrap();
        let problem = operator.policy_problem().unwrap();
        assert!(problem.contains("policy example") && problem.contains("No job runs"), "{problem}");
        let pauses_job = |outputs: &[Output]| {
            outputs.iter().any(|output| matches!(output, Output::Send(FromNode::JobReply(_))))
        };
        assert!(pauses_job(&engine.reconsider(&now)));
        // The repaired policy might not require approval, so no steward is notified while the policy is unusable.
        let hash = offer(&dir, |_| {}).await;
        operator.update_pending(&storage, vec![(hash.clone(), true)]).await.unwrap();
        assert_eq!(storage.count_pending_studies().await.unwrap(), 0);
        std::fs::write(&path, EXAMPLE).unwrap();
        operator.refresh(engine, &storage).await.unwrap();
        assert_eq!(operator.policy_problem(), None);
        operator.update_pending(&storage, vec![(hash, true)]).await.unwrap();
        assert_eq!(storage.count_pending_studies().await.unwrap(), 1);
    }

    #[tokio::test]
    async fn study_authorised_by_a_new_policy_needs_no_steward() {
        let (_root, dir) = enrolled_data_dir();
        let path = dir.path().join("policy.toml");
        std::fs::write(&path, EXAMPLE).unwrap();
        let storage = dir.storage().await.unwrap();
        let mut operator = OperatorState::open(&storage, PolicyWatcher::new(path)).await.unwrap();
        let mut federation = Federation::new(JOB);
        let engine = &mut federation.engines[0];
        operator.refresh(engine, &storage).await.unwrap();
        let hash = offer(&dir, |_| {}).await;
        let mut study = [0; 32];
        hex::decode_to_slice(&hash, &mut study).unwrap();
        // These are the replies that the engine would send if a new policy authorised the study and a later one
        // required approval again. Each is paired with the expected number of pending requests.
        let answers = [StudyAnswer::Waits, StudyAnswer::Approved, StudyAnswer::Waits];
        for (answer, waiting) in answers.into_iter().zip([1, 0, 1]) {
            let reply = StudyReply { study, answer, until: 0, message: Default::default() };
            let needs = approval_needs(&[Output::Send(FromNode::StudyReply(reply))]);
            operator.update_pending(&storage, needs).await.unwrap();
            operator.refresh(engine, &storage).await.unwrap();
            assert_eq!(operator.waiting, waiting, "{answer}");
        }
    }
}

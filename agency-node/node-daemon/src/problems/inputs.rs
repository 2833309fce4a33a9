//! What the search for problems needs from the node's state. It is read at once, so that a pass needs no database.

use std::collections::{BTreeMap, BTreeSet};

use tributary_catalogue::DatasetCard;
use tributary_job::spec::TargetSpec;

use super::problem::Problem;
use super::{job_targets, unstated};
use crate::budget_ledger::{BudgetLedger, ProtectedUnit};
use crate::config::policy_file;
use crate::data_dir::DataDir;
use crate::state::storage::{DatasetRow, Storage};

/// The registrations, cards and budgets of a node.
pub struct Inputs {
    /// The node's data directory.
    pub dir: DataDir,
    /// The registered datasets.
    pub datasets: Vec<DatasetRow>,
    /// The budget ledger.
    pub ledger: BudgetLedger,
    /// The canonical text of each published card.
    pub(super) cards: BTreeMap<String, String>,
    pub(super) salt: Vec<u8>,
    /// Changes with each of the agency's statements about identifiers, which are in no registration or card.
    pub(super) last_command: Option<i64>,
    /// A problem for each statement about a dataset that the agency has not made.
    pub unstated: Vec<Problem>,
    /// The retired and withdrawn datasets.
    closed: BTreeSet<String>,
    /// The datasets that the node may no longer read.
    pub(super) withdrawn: BTreeSet<String>,
    person_columns: BTreeMap<String, String>,
    code_targets: BTreeMap<String, Vec<TargetSpec>>,
}

impl Inputs {
    /// Reads the node's state. Other checks report an unusable policy.
    pub async fn load(storage: &Storage) -> anyhow::Result<Self> {
        let dir = DataDir::new_unchecked(storage.dir());
        let config = dir.config()?;
        let policy = policy_file::load(&dir.path().join(&config.policy));
        let entries = storage.ledger_entries().await?;
        let replay = move || {
            let ledger = BudgetLedger::replay(&entries)?;
            anyhow::Ok((unstated::find_budgets(&entries, &ledger), ledger))
        };
        let (mut unstated, ledger) = tokio::task::spawn_blocking(replay).await??;
        unstated.extend(unstated::find_units(&storage.unasked_units().await?, &ledger));
        let (retired, withdrawn) = (storage.retired().await?, storage.withdrawn().await?);
        Ok(Self {
            dir,
            datasets: storage.datasets().await?,
            cards: storage.cards().await?,
            salt: storage.salt().await?,
            last_command: storage.last_dataset_command().await?,
            unstated,
            ledger,
            closed: retired.into_keys().chain(withdrawn.keys().cloned()).collect(),
            withdrawn: withdrawn.into_keys().collect(),
            person_columns: policy.map(|policy| policy.person_columns).unwrap_or_default(),
            code_targets: job_targets::load(storage, config.agency.as_str()).await?,
        })
    }

    /// Returns the datasets that new jobs may use.
    pub fn offered(&self) -> impl Iterator<Item = &DatasetRow> {
        self.datasets.iter().filter(|row| !self.closed.contains(&row.name))
    }

    /// Returns a dataset's published card, if it is readable.
    pub fn card(&self, dataset: &str) -> Option<DatasetCard> {
        DatasetCard::from_canonical(self.cards.get(dataset)?).ok()
    }

    /// Returns the policy's person column for a dataset.
    pub fn person_column(&self, dataset: &str) -> Option<&str> {
        self.person_columns.get(dataset).map(String::as_str)
    }

    /// Returns the lists of codes that recent jobs learn from a dataset.
    pub(super) fn code_targets(&self, dataset: &str) -> &[TargetSpec] {
        self.code_targets.get(dataset).map_or(&[], Vec::as_slice)
    }

    pub(super) fn protects_persons(&self, dataset: &str) -> bool {
        self.ledger.account(dataset).is_some_and(|it| it.limit.unit == ProtectedUnit::Person)
    }

    /// Returns the registered datasets whose budget is not that of `dataset`.
    pub(super) fn with_other_budget<'a>(
        &'a self,
        dataset: &'a str,
    ) -> impl Iterator<Item = &'a DatasetRow> {
        let own = self.ledger.account_name(dataset);
        self.datasets.iter().filter(move |row| self.ledger.account_name(&row.name) != own)
    }
}

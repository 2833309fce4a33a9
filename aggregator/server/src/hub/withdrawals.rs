//! Stores dataset withdrawals, the signed notices by which an agency permanently ends all use of a dataset. The hello
//! frame that opens a node's session lists all of the agency's withdrawals, and the hub (the task that routes frames)
//! stores the new ones on its next timer ticks.
//!
//! The agency's node ends the affected jobs; this module does not. Failed writes are retried. A node that has
//! forgotten a withdrawal, as after a restore, is treated as if it lacked the dataset.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use tributary_job::source::withdrawal_digest;
use tributary_secagg::VerifyingKey;
use tributary_store::{StoreError, StoredWithdrawal};
use tributary_wire::limits::MAX_WITHDRAWALS;
use tributary_wire::session::{Hello, Withdrawal};

use super::Hub;

/// Maximum number of withdrawals stored per tick, because the hub routes no frames while it writes.
const MAX_WITHDRAWALS_PER_TICK: usize = 16;

/// Reported withdrawals that are not processed yet, by agency and dataset.
#[derive(Debug, Default)]
pub(super) struct PendingWithdrawals(BTreeMap<(String, String), Withdrawal>);

impl PendingWithdrawals {
    /// Replaces an agency's pending withdrawals with the complete list in its hello frame.
    pub(super) fn record_hello(&mut self, agency: &str, hello: &Hello) {
        self.0.retain(|(reporter, _), _| reporter != agency);
        for withdrawal in &hello.withdrawals {
            let key = (agency.to_owned(), withdrawal.dataset.to_string());
            self.0.insert(key, withdrawal.clone());
        }
    }
}

impl Hub {
    /// Removes the datasets that an agency has withdrawn from its hello frame. Returns those that the node offered without
    /// knowing of their withdrawal.
    pub(super) async fn remove_withdrawn(
        &mut self,
        agency: &str,
        hello: &mut Hello,
    ) -> Result<HashSet<String>, StoreError> {
        // The previous session may have reported a withdrawal since the last tick.
        self.store_withdrawals().await;
        let reported = &hello.withdrawals;
        hello.datasets.retain(|offered| reported.iter().all(|known| known.dataset != offered.name));
        let mut forgotten = HashSet::new();
        for StoredWithdrawal { agency: owner, dataset, .. } in self.store.withdrawals().await? {
            if owner == agency
                && hello.datasets.iter().any(|offered| offered.name.as_str() == dataset)
            {
                tracing::warn!(
                    %agency, %dataset,
                    "ignored the offer of a withdrawn dataset: ask the agency to repeat `tributary node dataset withdraw`"
                );
                forgotten.insert(dataset);
            }
        }
        hello.datasets.retain(|offered| !forgotten.contains(offered.name.as_str()));
        Ok(forgotten)
    }

    /// Stores new withdrawals.
    pub(super) async fn store_withdrawals(&mut self) {
        if self.withdrawals.0.is_empty() {
            return;
        }
        if let Err(error) = self.try_store_withdrawals().await {
            tracing::debug!(%error, "cannot store withdrawals yet");
        }
    }

    async fn try_store_withdrawals(&mut self) -> Result<(), StoreError> {
        let known = self.store.withdrawals().await?.into_iter();
        let mut known: BTreeSet<_> =
            known.map(|withdrawn| (withdrawn.agency, withdrawn.dataset)).collect();
        let agencies = self.store.agencies().await?;
        self.withdrawals.0.retain(|dataset, _| !known.contains(dataset));
        for _ in 0..MAX_WITHDRAWALS_PER_TICK {
            let Some(((agency, dataset), reported)) = self.withdrawals.0.pop_first() else { break };
            let key = agencies.iter().find(|enrolled| enrolled.name == agency);
            let key = key.map(|enrolled| VerifyingKey(enrolled.signing_key));
            let digest = withdrawal_digest(&agency, &dataset, reported.unix_seconds);
            if key.is_none_or(|key| key.verify(&digest.0, &reported.signature).is_err()) {
                tracing::warn!(%agency, %dataset, "ignored a withdrawal without a valid agency signature");
                continue;
            }
            if !is_below_limit(&known, &agency) {
                tracing::warn!(%agency, %dataset, "ignored a withdrawal beyond the limit per agency");
                continue;
            }
            let withdrawal = StoredWithdrawal {
                agency: agency.clone(),
                dataset: dataset.clone(),
                at: i64::try_from(reported.unix_seconds).unwrap_or(i64::MAX),
                signature: reported.signature,
            };
            if let Err(error) = self.store.put_withdrawal(&withdrawal).await {
                self.withdrawals.0.insert((agency, dataset), reported);
                return Err(error);
            }
            known.insert((agency.clone(), dataset.clone()));
            tracing::warn!(
                %agency, %dataset,
                "the agency has withdrawn the dataset: `tributary model lineage --dataset` lists the models that were trained on it"
            );
        }
        Ok(())
    }
}

/// Returns whether an agency is below the withdrawal limit, which ensures that all its withdrawals fit in one hello
/// frame.
fn is_below_limit(known: &BTreeSet<(String, String)>, agency: &str) -> bool {
    known.iter().filter(|(other, _)| other == agency).count() < MAX_WITHDRAWALS
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tributary_coordinator::{Capacity, Timeouts};
    use tributary_secagg::Identity;
    use tributary_wire::{PROTOCOL_VERSION, Text};

    use super::*;
    use crate::fixtures::catalogue::store_with_agency;

    fn hello(withdrawals: Vec<Withdrawal>) -> Hello {
        Hello {
            protocol_version: PROTOCOL_VERSION,
            software_version: Text::clipped("test"),
            datasets: Vec::new(),
            resume: None,
            manifest_version: 0,
            process: None,
            waiting_jobs: Vec::new(),
            training_jobs: 1,
            other_jobs: Vec::new(),
            withdrawals,
            ledger: None,
            capabilities: Default::default(),
        }
    }

    #[test]
    fn pending_and_stored_withdrawals_are_bounded_per_agency() {
        let mut pending = PendingWithdrawals::default();
        for dataset in ["flights", "trains"] {
            let dataset = dataset.parse().unwrap();
            let reported = Withdrawal { dataset, unix_seconds: 5, signature: [0; 64] };
            pending.record_hello("nih", &hello(vec![reported]));
        }
        let pending_datasets: Vec<_> =
            pending.0.keys().map(|(_, dataset)| dataset.as_str()).collect();
        assert_eq!(pending_datasets, ["trains"]);

        let withdrawals = (0..MAX_WITHDRAWALS).map(|i| ("nih".to_owned(), i.to_string())).collect();
        assert!(!is_below_limit(&withdrawals, "nih") && is_below_limit(&withdrawals, "cdc"));
    }

    #[tokio::test]
    async fn a_withdrawal_is_kept_once_if_its_agency_has_signed_it() {
        let (key, other) = (Identity::generate().unwrap(), Identity::generate().unwrap());
        let (_dir, store) = store_with_agency(&key).await;
        let timeouts =
            Timeouts { gather: 1, step: 1, train: 1, resume: 1, rejoin: 1, max_computing: None };
        let identity = Arc::new(Identity::generate().unwrap());
        let mut hub = Hub::new(store, identity, timeouts, Capacity::default());
        let reported = |dataset: &str, unix_seconds, key: &Identity| Withdrawal {
            dataset: dataset.parse().unwrap(),
            unix_seconds,
            signature: key.sign(&withdrawal_digest("nih", dataset, unix_seconds).0),
        };
        // The second hello frame repeats the withdrawal of `flights` with a later time, and the time stored first is
        // kept. The withdrawal of `trains` is signed with the wrong key.
        for seconds in [5, 6] {
            let withdrawals =
                vec![reported("flights", seconds, &key), reported("trains", 5, &other)];
            hub.withdrawals.record_hello("nih", &hello(withdrawals));
            hub.store_withdrawals().await;
            assert!(hub.withdrawals.0.is_empty());
            let stored = hub.store.withdrawals().await.unwrap();
            let stored: Vec<_> =
                stored.iter().map(|withdrawn| (withdrawn.dataset.as_str(), withdrawn.at)).collect();
            assert_eq!(stored, [("flights", 5)]);
        }
    }
}

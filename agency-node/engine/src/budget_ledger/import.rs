//! Imports (absorbs) the spending of another budget ledger of this agency. That ledger comes from a copy of the node
//! directory that ran concurrently, or from an earlier enrolment.

use std::collections::BTreeSet;

use tributary_dp::account::{Spent, UNPRICED};
use tributary_ledger::Entry;
use tributary_secagg::Identity;

use super::account::BudgetAccount;
use super::{BudgetEntry, BudgetError, BudgetLedger, DeltaCost, StudyCost, unknown_dataset};

impl BudgetLedger {
    /// Adds the spending of another ledger of this agency that is not yet counted here: everything after the common
    /// prefix, and after any part that was absorbed earlier. Returns the entries that it appends to this ledger for the
    /// accounts (privacy budgets) with new spending.
    ///
    /// # Errors
    /// [`BudgetError::UnknownDataset`] if a dataset has no budget here, and [`BudgetError::IncompatibleTerms`] if the
    /// other account's costs give no bound at this account's Renyi order. Also fails if the other ledger is invalid.
    pub fn absorb(
        &mut self,
        local_entries: &[Entry],
        other_entries: &[Entry],
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Vec<Entry>, BudgetError> {
        let common_prefix_length =
            local_entries.iter().zip(other_entries).take_while(|(a, b)| a.hash == b.hash).count();
        let is_absorbed_head =
            |entry: &Entry| self.absorbed.iter().any(|head| head.hash == entry.hash);
        let absorbed_length =
            other_entries.iter().rposition(is_absorbed_head).map_or(0, |index| index + 1);
        let counted_entries = absorbed_length.max(common_prefix_length);
        if counted_entries == other_entries.len() {
            return Ok(Vec::new());
        }
        // The jobs that the other ledger has charged since the counted prefix. If such a job was open (held a
        // reservation) when the ledgers diverged, each ledger may have charged the job's whole reservation. If the job
        // was open when an earlier part of the other ledger was absorbed, its whole reservation was counted then.
        let uncounted_entries = other_entries.get(counted_entries..).unwrap_or_default().iter();
        let newly_charged_jobs: BTreeSet<String> = uncounted_entries
            .filter_map(|entry| match BudgetEntry::from_body(&entry.body) {
                Ok(BudgetEntry::Charged { charge, .. }) => Some(charge.job),
                _ => None,
            })
            .collect();
        let already_counted_spending = |prefix_account: &BudgetAccount| {
            if absorbed_length > common_prefix_length {
                (prefix_account.committed(), prefix_account.delta_terms())
            } else {
                // A job with no further release in the other ledger consumes no further delta.
                (
                    prefix_account.charged_without(&newly_charged_jobs),
                    prefix_account.delta_terms_without(&newly_charged_jobs),
                )
            }
        };
        let other_ledger = Self::replay(other_entries)?;
        let counted_prefix =
            Self::replay(other_entries.get(..counted_entries).unwrap_or_default())?
                .with_merges_from(&other_ledger);
        let mut entries = Vec::new();
        for (dataset, account) in &other_ledger.accounts {
            let prefix_account = counted_prefix.accounts.get(dataset);
            let (counted_spending, counted_delta) =
                prefix_account.map(already_counted_spending).unwrap_or_default();
            let (additional, delta_terms) =
                (account.committed().since(counted_spending), account.delta_terms());
            let delta = DeltaCost {
                additive: (delta_terms.additive - counted_delta.additive).max(0.0),
                distance: (delta_terms.distance - counted_delta.distance).max(0.0),
            };
            // Both ledgers may have used the credit of the same plan.
            let is_unchanged = additional == Spent::default() && delta == DeltaCost::default();
            let additional =
                if is_unchanged { additional } else { additional.plus(account.credited) };
            // `unprotected` lists the jobs that ran without differential privacy.
            let is_new = |job: &&String| {
                prefix_account
                    .is_none_or(|prefix_account| !prefix_account.unprotected.contains(*job))
            };
            let unprotected: Vec<_> = account.unprotected.iter().filter(is_new).cloned().collect();
            // If the other account was written off (treated as fully spent) since the counted prefix, its lost entries
            // may hold any charges, so the account counts as having new spending.
            let newly_written_off = account.written_off
                && !prefix_account.is_some_and(|prefix_account| prefix_account.written_off);
            let has_new_spending = additional != Spent::default() || newly_written_off;
            if !has_new_spending && delta == DeltaCost::default() && unprotected.is_empty() {
                continue;
            }
            let mut study_spending =
                account.studies_since(prefix_account, absorbed_length > common_prefix_length);
            for key in account.credited_scopes() {
                let spent = study_spending.entry(key.clone()).or_default();
                *spent = spent.plus(account.credited);
            }
            for name in self.corresponding_accounts(dataset, &other_ledger)? {
                let local_account = self.account(&name).ok_or_else(|| unknown_dataset(&name))?;
                // Renyi divergence grows with the order, so a cost at a lower order does not bound the cost at this
                // account's order.
                if account.limit.order < local_account.limit.order
                    || !account.limit.unit.covers(local_account.limit.unit)
                {
                    return Err(BudgetError::IncompatibleTerms(name));
                }
                let local_gaussian_cost = |gaussian: f64| {
                    local_account.limit.gaussian.map(|limit| match &account.limit.gaussian {
                        Some(other_limit) if limit.bounds(other_limit) => gaussian,
                        // The other account's Gaussian costs are absent, or are not valid upper bounds under the
                        // accounting parameters of the local account. `UNPRICED` is a cost that exceeds every budget
                        // limit.
                        _ => UNPRICED,
                    })
                };
                let gaussian = local_gaussian_cost(additional.gaussian)
                    .map(|cost| if has_new_spending { cost } else { 0.0 });
                let study_cost = |(study, spent): (&String, &Spent)| {
                    (
                        study.clone(),
                        StudyCost { rdp: spent.rdp, gaussian: local_gaussian_cost(spent.gaussian) },
                    )
                };
                let minimum_cost =
                    if newly_written_off { local_account.full_budget() } else { Spent::default() };
                entries.push(BudgetEntry::Absorbed {
                    dataset: name,
                    rdp: additional.rdp.max(minimum_cost.rdp),
                    gaussian: gaussian.map(|gaussian| gaussian.max(minimum_cost.gaussian)),
                    delta,
                    unprotected: unprotected.clone(),
                    until: other_ledger.head().clone(),
                    studies: study_spending.iter().map(study_cost).collect(),
                });
            }
        }
        entries.into_iter().map(|entry| self.write(entry, timestamp, identity)).collect()
    }

    /// Returns this ledger's accounts for `dataset` and for every dataset that shares its account in the other ledger,
    /// because those datasets may contain the same people.
    fn corresponding_accounts(
        &self,
        dataset: &str,
        other_ledger: &Self,
    ) -> Result<BTreeSet<String>, BudgetError> {
        let local_account = self.account_name(dataset).ok_or_else(|| unknown_dataset(dataset))?;
        let sharing = other_ledger.shared.iter().filter(|(_, account)| *account == dataset);
        let others = sharing.filter_map(|(name, _)| self.account_name(name));
        Ok(others.chain([local_account]).map(str::to_owned).collect())
    }
}

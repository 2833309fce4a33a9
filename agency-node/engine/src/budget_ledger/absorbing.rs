//! Absorbs the spending of another budget ledger of this agency, from a copy of the node directory that ran
//! concurrently or from an earlier enrolment.

use std::collections::BTreeSet;

use tributary_dp::account::{Spent, UNPRICED};
use tributary_ledger::Entry;
use tributary_secagg::Identity;

use super::account::BudgetAccount;
use super::{BudgetEntry, BudgetError, BudgetLedger, DeltaCost, StudyCost, unknown_dataset};

impl BudgetLedger {
    /// Adds the spending of another ledger of this agency that is not yet counted here: everything after the common
    /// prefix, and after any part that was absorbed earlier. Returns one entry for each account with new spending.
    ///
    /// # Errors
    /// [`BudgetError::UnknownDataset`] if a dataset has no budget here, and [`BudgetError::IncompatibleTerms`] if the
    /// other account's costs give no bound at this account's Renyi order. Also fails if the other ledger is invalid.
    pub fn absorb(
        &mut self,
        own: &[Entry],
        other: &[Entry],
        at: &str,
        identity: &Identity,
    ) -> Result<Vec<Entry>, BudgetError> {
        let common = own.iter().zip(other).take_while(|(a, b)| a.hash == b.hash).count();
        let absorbed = |entry: &Entry| self.absorbed.iter().any(|head| head.hash == entry.hash);
        let absorbed = other.iter().rposition(absorbed).map_or(0, |at| at + 1);
        let counted_entries = absorbed.max(common);
        if counted_entries == other.len() {
            return Ok(Vec::new());
        }
        // Both ledgers may have fully charged a job that was open when they diverged. A job that was open when an
        // earlier part was absorbed is already counted.
        let later = other.get(counted_entries..).unwrap_or_default().iter();
        let released: BTreeSet<String> = later
            .filter_map(|entry| match BudgetEntry::from_body(&entry.body) {
                Ok(BudgetEntry::Charged { charge, .. }) => Some(charge.job),
                _ => None,
            })
            .collect();
        let counted = |earlier: &BudgetAccount| {
            if absorbed > common {
                (earlier.committed(), earlier.delta_terms())
            } else {
                // A job with no further release in the other ledger consumes no further delta.
                (earlier.charged_without(&released), earlier.delta_terms_without(&released))
            }
        };
        let after = Self::replay(other)?;
        let before = Self::replay(other.get(..counted_entries).unwrap_or_default())?
            .with_merges_from(&after);
        let mut entries = Vec::new();
        for (dataset, account) in &after.accounts {
            let earlier = before.accounts.get(dataset);
            let (spent, old) = earlier.map(counted).unwrap_or_default();
            let (additional, terms) = (account.committed().since(spent), account.delta_terms());
            let delta = DeltaCost {
                additive: (terms.additive - old.additive).max(0.0),
                distance: (terms.distance - old.distance).max(0.0),
            };
            let is_new = |job: &&String| earlier.is_none_or(|old| !old.unprotected.contains(*job));
            let unprotected: Vec<_> = account.unprotected.iter().filter(is_new).cloned().collect();
            // The charges in lost entries are unknown.
            let lost = account.written_off && !earlier.is_some_and(|earlier| earlier.written_off);
            let spent = additional != Spent::default() || lost;
            if !spent && delta == DeltaCost::default() && unprotected.is_empty() {
                continue;
            }
            let study_spending = account.studies_since(earlier, absorbed > common);
            for name in self.corresponding_accounts(dataset, &after)? {
                let local_account = self.account(&name).ok_or_else(|| unknown_dataset(&name))?;
                // Renyi divergence grows with the order.
                if account.limit.order < local_account.limit.order
                    || !account.limit.unit.covers(local_account.limit.unit)
                {
                    return Err(BudgetError::IncompatibleTerms(name));
                }
                let priced = |gaussian: f64| {
                    local_account.limit.gaussian.map(|limit| match &account.limit.gaussian {
                        Some(in_other_ledger) if limit.bounds(in_other_ledger) => gaussian,
                        // The other account's Gaussian costs are absent or give no bound here.
                        _ => UNPRICED,
                    })
                };
                let gaussian =
                    priced(additional.gaussian).map(|price| if spent { price } else { 0.0 });
                let study_cost = |(study, spent): (&String, &Spent)| {
                    (study.clone(), StudyCost { rdp: spent.rdp, gaussian: priced(spent.gaussian) })
                };
                let minimum_cost =
                    if lost { local_account.full_budget() } else { Spent::default() };
                entries.push(BudgetEntry::Absorbed {
                    dataset: name,
                    rdp: additional.rdp.max(minimum_cost.rdp),
                    gaussian: gaussian.map(|gaussian| gaussian.max(minimum_cost.gaussian)),
                    delta,
                    unprotected: unprotected.clone(),
                    until: after.head().clone(),
                    studies: study_spending.iter().map(study_cost).collect(),
                });
            }
        }
        entries.into_iter().map(|entry| self.write(entry, at, identity)).collect()
    }

    /// Returns this ledger's accounts for all datasets that share one account in the other ledger, since they may all
    /// contain the same people.
    fn corresponding_accounts(
        &self,
        dataset: &str,
        in_other_ledger: &Self,
    ) -> Result<BTreeSet<String>, BudgetError> {
        let own = self.account_name(dataset).ok_or_else(|| unknown_dataset(dataset))?;
        let sharing = in_other_ledger.shared.iter().filter(|(_, account)| *account == dataset);
        let others = sharing.filter_map(|(name, _)| self.account_name(name));
        Ok(others.chain([own]).map(str::to_owned).collect())
    }
}

//! Imports (absorbs) the spending of another budget ledger of this agency. That ledger comes from a copy of the node
//! directory that ran concurrently, or from an earlier enrolment.

use std::collections::BTreeSet;

use tributary_dp::account::{Spent, UNPRICED};
use tributary_job::period::Period;
use tributary_ledger::Entry;
use tributary_secagg::Identity;

use super::account::BudgetAccount;
use super::periods::{budget_of, period_account_name};
use super::{
    BudgetEntry, BudgetError, BudgetLedger, DeltaCost, PeriodError, StudyCost, unknown_dataset,
};

/// An account of the other ledger.
struct Counterpart {
    account: BudgetAccount,
    /// Its state at the end of the entries that are already counted here.
    counted: Option<BudgetAccount>,
    /// The accounts of this ledger that may cover the same records. An error matters only if there is new spending.
    targets: Result<Vec<String>, BudgetError>,
}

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
        let uncounted_entries = other_entries[counted_entries..].iter();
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
            Self::replay(&other_entries[..counted_entries])?.with_merges_from(&other_ledger);
        let mut entries = Vec::new();
        let budgets = other_ledger.accounts.iter().filter(|(name, _)| budget_of(name) == *name);
        let counterparts = budgets.flat_map(|(name, account)| {
            self.counterparts((name, account), &other_ledger, &counted_prefix)
        });
        for Counterpart { account, counted, targets } in counterparts {
            let prefix_account = counted.as_ref();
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
            for name in targets? {
                let local_account =
                    self.accounts.get(&name).ok_or_else(|| unknown_dataset(&name))?;
                // Renyi divergence grows with the order, so a cost at a lower order does not bound the cost at this
                // account's order.
                if account.limit.order < local_account.limit.order
                    || !local_account.can_absorb(account.limit.unit)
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

    /// Pairs the accounts of one budget of the other ledger with those of this ledger.
    fn counterparts(
        &self,
        (budget, undivided): (&str, &BudgetAccount),
        other: &Self,
        prefix: &Self,
    ) -> Vec<Counterpart> {
        let counted = prefix.accounts.get(budget);
        let inherited = |period| counted.map(|account| account.inherited_by(period));
        let locals = self.corresponding_accounts(budget, other).map(Vec::from_iter);
        let mut found = vec![Counterpart {
            account: undivided.clone(),
            counted: counted.cloned(),
            targets: locals.clone(),
        }];
        for (period, account) in other.period_accounts(budget) {
            let counted = prefix
                .accounts
                .get(&period_account_name(budget, period))
                .cloned()
                .or_else(|| inherited(period));
            let targets = locals.clone().and_then(|locals| {
                let targets =
                    locals.iter().map(|local| self.period_targets(local, period, (other, budget)));
                Ok(targets.collect::<Result<Vec<_>, BudgetError>>()?.concat())
            });
            found.push(Counterpart { account: account.clone(), counted, targets });
        }
        // The other ledger's jobs on rows of any date also count against the periods that only this ledger has.
        for local in locals.unwrap_or_default() {
            let has_same_dates = self.has_same_dates(&local, (other, budget));
            for period in self.periods(&local) {
                if !(has_same_dates && other.periods(budget).contains(&period)) {
                    let mut account = undivided.inherited_by(period);
                    account.open.clone_from(&undivided.open);
                    let unprotected = undivided
                        .unprotected
                        .iter()
                        .filter(|job| undivided.open.contains_key(*job));
                    account.unprotected.extend(unprotected.cloned());
                    let targets = Ok(vec![period_account_name(&local, period)]);
                    found.push(Counterpart { account, counted: inherited(period), targets });
                }
            }
        }
        found
    }

    /// Returns the accounts of the budget `local` that may cover the records of a period of the other ledger's budget.
    fn period_targets(
        &self,
        local: &str,
        period: Period,
        other: (&Self, &str),
    ) -> Result<Vec<String>, BudgetError> {
        let (open, has_same_dates) = (self.periods(local), self.has_same_dates(local, other));
        if has_same_dates && open.contains(&period) {
            return Ok(vec![period_account_name(local, period)]);
        }
        // Charging every account cannot be undone, so it is the last resort.
        let can_be_opened =
            open.is_empty() || (has_same_dates && !open.iter().any(|own| own.overlaps(period)));
        if can_be_opened && self.account_name(other.1) == Some(local) {
            return Err(PeriodError::OnlyInOtherLedger(local.to_owned(), period).into());
        }
        Ok(self.account_names(local, &[]))
    }

    /// Returns whether the budget `local` and the other ledger's budget date at least one dataset, and none differently.
    fn has_same_dates(&self, local: &str, (other, budget): (&Self, &str)) -> bool {
        let mut common = self.dated_datasets(local);
        common.retain(|dataset| other.dated_datasets(budget).contains(dataset));
        !common.is_empty()
            && common.iter().all(|dataset| self.date_rule(dataset) == other.date_rule(dataset))
    }

    /// Returns this ledger's budgets for `dataset` and for every dataset that shares its account in the other ledger,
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

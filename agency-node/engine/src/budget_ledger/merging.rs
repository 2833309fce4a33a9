//! Merges two privacy budget accounts whose datasets turn out to cover the same people.
//!
//! The charges are summed, and the stricter terms (the limits on epsilon and delta, and the accounting parameters)
//! apply to the sum. The merged terms are chosen so that both accounts' recorded charges remain valid upper bounds on
//! the privacy loss ([`AccountTerms::joined`]). If an account without Gaussian accounting has any charges, the sum has
//! no bound in Gaussian differential privacy, and the merged account continues with Renyi accounting.

use tributary_dp::account::{AccountTerms, round_up};
use tributary_ledger::Entry;
use tributary_secagg::Identity;

use super::account::BudgetAccount;
use super::periods::period_account_name;
use super::{BudgetEntry, BudgetError, BudgetLedger, BudgetLimit, MergeError, unknown_dataset};

impl BudgetLedger {
    /// Merges the account of `dataset` into that of `target_dataset`, which takes over the source account's spending
    /// and all datasets that share the source account.
    ///
    /// # Errors
    /// [`BudgetError::UnknownDataset`] or [`BudgetError::Merge`].
    pub fn merge_accounts(
        &mut self,
        dataset: &str,
        target_dataset: &str,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Entry, BudgetError> {
        let (source, target) = self.mergeable_accounts(dataset, target_dataset)?;
        let limit = merged_limit(source, target);
        let (dataset, target_dataset) = (dataset.to_owned(), target_dataset.to_owned());
        self.write(
            BudgetEntry::Joined { dataset, with: target_dataset, limit },
            timestamp,
            identity,
        )
    }

    /// Returns the accounts of two datasets if they can be merged.
    fn mergeable_accounts(
        &self,
        dataset: &str,
        target_dataset: &str,
    ) -> Result<(&BudgetAccount, &BudgetAccount), BudgetError> {
        let source = self.account(dataset).ok_or_else(|| unknown_dataset(dataset))?;
        let target = self.account(target_dataset).ok_or_else(|| unknown_dataset(target_dataset))?;
        if self.account_name(dataset) == self.account_name(target_dataset) {
            return Err(
                MergeError::AlreadyShared(dataset.to_owned(), target_dataset.to_owned()).into()
            );
        }
        if !self.periods(dataset).is_empty() {
            return Err(MergeError::HasPeriods(dataset.to_owned()).into());
        }
        // All periods have the same terms, which must stay valid if any of them has charges.
        let target = self
            .accounts_for(target_dataset, &[])
            .into_iter()
            .find(|account| account.has_spent())
            .unwrap_or(target);
        for name in [dataset, target_dataset] {
            if let Some(job) = self
                .accounts_for(name, &[])
                .into_iter()
                .find_map(|account| account.open.keys().next())
            {
                let (dataset, job) = (name.to_owned(), job.clone());
                return Err(MergeError::JobOpen { dataset, job }.into());
            }
        }
        if source.limit.unit == target.limit.unit {
            Ok((source, target))
        } else {
            Err(MergeError::DifferentUnits(source.limit.unit, target.limit.unit).into())
        }
    }

    /// Applies a `Joined` ledger entry, which records a merge of two accounts.
    pub(super) fn apply_merge(
        &mut self,
        dataset: &str,
        target_dataset: &str,
        limit: &BudgetLimit,
    ) -> Result<(), BudgetError> {
        let (source, target) = self.mergeable_accounts(dataset, target_dataset)?;
        if !(is_at_least_as_strict(limit, source) && is_at_least_as_strict(limit, target)) {
            return Err(MergeError::LooserTerms.into());
        }
        let account = |name: &str| self.account_name(name).unwrap_or(name).to_owned();
        let (from, into) = (account(dataset), account(target_dataset));
        self.move_account(&from, &into);
        for name in self.account_names(&into, &[]) {
            let merged = self.account_mut(&name)?;
            merged.limit = *limit;
            // Terms that leave nothing to spend exhaust the account even if it has no charges.
            if merged.written_off || limit.terms().min_epsilon() >= limit.epsilon {
                merged.settled = merged.settled.max(merged.full_budget());
            }
        }
        Ok(())
    }

    /// Applies to `self` every merge of accounts that is recorded in `later`, a later state of the same ledger.
    pub(super) fn with_merges_from(mut self, later: &Self) -> Self {
        for (dataset, account) in &later.shared {
            self.move_account(dataset, account);
        }
        self
    }

    /// Removes the account `from`, and moves its spending, jobs and datasets to the account `into`, whose periods inherit
    /// the charges.
    fn move_account(&mut self, from: &str, into: &str) {
        let Some(account) = self.accounts.remove(from) else { return };
        for name in self.shared.values_mut().filter(|name| name.as_str() == from) {
            into.clone_into(name);
        }
        self.shared.insert(from.to_owned(), into.to_owned());
        let limit = account.limit;
        let inherited = |period| (period_account_name(into, period), account.inherited_by(period));
        let mut additions: Vec<_> = self.periods(into).into_iter().map(inherited).collect();
        additions.push((into.to_owned(), account));
        for (name, addition) in additions {
            self.accounts
                .entry(name)
                .or_insert_with(|| BudgetAccount::new(limit))
                .take_over(addition);
        }
    }
}

impl BudgetAccount {
    /// Adds the spending and jobs of another account.
    fn take_over(&mut self, account: Self) {
        self.settled = self.settled.plus(account.settled);
        self.settled_delta = self.settled_delta.plus(&account.settled_delta);
        self.written_off |= account.written_off;
        self.spent_per_record |= account.spent_per_record;
        self.write_offs.extend(account.write_offs);
        self.open.extend(account.open);
        self.closed.extend(account.closed);
        self.plans.extend(account.plans);
        self.credited = self.credited.plus(account.credited);
        self.unprotected.extend(account.unprotected);
        self.by_steward.extend(account.by_steward);
        self.history.extend(account.history);
        for (job, gaussian_cost) in account.gaussian_by_job {
            let sum = self.gaussian_by_job.entry(job).or_default();
            *sum = round_up(*sum + gaussian_cost);
        }
        for (study, spent) in account.studies {
            self.settle_study(&study, spent);
        }
    }
}

/// Returns the merged terms of two accounts with the same privacy unit.
fn merged_limit(source: &BudgetAccount, target: &BudgetAccount) -> BudgetLimit {
    let [source_terms, target_terms] = [source, target].map(|account| account.limit.terms());
    // An account without charges is compatible with any accounting method. It therefore contributes only its epsilon,
    // delta and reserved share of delta, and takes the remaining terms from the account with charges.
    let with_limits_of = |charged_terms: AccountTerms, unused_terms: &AccountTerms| {
        let AccountTerms { epsilon, delta, reserved_delta_share: reserved_share, .. } =
            *unused_terms;
        AccountTerms { epsilon, delta, reserved_delta_share: reserved_share, ..charged_terms }
    };
    let merged = match (source.has_spent(), target.has_spent()) {
        (true, true) => source_terms.joined(&target_terms),
        (true, false) => source_terms.joined(&with_limits_of(source_terms, &target_terms)),
        (false, true) => target_terms.joined(&with_limits_of(target_terms, &source_terms)),
        (false, false) => {
            let new = AccountTerms::new(
                source_terms.epsilon.min(target_terms.epsilon),
                source_terms.delta.min(target_terms.delta),
            );
            new.unwrap_or_else(|| source_terms.joined(&target_terms))
        }
    };
    BudgetLimit::from_terms(merged, source.limit.unit)
}

/// Returns whether `limit` is at least as strict as the account's terms, and the account's existing charges remain
/// valid under `limit`.
fn is_at_least_as_strict(limit: &BudgetLimit, account: &BudgetAccount) -> bool {
    let old = &account.limit;
    limit.epsilon <= old.epsilon
        && limit.delta <= old.delta
        && limit.unit == old.unit
        && (!account.has_spent() || limit.terms().can_replace(&old.terms()))
}

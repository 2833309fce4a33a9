//! Merges two accounts that turn out to cover the same people.
//!
//! The charges are summed, and the tighter terms apply to the sum. The merged terms are chosen so that both accounts'
//! amounts remain valid bounds ([`AccountTerms::joined`]). If an account without Gaussian accounting has any charges,
//! the sum has no Gaussian price, and the merged account continues with Renyi accounting.

use tributary_dp::account::{AccountTerms, round_up};
use tributary_ledger::Entry;
use tributary_secagg::Identity;

use super::account::BudgetAccount;
use super::{BudgetEntry, BudgetError, BudgetLedger, BudgetLimit, MergeError, unknown_dataset};

impl BudgetLedger {
    /// Merges the account of `dataset` into that of `with`, together with its spending and all datasets that share it.
    ///
    /// # Errors
    /// [`BudgetError::UnknownDataset`] or [`BudgetError::Merge`].
    pub fn merge_accounts(
        &mut self,
        dataset: &str,
        with: &str,
        at: &str,
        identity: &Identity,
    ) -> Result<Entry, BudgetError> {
        let (one, two) = self.mergeable_accounts(dataset, with)?;
        let limit = merged_limit(one, two);
        let (dataset, with) = (dataset.to_owned(), with.to_owned());
        self.write(BudgetEntry::Joined { dataset, with, limit }, at, identity)
    }

    /// Returns the accounts of two datasets if they can be merged.
    fn mergeable_accounts(
        &self,
        dataset: &str,
        with: &str,
    ) -> Result<(&BudgetAccount, &BudgetAccount), BudgetError> {
        let one = self.account(dataset).ok_or_else(|| unknown_dataset(dataset))?;
        let two = self.account(with).ok_or_else(|| unknown_dataset(with))?;
        if self.account_name(dataset) == self.account_name(with) {
            return Err(MergeError::AlreadyShared(dataset.to_owned(), with.to_owned()).into());
        }
        for (name, account) in [(dataset, one), (with, two)] {
            if let Some(job) = account.open.keys().next() {
                let (dataset, job) = (name.to_owned(), job.clone());
                return Err(MergeError::JobOpen { dataset, job }.into());
            }
        }
        if one.limit.unit == two.limit.unit {
            Ok((one, two))
        } else {
            Err(MergeError::DifferentUnits(one.limit.unit, two.limit.unit).into())
        }
    }

    /// Applies a `Joined` entry.
    pub(super) fn apply_merge(
        &mut self,
        dataset: &str,
        with: &str,
        limit: &BudgetLimit,
    ) -> Result<(), BudgetError> {
        let (one, two) = self.mergeable_accounts(dataset, with)?;
        if !(is_as_tight(limit, one) && is_as_tight(limit, two)) {
            return Err(MergeError::LooserTerms.into());
        }
        let account = |name: &str| self.account_name(name).unwrap_or(name).to_owned();
        let (from, into) = (account(dataset), account(with));
        if let Some(joint) = self.move_account(&from, &into) {
            joint.limit = *limit;
            // Terms that leave nothing to spend exhaust the account even if it has no charges.
            if joint.written_off || limit.terms().min_epsilon() >= limit.epsilon {
                joint.settled = joint.settled.max(joint.full_budget());
            }
        }
        Ok(())
    }

    /// Merges the accounts that are merged in a later state of the same ledger.
    pub(super) fn with_merges_from(mut self, later: &Self) -> Self {
        for (dataset, account) in &later.shared {
            self.move_account(dataset, account);
        }
        self
    }

    /// Moves an account's contents into another account. Returns `None` if `from` does not exist.
    fn move_account(&mut self, from: &str, into: &str) -> Option<&mut BudgetAccount> {
        let account = self.accounts.remove(from)?;
        for name in self.shared.values_mut().filter(|name| name.as_str() == from) {
            into.clone_into(name);
        }
        self.shared.insert(from.to_owned(), into.to_owned());
        let empty = || BudgetAccount::new(account.limit);
        let joint = self.accounts.entry(into.to_owned()).or_insert_with(empty);
        joint.settled = joint.settled.plus(account.settled);
        joint.settled_delta = joint.settled_delta.plus(&account.settled_delta);
        joint.written_off |= account.written_off;
        joint.open.extend(account.open);
        joint.closed.extend(account.closed);
        joint.unprotected.extend(account.unprotected);
        joint.history.extend(account.history);
        for (job, paid) in account.gaussian_by_job {
            let sum = joint.gaussian_by_job.entry(job).or_default();
            *sum = round_up(*sum + paid);
        }
        for (study, spent) in account.studies {
            joint.settle_study(&study, spent);
        }
        Some(joint)
    }
}

/// Returns the merged terms of two accounts with the same privacy unit.
fn merged_limit(one: &BudgetAccount, two: &BudgetAccount) -> BudgetLimit {
    let [a, b] = [one, two].map(|account| account.limit.terms());
    // An account without charges is compatible with any accounting method.
    let with_limits_of = |old: AccountTerms, new: &AccountTerms| {
        let AccountTerms { epsilon, delta, reserved_delta_share: reserved_share, .. } = *new;
        AccountTerms { epsilon, delta, reserved_delta_share: reserved_share, ..old }
    };
    let joint = match (one.has_spent(), two.has_spent()) {
        (true, true) => a.joined(&b),
        (true, false) => a.joined(&with_limits_of(a, &b)),
        (false, true) => b.joined(&with_limits_of(b, &a)),
        (false, false) => {
            let new = AccountTerms::new(a.epsilon.min(b.epsilon), a.delta.min(b.delta));
            new.unwrap_or_else(|| a.joined(&b))
        }
    };
    BudgetLimit::from_terms(joint, one.limit.unit)
}

/// Returns whether `limit` is at least as strict as the account's terms, and its existing charges remain valid under
/// it.
fn is_as_tight(limit: &BudgetLimit, account: &BudgetAccount) -> bool {
    let old = &account.limit;
    limit.epsilon <= old.epsilon
        && limit.delta <= old.delta
        && limit.unit == old.unit
        && (!account.has_spent() || limit.terms().can_replace(&old.terms()))
}

//! Decides whether enough data stewards have approved a job or study. The required number of valid approvals is always
//! enough, even if other approvals are invalid.

use std::collections::BTreeSet;

use serde::Serialize;

use super::Consent;
use super::statement::{Approval, SignedApproval, parse_time};
use super::validity::ANY_VERSION;
use super::validity::{ApprovalLapse, ApprovalSubject, SHOW_HINT};
use crate::policy;

/// A set of approvals that together authorise a job or study.
#[derive(Debug)]
pub(super) struct ApprovalSet {
    /// The approvers' names, formatted for display.
    pub(super) names: String,
    /// The earliest expiry time among these approvals, in RFC 3339 format.
    pub(super) expires: String,
    /// The approved version of the dataset, or [`ANY_VERSION`].
    pub(super) dataset_version: String,
    /// Whether all approvals cover custom neural networks that a study's jobs supply.
    pub(super) own_networks: bool,
}

/// Summary of an approval that has not been revoked, for display.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ApprovalSummary {
    /// The steward who approved.
    pub steward: String,
    /// Time of signing, in RFC 3339 format.
    pub issued: String,
    /// Expiry time, in RFC 3339 format.
    pub expires: String,
    /// The approved version of the dataset.
    pub dataset_version: String,
    /// The reason why the approval is currently invalid. Absent if it is valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl ApprovalSubject<'_> {
    /// Returns the approvals that authorise the job or study. With `with_networks`, only approvals that cover custom
    /// neural networks count.
    ///
    /// # Errors
    /// Returns the reason why there are too few valid approvals.
    pub(super) fn collect_approvals(
        &self,
        policy: &policy::Approval,
        consent: &Consent,
        with_networks: bool,
    ) -> Result<ApprovalSet, ApprovalLapse> {
        let (mut valid, mut problems, mut unreadable) = (Vec::new(), Vec::new(), Vec::new());
        for signed in consent.approvals_of(self.hash) {
            match self.validate_approval(policy, consent, signed).map_err(ApprovalLapse::from) {
                Ok(approval) if approval.own_networks || !with_networks => valid.push(approval),
                Ok(_) => {}
                Err(ApprovalLapse::Invalid(reason)) => problems.push(reason),
                Err(ApprovalLapse::Unreadable { why: reason, expires }) => {
                    unreadable.push((reason, expires))
                }
            }
        }
        let required = policy.people as usize;
        // Prefer the approvals that expire last. Keep one per key, because two steward names that share a key count as
        // one person.
        valid.sort_by_key(|approval: &Approval| std::cmp::Reverse(parse_time(&approval.expires)));
        let mut keys = BTreeSet::new();
        valid.retain(|approval| {
            let signed = consent
                .approvals
                .get(self.hash)
                .and_then(|by_steward| by_steward.get(&approval.steward));
            let key = signed.and_then(|signed| consent.steward_key(&approval.steward, signed));
            key.is_some_and(|key| keys.insert(key))
        });
        if let Some(counted) = valid.get(..required)
            && let Some(first_to_expire) = counted.last()
        {
            let names: Vec<&str> =
                counted.iter().map(|approval| approval.steward.as_str()).collect();
            let mut versions = counted.iter().map(|approval| &approval.dataset_version);
            let version = versions.find(|version| *version != ANY_VERSION);
            return Ok(ApprovalSet {
                names: names.join(" and "),
                expires: first_to_expire.expires.clone(),
                dataset_version: version.map_or_else(|| ANY_VERSION.to_owned(), Clone::clone),
                own_networks: counted.iter().all(|approval| approval.own_networks),
            });
        }
        // The approvals in `unreadable` are valid except that the dataset cannot be read to check its version.
        if valid.len() + unreadable.len() >= required
            && let Some((reason, expires)) = unreadable.into_iter().next()
        {
            return Err(ApprovalLapse::Unreadable { why: reason, expires });
        }
        let names: Vec<&str> = valid.iter().map(|approval| approval.steward.as_str()).collect();
        if !names.is_empty() {
            problems.insert(0, self.describe_missing(policy, &names, required));
        }
        Err(ApprovalLapse::Invalid(if problems.is_empty() {
            self.describe_awaited_stewards(policy, consent)
        } else {
            problems.join("; ")
        }))
    }

    /// Describes which stewards have approved and which are still awaited.
    fn describe_missing(
        &self,
        policy: &policy::Approval,
        names: &[&str],
        required: usize,
    ) -> String {
        let others: Vec<&str> =
            policy.stewards_of(self.dataset).filter(|name| !names.contains(name)).collect();
        let short_hash = self.hash.get(..12).unwrap_or(self.hash);
        let (names, others) = (names.join(" and "), others.join(" or "));
        let others = if others.is_empty() {
            "another steward, but the policy names no other"
        } else {
            &others
        };
        // `SHOW_HINT` opens a command in backticks, which the hash and the final backtick complete.
        format!(
            "approved by {names}, but the policy requires {required} approvers: awaiting approval by \
             {others}{SHOW_HINT}{short_hash}`"
        )
    }

    /// Summarises all approvals that have not been revoked.
    pub(super) fn approval_summaries(
        &self,
        policy: &policy::Approval,
        consent: &Consent,
    ) -> Vec<ApprovalSummary> {
        let summarise = |signed: &SignedApproval| {
            let statement = signed.read().ok()?;
            let problem = match self
                .validate_approval(policy, consent, signed)
                .map_err(ApprovalLapse::from)
            {
                Ok(_) => None,
                Err(
                    ApprovalLapse::Invalid(reason) | ApprovalLapse::Unreadable { why: reason, .. },
                ) => Some(reason),
            };
            let Approval { steward, issued, expires, dataset_version, .. } = statement;
            Some(ApprovalSummary { steward, issued, expires, dataset_version, problem })
        };
        consent.approvals_of(self.hash).filter_map(summarise).collect()
    }
}

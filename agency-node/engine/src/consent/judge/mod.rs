//! Decides whether a job may run now: by a steward's decision, by the policy's bounds for automatic approval, or
//! because no approval is required.
//!
//! The verdict is a pure function of its inputs. A refusal by any one steward stops a job, and an approval that fails
//! any check is treated as absent.

pub mod lapse;

use time::OffsetDateTime;
use tributary_catalogue::review_reasons;
use tributary_job::{JobSpec, Operation};

use self::lapse::Lapse;
use super::approval_set::{ApprovalSet, ApprovalSummary};
use super::columns::{CardLookup, ColumnCheck};
use super::error::{ApprovalError, VersionError};
use super::statement::SignedApproval;
use super::studies::{self, JobAccess};
use super::validity::{ApprovalLapse, ApprovalSubject, SubjectKind};
use super::{Consent, projects, standing};
use crate::policy::{self, Policy};

/// A job, with the facts on which its verdict depends.
pub struct JobCase<'a> {
    /// This agency.
    pub agency: &'a str,
    /// The job's hash, hex.
    pub job: &'a str,
    /// The job.
    pub spec: &'a JobSpec,
    /// The hash of the study under which the job runs: the one that it names, or a successor.
    pub study: Option<&'a str>,
    /// The operations, such as training or evaluation, whose results the job sends out of the agency.
    pub releases: &'a [Operation],
    /// The planned epsilon. `None` in privacy mode `none`.
    pub epsilon: Option<f64>,
    /// Number of secure aggregation rounds.
    pub rounds: u32,
    /// Number of colluding agencies that the job's masks and noise tolerate.
    pub colluders: u16,
    /// Whether every sum of the job must include all of its agencies.
    pub needs_all_agencies: bool,
    /// Whether the dataset is divided into periods at this node.
    pub has_periods: bool,
    /// Whether this node has already accepted the job and reserved its budget.
    pub is_admitted: bool,
    /// The hash of the job whose model this job trains further, hex.
    pub predecessor: Option<&'a str>,
    /// Returns the epsilon of this job and of the dataset's jobs of the last 365 days that no data steward approved,
    /// or `None` if the job is already in the budget ledger. Called only if the policy sets a yearly bound.
    pub yearly_epsilon: &'a dyn Fn() -> Option<f64>,
    /// The latest time that this node has observed. If it is `None`, nothing with an expiry time is valid.
    pub now: Option<OffsetDateTime>,
    /// Returns the dataset's current version. Called only if an approval depends on it.
    pub dataset_version: &'a dyn Fn() -> Result<String, VersionError>,
    /// The dataset's card.
    pub card: &'a dyn Fn() -> CardLookup,
    /// Given the ledger key of a study or project, returns its charged and reserved epsilon including this job, or
    /// `None` if the budget ledger already counts the job there. Called only for known studies and projects.
    pub study_epsilon: &'a dyn Fn(&str) -> Option<f64>,
}

/// Whether a job may run. Each string is an explanation for this node's operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The job may run.
    Granted(ApprovalBasis),
    /// The job needs approval.
    Pending(String),
    /// The job is approved, but its dataset is currently unreadable. No data steward has to act.
    Unreadable(String),
    /// The job was denied, or its approval was revoked.
    Refused(String),
    /// The dataset's terms of use exclude the purpose of the job's study.
    Excluded(String),
    /// The job's study (data access request) is unknown or does not cover the job.
    NotCovered(String),
    /// This agency has not joined the job's project, or the project does not cover the job.
    OutsideProject(String),
    /// The job reads a column that the dataset card hides. To other parties, the refusal looks as if the dataset had no
    /// such column.
    HiddenColumn(String),
}

/// The basis on which a job may run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ApprovalBasis {
    /// The policy asks for no approval.
    Policy,
    /// The job is within the policy's bounds for automatic approval.
    Automatic,
    /// The required number of stewards approved the job.
    Steward {
        /// The approvers' names, formatted for display.
        name: String,
        /// Expiry time, in RFC 3339 format.
        expires: String,
        /// The approved version of the dataset.
        dataset_version: String,
    },
    /// The required number of stewards approved the job's study.
    Study {
        /// The approvers' names, formatted for display.
        name: String,
        /// The study's hash, hex.
        study: String,
        /// Expiry time, in RFC 3339 format.
        expires: String,
        /// The approved version of the dataset, or `None` for all versions.
        dataset_version: Option<String>,
        /// Whether the approval covers jobs with a custom neural network.
        own_networks: bool,
    },
}

impl ApprovalBasis {
    /// Returns whether the job runs within pre-approved bounds, without a review of the job itself.
    pub fn is_unreviewed(&self) -> bool {
        matches!(self, Self::Automatic | Self::Study { .. })
    }

    /// Returns whether data stewards approved the job or its study.
    pub fn is_by_steward(&self) -> bool {
        matches!(self, Self::Steward { .. } | Self::Study { .. })
    }

    /// Returns the approvers and the dataset version, if the approval is limited to one version.
    pub fn approved_version(&self) -> Option<(&str, &str)> {
        match self {
            Self::Steward { name, dataset_version, .. }
            | Self::Study { name, dataset_version: Some(dataset_version), .. } => {
                Some((name, dataset_version))
            }
            Self::Policy | Self::Automatic | Self::Study { .. } => None,
        }
    }
}

impl std::fmt::Display for ApprovalBasis {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Policy => f.write_str("the policy requires no approval"),
            Self::Automatic => f.write_str("within the policy's limits for automatic approval"),
            Self::Steward { name, expires, .. } => {
                write!(f, "approved by {name} until {expires}")
            }
            Self::Study { name, study, expires, own_networks, .. } => {
                let short_hash = study.get(..12).unwrap_or(study);
                write!(f, "its study {short_hash} is approved by {name} until {expires}")?;
                f.write_str(if *own_networks {
                    ", including its jobs' custom networks"
                } else {
                    ""
                })
            }
        }
    }
}

impl JobCase<'_> {
    /// Returns the job as the subject of an individual approval. `hidden` lists the columns that the job reads and the
    /// dataset card hides.
    pub(super) fn subject(&self, hidden: Vec<String>) -> ApprovalSubject<'_> {
        ApprovalSubject {
            agency: self.agency,
            kind: SubjectKind::Job,
            hash: self.job,
            dataset: &self.spec.dataset,
            now: self.now,
            hidden_columns: hidden,
            dataset_version: self.dataset_version,
        }
    }

    /// Validates one approval of the job, regardless of whether further stewards must approve it too.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub fn check_approval(
        &self,
        policy: &Policy,
        consent: &Consent,
        approval: &SignedApproval,
    ) -> Result<(), ApprovalError> {
        self.subject(self.hidden_columns(policy, consent)).check(
            &policy.approval,
            consent,
            approval,
        )
    }

    /// Summarises the job's approvals.
    pub fn approvals(&self, policy: &Policy, consent: &Consent) -> Vec<ApprovalSummary> {
        self.subject(self.hidden_columns(policy, consent))
            .approval_summaries(&policy.approval, consent)
    }

    /// Returns the dataset card, extended to hide columns that the mapping derives from hidden ones.
    fn effective_card(&self, consent: &Consent) -> CardLookup {
        consent.effective_card(&self.spec.dataset, (self.card)())
    }

    /// Columns that the job reads and that the dataset's card hides.
    pub fn hidden_columns(&self, policy: &Policy, consent: &Consent) -> Vec<String> {
        let card = self.effective_card(consent);
        ColumnCheck { policy, spec: &self.spec.at_agency(self.agency), card: &card }.hidden_names()
    }
}

/// Decides whether a job may run.
pub fn judge_job(policy: &Policy, consent: &Consent, case: &JobCase<'_>) -> Verdict {
    let verdict = find_basis(policy, consent, case);
    let is_unseen = matches!(&verdict, Verdict::Granted(basis) if !matches!(basis, ApprovalBasis::Steward { .. }));
    // The aggregator chooses a job's agencies, and with them the number of colluders, so the minimum follows from the
    // pinned roster. An agency that is pinned later does not stop a job in progress.
    let (peers, tolerated) = (consent.peers.len(), case.colluders);
    let required = policy.approval.unreviewed_colluders(peers);
    // Neither a study nor the policy lets a job go on with one that this agency has stopped.
    let stopped =
        case.predecessor.filter(|job| !consent.has_ended(job) && !case.spec.only_evaluates());
    let stopped = stopped.and_then(|job| consent.refusal(job));
    if !is_unseen || (stopped.is_none() && (case.is_admitted || tolerated >= required)) {
        return verdict;
    }
    // A policy that requires no approval has not looked at the stewards' decisions.
    let subject = case.subject(case.hidden_columns(policy, consent));
    if let Some(by_stewards) = stewards_verdict(&subject, &policy.approval, consent) {
        return by_stewards;
    }
    let awaited_stewards = subject.describe_awaited_stewards(&policy.approval, consent);
    if let Some(refusal) = stopped {
        return Verdict::Pending(format!(
            "{awaited_stewards}; the job continues one that was stopped here: {refusal}"
        ));
    }
    Verdict::Pending(format!(
        "{awaited_stewards}; the job tolerates {tolerated} colluding agencies, but with {} agencies on the pinned \
         roster, a job needs {required} to run without a review",
        peers + 1
    ))
}

/// Returns the verdict that follows from the stewards' approvals of this very job, or `None` if there are none.
pub(super) fn stewards_verdict(
    subject: &ApprovalSubject<'_>,
    rules: &policy::Approval,
    consent: &Consent,
) -> Option<Verdict> {
    consent.approvals_of(subject.hash).next()?;
    Some(match subject.collect_approvals(rules, consent, false) {
        Ok(ApprovalSet { names, expires, dataset_version, .. }) => {
            Verdict::Granted(ApprovalBasis::Steward { name: names, expires, dataset_version })
        }
        Err(ApprovalLapse::Invalid(problem)) => Verdict::Pending(problem),
        Err(ApprovalLapse::Unreadable { why, .. }) => Verdict::Unreadable(why),
    })
}

/// Finds the approval that covers a job, regardless of the colluders that the job tolerates.
fn find_basis(policy: &Policy, consent: &Consent, case: &JobCase<'_>) -> Verdict {
    // The verdict to return if none of the grounds for approval below applies.
    let mut fallback_verdict = None;
    let lapse = Lapse::find(consent, case);
    // Any other refusal overrides later approvals: the job has ended, or ends as soon as the daemon sees the refusal.
    if let Some(refusal) = consent.refusal(case.job).filter(|_| lapse.is_none()) {
        return Verdict::Refused(refusal);
    }
    // The project's restrictions apply regardless of any approval.
    if let Err(verdict) = projects::check_job(&policy.approval, consent, case) {
        return verdict;
    }
    let (card, is_query) = (case.effective_card(consent), case.spec.query.is_some());
    let own_job = case.spec.at_agency(case.agency);
    let columns = ColumnCheck { policy, spec: &own_job, card: &card };
    // No approval lets a query read a hidden column, because the answer directly reveals the column's contents.
    if let Some(hidden) = columns.describe_hidden().filter(|_| is_query && card.is_ok()) {
        return Verdict::HiddenColumn(hidden);
    }
    if let Some(lapse) = lapse {
        return studies::exclusion(consent, case, &card).unwrap_or_else(|| {
            lapse.judge(policy, consent, &case.subject(columns.hidden_names()))
        });
    }
    // `by_policy` is whether the policy alone may authorise the job. `by_steward`, if set, is the approval of the job's
    // study or the verdict with which the job waits.
    let JobAccess { by_policy, by_steward } =
        match studies::check_access(policy, consent, case, columns) {
            Ok(access) => access,
            Err(verdict) => return verdict,
        };
    let (rules, subject) = (&policy.approval, case.subject(columns.hidden_names()));
    if !rules.required && by_policy {
        match columns.describe_hidden() {
            None => return Verdict::Granted(ApprovalBasis::Policy),
            // A steward, if there is one, may still approve this specific job.
            Some(hidden) if subject.has_stewards(rules, consent) => {
                let awaited_stewards = subject.describe_awaited_stewards(rules, consent);
                fallback_verdict = Some(Verdict::Pending(format!("{awaited_stewards}; {hidden}")));
            }
            Some(hidden) => fallback_verdict = Some(Verdict::HiddenColumn(hidden)),
        }
    }
    match stewards_verdict(&subject, rules, consent) {
        Some(granted @ Verdict::Granted(_)) => return granted,
        lapse => fallback_verdict = lapse.or(fallback_verdict),
    }
    match by_steward {
        Some(Ok(basis)) => return Verdict::Granted(basis),
        Some(Err(problem)) => fallback_verdict = fallback_verdict.or(Some(problem)),
        None => {}
    }
    let planned = (case.releases, case.rounds);
    let covers_job = |auto: &&policy::Automatic| auto.covers(case.spec, case.epsilon, planned);
    if let Some(auto) = rules.auto.as_ref().filter(covers_job).filter(|_| by_policy) {
        if let Some(objection) = review_reasons(case.spec, policy.lists_network(case.spec)).next() {
            let awaited_stewards = subject.describe_awaited_stewards(rules, consent);
            return fallback_verdict
                .unwrap_or_else(|| Verdict::Pending(format!("{awaited_stewards}; {objection}")));
        }
        if let Some(column_problem) = columns.review_reason() {
            let awaited_stewards = subject.describe_awaited_stewards(rules, consent);
            return fallback_verdict.unwrap_or_else(|| {
                if is_query {
                    // Refuse the query instead of waiting for a steward: the dataset card hides or omits this column,
                    // so an honest researcher would not query it.
                    Verdict::HiddenColumn(column_problem)
                } else {
                    Verdict::Pending(format!("{awaited_stewards}; {column_problem}"))
                }
            });
        }
        if let Some(objection) =
            standing::find_objection(consent, case.spec, case.needs_all_agencies, case.has_periods)
        {
            let awaited_stewards = subject.describe_awaited_stewards(rules, consent);
            return fallback_verdict
                .unwrap_or_else(|| Verdict::Pending(format!("{awaited_stewards}; {objection}")));
        }
        let max_epsilon = auto.max_epsilon_per_year;
        let Some(max_epsilon) = max_epsilon.filter(|max_epsilon| {
            (case.yearly_epsilon)().is_some_and(|yearly_epsilon| yearly_epsilon > *max_epsilon)
        }) else {
            return Verdict::Granted(ApprovalBasis::Automatic);
        };
        let awaited_stewards = subject.describe_awaited_stewards(rules, consent);
        fallback_verdict = fallback_verdict.or(Some(Verdict::Pending(format!(
            "{awaited_stewards}; with this job, dataset {} would spend more than epsilon {max_epsilon} a year, the \
             limit for automatic approval",
            case.spec.dataset
        ))));
    }
    fallback_verdict
        .unwrap_or_else(|| Verdict::Pending(subject.describe_awaited_stewards(rules, consent)))
}

#[cfg(test)]
mod review_tests;
#[cfg(test)]
mod tests;

//! Decides the status of a study (a data access request) at this agency and whether the study covers a job. Also
//! applies a dataset's terms of use to jobs without a study. A project's charter (the definition that an agency
//! approves to join the project) is stored and approved as a study.
//!
//! These functions are pure, like their caller [`judge_job`](super::judge::judge_job). `tributary_job` defines the Data
//! Use Ontology codes of the terms, such as `NRES` (no restriction) and `GRU` (general research use).

use std::collections::BTreeMap;

use time::OffsetDateTime;
use tributary_catalogue::{DatasetCard, Study, Terms, TermsMatch, fit, review_reasons};

use super::approval_set::{ApprovalSet, ApprovalSummary};
use super::columns::{CardLookup, ColumnCheck};
use super::error::{ApprovalError, UnreadableCard, VersionError};
use super::judge::{ApprovalBasis, JobCase, Verdict};
pub use super::statement::study_end;
use super::statement::{SignedApproval, parse_time};
use super::validity::{ANY_VERSION, ApprovalLapse, ApprovalSubject, SubjectKind};
use super::{Consent, projects};
use crate::policy::{self, Policy, TermsRule};

/// The terms of use on a dataset's card, or `None` if the dataset has no card.
pub type CardTerms = Result<Option<Terms>, UnreadableCard>;

/// A study, with the facts on which its status depends.
pub struct StudyCase<'a> {
    /// This agency.
    pub agency: &'a str,
    /// The study's hash, hex.
    pub hash: &'a str,
    /// The study.
    pub study: &'a Study,
    /// The terms of use of the study's dataset.
    pub terms: &'a CardTerms,
    /// The current time; see [`JobCase::now`].
    pub now: Option<OffsetDateTime>,
    /// Returns the dataset's current version; see [`JobCase::dataset_version`].
    pub dataset_version: &'a dyn Fn() -> Result<String, VersionError>,
    /// Whether to count only approvals that cover custom neural networks.
    pub with_networks: bool,
}

impl StudyCase<'_> {
    fn subject(&self) -> ApprovalSubject<'_> {
        ApprovalSubject {
            agency: self.agency,
            kind: if self.study.charter { SubjectKind::Project } else { SubjectKind::Study },
            hash: self.hash,
            dataset: &self.study.dataset,
            now: self.now,
            hidden_columns: Vec::new(),
            dataset_version: self.dataset_version,
        }
    }

    /// Validates one approval of the study, regardless of whether further approvals are required.
    ///
    /// # Errors
    /// As [`JobCase::check_approval`].
    pub fn check_approval(
        &self,
        policy: &policy::Approval,
        consent: &Consent,
        approval: &SignedApproval,
    ) -> Result<(), ApprovalError> {
        self.subject().check(policy, consent, approval)
    }

    /// Summarises the approvals that this agency's stewards have given to the study.
    pub fn approvals(&self, policy: &policy::Approval, consent: &Consent) -> Vec<ApprovalSummary> {
        self.subject().approval_summaries(policy, consent)
    }
}

/// The status of a study. Each string is an explanation for the node's operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StudyStatus {
    /// The study's jobs may run.
    Approved {
        /// What authorises the study: the stewards' approval or, if no approval is required, the policy.
        grounds: ApprovalBasis,
        /// The expiry of the approval or the end of the study, whichever is earlier.
        until: OffsetDateTime,
    },
    /// The study needs approval.
    Pending(String),
    /// The study is approved, but its jobs wait until the dataset is readable. The stewards need not decide again.
    Unreadable {
        /// The reason why the dataset cannot be read.
        why: String,
        /// The expiry time, as for `Approved`.
        until: OffsetDateTime,
    },
    /// The study was denied, or its approval was revoked.
    Refused(String),
    /// The dataset's terms of use exclude the study's purpose.
    Excluded(String),
    /// The study's last day has passed.
    Expired(String),
}

/// How a job may be authorised, provided that neither its study nor the terms of use exclude the job.
pub(super) struct JobAccess {
    /// Whether the policy may authorise the job without a steward's approval.
    pub(super) by_policy: bool,
    /// The basis on which the study's approval authorises the job, or the verdict with which the job waits. `None` if
    /// the job has no study and the terms of use require no approval.
    pub(super) by_steward: Option<Result<ApprovalBasis, Verdict>>,
}

/// Reads the terms of use from a dataset card. `cards` maps each dataset to the canonical text of its published card.
///
/// # Errors
/// Fails if the card cannot be parsed.
pub fn read_terms(cards: &BTreeMap<String, String>, dataset: &str) -> CardTerms {
    Ok(read_card(cards, dataset)?.map(|card| card.terms))
}

/// Parses a dataset card. `cards` is the same map as in [`read_terms`].
///
/// # Errors
/// Fails if the card cannot be parsed.
pub fn read_card(cards: &BTreeMap<String, String>, dataset: &str) -> CardLookup {
    let card = cards.get(dataset).map(|text| DatasetCard::from_canonical(text)).transpose();
    card.map_err(|problem| UnreadableCard { dataset: dataset.to_owned(), problem })
}

/// Determines the status of a study.
pub fn study_status(
    policy: &policy::Approval,
    consent: &Consent,
    case: &StudyCase<'_>,
) -> StudyStatus {
    let study = case.study;
    if let Some(refusal) = consent.effective_refusal(case.hash) {
        return StudyStatus::Refused(refusal);
    }
    let Some(end) = study_end(study).filter(|end| case.now.is_some_and(|now| now < *end)) else {
        return StudyStatus::Expired(format!("its end date was {}", study.until));
    };
    // Terms of use apply to the studies and jobs of a project, not to its charter.
    let fit = if study.charter { TermsMatch::Permitted } else { fit_to_terms(case.terms, study) };
    if let TermsMatch::Excluded(codes) = &fit {
        return StudyStatus::Excluded(describe_exclusion(study, codes));
    }
    if let Some(restricted_status) = projects::study_restriction(policy, consent, case) {
        return restricted_status;
    }
    // If the policy requires projects, a charter always needs approval: the requirement would be pointless if the node
    // joined each project automatically.
    let needs_no_approval = !(policy.required || study.charter && policy.project_required);
    let was_refused = consent.refusal(case.hash).is_some();
    let until = |expires: &str| parse_time(expires).map_or(end, |expires| expires.min(end));
    match case.subject().collect_approvals(policy, consent, case.with_networks) {
        Ok(ApprovalSet { names, expires, dataset_version, own_networks }) => {
            StudyStatus::Approved {
                until: until(&expires),
                grounds: ApprovalBasis::Study {
                    name: names,
                    study: case.hash.to_owned(),
                    expires,
                    dataset_version: Some(dataset_version).filter(|version| version != ANY_VERSION),
                    own_networks,
                },
            }
        }
        // If the policy requires no approval of jobs, a study that complies with the terms of use needs none either.
        Err(_) if needs_no_approval && fit == TermsMatch::Permitted && !was_refused => {
            StudyStatus::Approved { grounds: ApprovalBasis::Policy, until: end }
        }
        Err(ApprovalLapse::Invalid(reason)) => {
            StudyStatus::Pending(consent.with_refusal(case.hash, reason))
        }
        Err(ApprovalLapse::Unreadable { why: reason, expires }) => {
            StudyStatus::Unreadable { why: reason, until: until(&expires) }
        }
    }
}

/// Checks a job against its study or, if it has none, against the dataset's terms of use.
///
/// # Errors
/// Returns the verdict if the job is refused regardless of the policy and of any approvals of the job itself.
pub(super) fn check_access(
    policy: &Policy,
    consent: &Consent,
    case: &JobCase<'_>,
    columns: ColumnCheck<'_>,
) -> Result<JobAccess, Verdict> {
    let dataset = &case.spec.dataset;
    let terms = match columns.card {
        Ok(card) => Ok(card.as_ref().map(|card| card.terms.clone())),
        Err(problem) => Err(problem.clone()),
    };
    let Some(hash) = case.study else {
        let reason = match policy.terms {
            TermsRule::Enforce => terms_restriction(&terms, dataset),
            TermsRule::Advise => None,
        };
        let (by_policy, by_steward) =
            (reason.is_none(), reason.map(|reason| Err(Verdict::Pending(reason))));
        return Ok(JobAccess { by_policy, by_steward });
    };
    let short_hash = hash.get(..12).unwrap_or(hash);
    let study = consent.studies.get(hash).ok_or_else(|| {
        let reason =
            "is unknown to this node: the aggregator has not offered it, or it ended long ago";
        Verdict::NotCovered(format!("the job's study {short_hash} {reason}"))
    })?;
    let not_covered =
        |reason: String| Err(Verdict::NotCovered(format!("the job's study {short_hash} {reason}")));
    if study.dataset != *dataset {
        return not_covered(format!("applies to the dataset {}, not {dataset}", study.dataset));
    }
    if let Some(project) = &study.project {
        if study.charter {
            return not_covered(format!("is the charter of the project {project}, not a study"));
        }
        if case.spec.project != study.project {
            return not_covered(format!("is only for jobs of the project {project}"));
        }
    }
    let unlisted_base = study.unlisted_base(&case.spec.model).map(|name| {
        format!("the job uses the pretrained model {name}, which its study does not name")
    });
    let (now, dataset_version) = (case.now, case.dataset_version);
    let compute_status = |with_networks| {
        let (agency, terms) = (case.agency, &terms);
        let study_case =
            StudyCase { agency, hash, study, terms, now, dataset_version, with_networks };
        study_status(&policy.approval, consent, &study_case)
    };
    // For a job with a custom network, first count only the approvals that cover custom networks. Otherwise another
    // steward's longer-lasting approval, which does not cover them, could be selected instead.
    let status_with_networks =
        case.spec.model.family().custom_network().map(|_| compute_status(true));
    let status =
        status_with_networks.filter(|status| matches!(status, StudyStatus::Approved { .. }));
    let by_steward = match status.unwrap_or_else(|| compute_status(false)) {
        StudyStatus::Approved { grounds, .. } => {
            let uncovered_reason = match grounds {
                ApprovalBasis::Study { own_networks, .. } => {
                    let objection = review_reasons(case.spec, own_networks).next();
                    let objection = objection.map(|objection| objection.to_string());
                    objection.or_else(|| columns.describe_uncovered(study))
                }
                _ => columns.describe_hidden().or_else(|| columns.describe_outside_study(study)),
            };
            let uncovered_reason = uncovered_reason.or_else(|| unlisted_base.clone());
            let pending_verdict = uncovered_reason.map(|uncovered_reason| {
                let awaited_stewards = case.subject(Vec::new()).describe_awaited_stewards(&policy.approval, consent);
                Verdict::Pending(format!(
                    "{awaited_stewards}; {uncovered_reason}, so its study {short_hash} does not cover it"
                ))
            });
            pending_verdict.map_or(Ok(grounds), Err)
        }
        StudyStatus::Pending(reason) => {
            Err(Verdict::Pending(format!("study {short_hash}: {reason}")))
        }
        StudyStatus::Unreadable { why: reason, .. } => Err(Verdict::Unreadable(reason)),
        StudyStatus::Refused(reason) => {
            return Err(Verdict::Refused(format!("study {short_hash}: {reason}")));
        }
        StudyStatus::Excluded(reason) => {
            return Err(Verdict::Excluded(format!("study {short_hash}: {reason}")));
        }
        StudyStatus::Expired(reason) => return not_covered(format!("has expired: {reason}")),
    };
    if let Some(kind) = case.releases.iter().find(|kind| !study.operations.contains(kind)) {
        return not_covered(format!("does not cover {}", kind.name()));
    }
    if !case.spec.privacy.mode.is_private() {
        let reason = "has an epsilon limit, which a job without differential privacy cannot meet";
        return not_covered(reason.to_owned());
    }
    let committed = (case.study_epsilon)(hash);
    if let Some(committed) = committed.filter(|committed| *committed > study.epsilon) {
        return not_covered(format!(
            "may spend epsilon {} of the budget of {dataset}; with this job the total would come to {committed:.3}",
            study.epsilon
        ));
    }
    // If the study was denied or its approval revoked, only stewards' approvals can authorise the job; the policy
    // cannot.
    let is_refused = by_steward.is_err() && consent.refusal(hash).is_some();
    let by_policy = !is_refused
        && unlisted_base.is_none()
        && fit_to_terms(&terms, study) == TermsMatch::Permitted
        && columns.describe_outside_study(study).is_none();
    Ok(JobAccess { by_policy, by_steward: Some(by_steward) })
}

/// Returns a verdict if the terms of use exclude the purpose of a job's study, even if the study has lapsed.
pub(super) fn exclusion(
    consent: &Consent,
    case: &JobCase<'_>,
    card: &CardLookup,
) -> Option<Verdict> {
    let (study, card) = (consent.studies.get(case.study?)?, card.as_ref().ok()?.as_ref()?);
    let TermsMatch::Excluded(codes) = fit(&card.terms, study) else { return None };
    Some(Verdict::Excluded(describe_exclusion(study, &codes)))
}

fn describe_exclusion(study: &Study, codes: &[String]) -> String {
    format!("the terms of use of {} exclude the study: {}", study.dataset, codes.join("; "))
}

/// Evaluates a study against the terms of use. Unreadable terms require a steward's review.
fn fit_to_terms(terms: &CardTerms, study: &Study) -> TermsMatch {
    match terms {
        Ok(Some(terms)) => fit(terms, study),
        Ok(None) => TermsMatch::Permitted,
        Err(problem) => TermsMatch::NeedsReview(vec![problem.to_string()]),
    }
}

/// Returns the reason why the terms of use require a steward to approve a job without a study, or `None` if they impose
/// no restriction.
pub fn terms_restriction(terms: &CardTerms, dataset: &str) -> Option<String> {
    let terms = match terms {
        Ok(terms) => terms.as_ref()?,
        Err(problem) => return Some(problem.to_string()),
    };
    let description = terms.describe();
    (!terms.is_unrestricted()).then(|| {
        format!(
            "{dataset} may be used only on these terms: {description}. The researcher can name a study that fits them, or \
             a data steward can approve this job individually"
        )
    })
}

#[cfg(test)]
mod tests;

//! Lapsed consent: an accepted training job was revoked, or its study has expired, was revoked or has lost its requester.
//!
//! The job stops at once but does not end, because its privacy budget can be spent only once. Neither automatic approval
//! nor an approval from before the lapse lets it go on. These functions are pure, like [`judge_job`].

use time::OffsetDateTime;
use tributary_catalogue::Study;
use tributary_wire::session::RefusalDetail;

use super::{ApprovalBasis, JobCase, Verdict, judge_job, stewards_verdict};
use crate::consent::statement::{parse_time, study_end};
use crate::consent::validity::{ApprovalSubject, SubjectKind};
use crate::consent::{Consent, Decision};
use crate::policy::Policy;

/// The latest event that ended the agency's consent to a job.
#[derive(Debug)]
pub struct Lapse {
    /// The cause that other parties learn.
    pub cause: RefusalDetail,
    /// The steward's message for the requester, if any.
    pub message: Option<String>,
    /// The explanation, which stays at the agency.
    why: String,
    since: OffsetDateTime,
}

impl Lapse {
    /// Returns the lapse of a job, even if the job itself has been approved since. A query, a job that this node has not
    /// accepted and a denied job have none: they are refused.
    pub fn find(consent: &Consent, case: &JobCase<'_>) -> Option<Self> {
        if !case.is_admitted || case.spec.is_query() {
            return None;
        }
        let of_job = match consent.refusals.get(case.job) {
            Some(_) => Some(Self::from_refusal(consent, case.job, "")?),
            None => None,
        };
        let (mut of_study, mut expiry) = (None, None);
        if let Some(hash) = case.study {
            let name = format!("study {hash:.12}: ");
            if consent.effective_refusal(hash).is_some() {
                of_study = Some(Self::from_refusal(consent, hash, &name)?);
            }
            let study = consent.studies.get(hash)?;
            let end = study_end(study).filter(|end| case.now.is_none_or(|now| now >= *end));
            expiry = end.map(|since| Self {
                cause: RefusalDetail::StudyEnded,
                message: None,
                why: format!("{name}its last day was {}", study.until),
                since,
            });
        }
        [of_job, of_study, expiry].into_iter().flatten().max_by_key(|lapse| lapse.since)
    }

    /// Returns whether a steward has signed an approval of the job since the lapse, valid or not.
    pub fn is_answered(&self, consent: &Consent, job: &str) -> bool {
        self.new_approvals(consent, job).approvals_of(job).next().is_some()
    }

    /// Judges the job by the approvals that it has been given since the lapse.
    pub(super) fn judge(
        &self,
        policy: &Policy,
        consent: &Consent,
        job: &ApprovalSubject<'_>,
    ) -> Verdict {
        let rules = &policy.approval;
        stewards_verdict(job, rules, &self.new_approvals(consent, job.hash)).unwrap_or_else(|| {
            Verdict::Pending(format!(
                "{}; {}",
                self.why,
                job.describe_awaited_stewards(rules, consent)
            ))
        })
    }

    /// Returns `None` if the agency has denied the job or study, which is final.
    fn from_refusal(consent: &Consent, hash: &str, prefix: &str) -> Option<Self> {
        let refusal = consent.refusals.get(hash)?;
        let (cause, at) = match refusal {
            Decision::Revoked { at, .. } | Decision::Denied { at, .. }
                if consent.has_ended(hash) =>
            {
                (RefusalDetail::StudyEnded, at)
            }
            Decision::Revoked { at, .. } => (RefusalDetail::ApprovalRevoked, at),
            _ => return None,
        };
        let (why, message) =
            (format!("{prefix}{}", refusal.refusal()?), refusal.message().map(str::to_owned));
        Some(Self { cause, message, why, since: parse_time(at)? })
    }

    /// Returns the stewards with those approvals of a job or study that they have signed since the lapse.
    fn new_approvals(&self, consent: &Consent, hash: &str) -> Consent {
        let mut approvals = consent.approvals.get(hash).cloned().unwrap_or_default();
        approvals.retain(|_, signed| {
            signed.read().is_ok_and(|approval| parse_time(&approval.issued) >= Some(self.since))
        });
        Consent {
            stewards: consent.stewards.clone(),
            passkeys: consent.passkeys.clone(),
            approvals: [(hash.to_owned(), approvals)].into(),
            ..Consent::default()
        }
    }
}

/// Returns the studies that could take over a job which waits because its own study has lapsed. They declare the same kind
/// of research, and have the same requester or the same purpose. A job that was itself revoked has none.
pub fn candidate_studies<'a>(
    policy: &Policy,
    consent: &'a Consent,
    case: &JobCase<'_>,
) -> Vec<(&'a String, &'a Study)> {
    let waits = Lapse::find(consent, case).is_some()
        && !consent.refusals.contains_key(case.job)
        && matches!(judge_job(policy, consent, case), Verdict::Pending(_));
    let Some(old) = case.study.filter(|_| waits).and_then(|hash| consent.studies.get(hash)) else {
        return Vec::new();
    };
    let is_related = |(_, new): &(&String, &Study)| {
        (&new.dataset, &new.research, new.commercial)
            == (&old.dataset, &old.research, old.commercial)
            && (new.asked.by == old.asked.by || new.purpose == old.purpose)
    };
    consent.studies.iter().filter(is_related).collect()
}

/// Returns the hash of a [candidate](candidate_studies) that was approved since the lapse, and would cover the whole job
/// if the job were new. The job may go on only after the budget ledger has assigned it to that study.
pub fn find_successor<'a>(
    policy: &Policy,
    consent: &'a Consent,
    case: &JobCase<'_>,
) -> Option<&'a String> {
    let lapse = Lapse::find(consent, case)?;
    let candidates = candidate_studies(policy, consent, case);
    let takes_over = |(hash, study): &(&String, &Study)| {
        let moved = JobCase { study: Some(hash.as_str()), ..*case };
        let subject =
            ApprovalSubject { kind: SubjectKind::Study, hash, ..case.subject(Vec::new()) };
        let approvals = lapse.new_approvals(consent, hash);
        let is_newly_approved =
            subject.collect_approvals(&policy.approval, &approvals, false).is_ok();
        match judge_job(policy, consent, &moved) {
            // A policy that needs no approvals accepts a new study, but does not overrule a revocation.
            Verdict::Granted(ApprovalBasis::Policy) if !is_newly_approved => {
                case.study.is_some_and(|old| {
                    !consent.refusals.contains_key(old) || consent.has_ended(old)
                }) && study.asked.on >= lapse.since.date().to_string()
            }
            Verdict::Granted(_) => is_newly_approved && Lapse::find(consent, &moved).is_none(),
            _ => false,
        }
    };
    candidates.into_iter().find(takes_over).map(|(hash, _)| hash)
}

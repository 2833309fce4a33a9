//! Approves, denies and revokes jobs and studies. Each decision is validated by the daemon's rules, and then written to
//! the audit log and stored. This module prints nothing; the commands and the desk (the stewards' web interface)
//! present the outcome.

use anyhow::{bail, ensure};
use time::Duration;
use tributary_job::{Job, Manifest};
use tributary_value::terminal::printable;

use super::approval::{ApprovalReceipt, ApprovalTerms, Effect, Submission, draft, store};
use super::studies::{self, OfferedStudy};
use crate::approval::steward_key::StewardKey;
use crate::commands::support::context::{CommandContext, checked_reason, store_refusal};
use crate::consent::{Approval, ApprovalBasis, Decision, StudyStatus, Verdict, standing};
use crate::state::audit::Event;
use crate::state::storage::Change;

/// Maximum length of a reason, in characters.
pub(crate) const MAX_REASON: usize = 300;

/// Maximum length of a message to the requester, in characters. The refusal that quotes it must fit the protocol's
/// length limit for text fields.
pub(crate) const MAX_MESSAGE: usize = 200;

/// Why a request is refused.
#[derive(Clone, Copy)]
pub(crate) struct Explanation<'a> {
    /// The reason to record in the agency's audit log. If it is empty, `message` is recorded instead.
    pub(crate) reason: &'a str,
    /// The message to the requester, which may be empty. Unlike `reason`, this text is sent outside the agency.
    pub(crate) message: &'a str,
}

/// Approves the job or study with this hash prefix.
pub(crate) async fn approve_request(
    context: &CommandContext,
    prefix: &str,
    key: &StewardKey,
    terms: ApprovalTerms<'_>,
) -> anyhow::Result<ApprovalReceipt> {
    if let Some(study) = studies::find(context, prefix).await? {
        return studies::approve(context, &study, key, terms).await;
    }
    reject_study_only_terms(terms)?;
    approve_job(context, prefix, key, terms).await
}

/// Drafts the approval that a steward signs for a job or study. Pass the signed result to [`submit_approval`].
pub(crate) async fn draft_approval(
    context: &CommandContext,
    prefix: &str,
    steward: &str,
    terms: ApprovalTerms<'_>,
) -> anyhow::Result<Approval> {
    if let Some(study) = studies::find(context, prefix).await? {
        return studies::draft_for_study(context, &study, steward, terms).await;
    }
    reject_study_only_terms(terms)?;
    draft_for_job(context, &approvable_job(context, prefix).await?, steward, terms).await
}

/// Validates a signed approval of a job or study, and stores it if it is valid.
pub(crate) async fn submit_approval(
    context: &CommandContext,
    submission: Submission,
) -> anyhow::Result<ApprovalReceipt> {
    let hash = &submission.approval.job;
    if let Some(study) = studies::find(context, hash).await? {
        return studies::submit_for_study(context, &study, submission).await;
    }
    submit_for_job(context, &approvable_job(context, hash).await?, submission).await
}

fn reject_study_only_terms(terms: ApprovalTerms<'_>) -> anyhow::Result<()> {
    ensure!(
        !terms.own_networks,
        "--own-networks applies only to studies: approving a job also approves its custom neural network"
    );
    Ok(())
}

/// Resolves a hash prefix to a request's full hash, and also returns the study if the request is a study rather than a
/// job.
pub(crate) async fn resolve(
    context: &CommandContext,
    prefix: &str,
) -> anyhow::Result<(String, Option<OfferedStudy>)> {
    Ok(match studies::find(context, prefix).await? {
        Some(study) => (study.hash.clone(), Some(study)),
        None => (context.request(prefix).await?.job, None),
    })
}

/// Approves a job. An invalid approval is not stored.
async fn approve_job(
    context: &CommandContext,
    job: &str,
    key: &StewardKey,
    terms: ApprovalTerms<'_>,
) -> anyhow::Result<ApprovalReceipt> {
    let job = approvable_job(context, job).await?;
    let approval = draft_for_job(context, &job, &key.name, terms).await?;
    submit_for_job(context, &job, Submission::with_key(approval, key)?).await
}

/// Approves a job with no further terms.
#[cfg(test)]
pub(crate) async fn approve(
    context: &CommandContext,
    job: &str,
    key: &StewardKey,
    expires: Duration,
    expected_version: Option<&str>,
) -> anyhow::Result<ApprovalReceipt> {
    let terms =
        ApprovalTerms { expires, standing_set: false, own_networks: false, expected_version };
    approve_job(context, job, key, terms).await
}

/// Returns the job with this hash prefix. Fails if the job has ended, was finally refused, or violates the policy.
async fn approvable_job(context: &CommandContext, prefix: &str) -> anyhow::Result<Job> {
    let request = context.request(prefix).await?;
    let requested_job = context.parse_job(&request)?;
    if let Some(outcome) = &request.outcome {
        bail!(
            "this job has ended at this node ({outcome}); the same work has to be submitted as a new job"
        );
    }
    if let Some(prior_refusal) = context.final_refusal(&requested_job) {
        bail!(
            "{prior_refusal}. The job has therefore ended permanently at this node; the same work has to be submitted \
             as a new job"
        );
    }
    if let Err(refusal) = context.policy.check(&requested_job, &context.config.agency) {
        bail!("the policy refuses this job, and no approval changes that: {refusal}");
    }
    Ok(requested_job)
}

async fn draft_for_job(
    context: &CommandContext,
    job: &Job,
    steward: &str,
    terms: ApprovalTerms<'_>,
) -> anyhow::Result<Approval> {
    let hash = job.hash().to_string();
    let approval = draft(context, steward, (&hash, &job.spec().dataset), terms, None).await?;
    let hidden =
        Some(context.with_case(job, |case| case.hidden_columns(&context.policy, &context.consent)));
    Ok(Approval { hidden, ..approval })
}

async fn submit_for_job(
    context: &CommandContext,
    requested_job: &Job,
    submission: Submission,
) -> anyhow::Result<ApprovalReceipt> {
    let Approval { job, steward, dataset, dataset_version: version, expires, .. } =
        &submission.approval;
    let (name, short_hash) = (requested_job.manifest().identifier(), job.get(..12).unwrap_or(job));
    let receipt_text = format!(
        "{steward} approved {name} ({short_hash}) on {dataset} version {version} until {expires}"
    );
    let (policy, prior_consent) = (&context.policy, &context.consent);
    let replaces_set = submission.approval.standing_set;
    let note = store(context, submission, false, |signed, consent| {
        let validity = context
            .with_case(requested_job, |case| case.check_approval(policy, prior_consent, signed));
        let validity = validity.map_err(|error| error.to_string());
        Ok(match context.verdict(requested_job, consent) {
            Verdict::Granted(ApprovalBasis::Steward { .. }) => Effect::Authorises,
            Verdict::Granted(grounds) => {
                Effect::Unnecessary(format!("the job runs without this approval: {grounds}"))
            }
            Verdict::Pending(why) if validity.is_ok() => Effect::NeedsMoreApprovals(why),
            Verdict::Pending(why)
            | Verdict::Unreadable(why)
            | Verdict::Refused(why)
            | Verdict::Excluded(why)
            | Verdict::NotCovered(why)
            | Verdict::OutsideProject(why)
            | Verdict::HiddenColumn(why) => Effect::Invalid(validity.err().unwrap_or(why)),
        })
    });
    let mut notes = Vec::from_iter(note.await?);
    if replaces_set {
        notes.push(replace_standing_set(context, requested_job).await?);
    }
    Ok(ApprovalReceipt::new(
        receipt_text,
        Some(notes.join(". ")).filter(|text| !text.is_empty()),
        false,
    ))
}

/// Makes a job's agencies the standing set of its dataset, if as many stewards have signed for that as must approve a job.
/// Returns a description of the effect.
async fn replace_standing_set(context: &CommandContext, job: &Job) -> anyhow::Result<String> {
    let (hash, dataset) = (job.hash().to_string(), &job.spec().dataset);
    let mut consent = context.storage.consent().await?;
    if let Some(approvals) = consent.approvals.get_mut(&hash) {
        approvals.retain(|_, signed| signed.read().is_ok_and(|approval| approval.standing_set));
    }
    let Verdict::Granted(ApprovalBasis::Steward { name, .. }) = context.verdict(job, &consent)
    else {
        return Ok(format!(
            "the standing set of {dataset} changes once all required stewards have chosen that"
        ));
    };
    let agencies = standing::agencies_of(job.spec());
    let event =
        Event::StandingSet { dataset: dataset.clone(), agencies: agencies.clone(), by: name };
    context.record(&event, Change::StandingSet { dataset, agencies: &agencies }).await?;
    Ok(format!(
        "jobs on {dataset} are now approved automatically only with {}",
        standing::list(&agencies)
    ))
}

/// Calls `refuse_as` with the current operating system user as the actor, and without a message to the requester.
#[cfg(test)]
pub(crate) async fn record_refusal(
    context: &CommandContext,
    job: &str,
    reason: &str,
    revoke: bool,
) -> anyhow::Result<&'static str> {
    refuse_as(
        crate::state::audit::describe_account(),
        context,
        job,
        Explanation { reason, message: "" },
        revoke,
    )
    .await
}

/// Denies a job or study, or revokes its approval. `by` is the actor for the audit log. Returns a description of the
/// effect.
pub(crate) async fn refuse_as(
    by: String,
    context: &CommandContext,
    job: &str,
    Explanation { reason, message }: Explanation<'_>,
    revoke: bool,
) -> anyhow::Result<&'static str> {
    ensure!(
        message.chars().count() <= MAX_MESSAGE,
        "--message: must have at most {MAX_MESSAGE} characters"
    );
    let message = Some(printable(message).trim().to_owned()).filter(|message| !message.is_empty());
    let reason = message.as_deref().filter(|_| reason.trim().is_empty()).unwrap_or(reason);
    let (reason, has_message) = (checked_reason(reason, MAX_REASON)?, message.is_some());
    let (job, study) = resolve(context, job).await?;
    let request_kind = study.as_ref().map_or("job", |offered| offered.study.noun());
    let at = context.now.0.clone();
    // A request can be denied until it has as many valid approvals as the policy requires. After that, it must be revoked.
    let has_approvals = context.consent.approvals_of(&job).next().is_some();
    let approved = has_approvals && {
        let approvals = match &study {
            Some(study) => study.brief(context).approvals,
            None => {
                let job = context.parse_job(&context.request(&job).await?)?;
                context.with_case(&job, |case| case.approvals(&context.policy, &context.consent))
            }
        };
        let valid = approvals.iter().filter(|approval| approval.problem.is_none());
        valid.count() >= context.policy.approval.people as usize
    };
    let decision = if revoke {
        // Revoking is the emergency stop, so it also stops a job that needed no approval of its own because the policy
        // or its study authorised it.
        let is_auto_authorised =
            !has_approvals && study.is_none() && is_granted(context, &job).await?;
        ensure!(
            has_approvals || is_auto_authorised,
            "this {request_kind} is not approved; `study deny` denies it"
        );
        Decision::Revoked { by: by.clone(), at, reason, message }
    } else {
        ensure!(!approved, "this {request_kind} is approved; `study revoke` revokes the approval");
        Decision::Denied { by: by.clone(), at, reason, message }
    };
    store_refusal(&context.storage, &job, study.is_some(), &decision).await?;
    if let Some(study) = study {
        stop_study_jobs(context, &study, by, revoke).await?;
    }
    Ok(match (revoke, request_kind) {
        (false, _) if has_message => {
            "denied; the node sends the message to the requester through the aggregator as soon as it is connected"
        }
        (true, _) if has_message => {
            "revoked; running jobs stop at this node before they spend more budget, and the message goes to the \
             requester through the aggregator"
        }
        (false, _) => "denied; the aggregator gets a refusal code, not the reason",
        (true, "project") => {
            "revoked; its running jobs end at this node before they spend more budget"
        }
        (true, _) => {
            "revoked; the work stops at this node before it spends more budget. An accepted training job waits: \
             a new approval resumes it, and a denial ends it and frees its reserved budget"
        }
    })
}

/// Whether a job may run here now, on whatever grounds.
async fn is_granted(context: &CommandContext, job: &str) -> anyhow::Result<bool> {
    let job = context.parse_job(&context.request(job).await?)?;
    Ok(matches!(context.verdict(&job, &context.consent), Verdict::Granted(_)))
}

/// Withdraws one steward's approval of a job or study, and keeps the other stewards' approvals. Returns a description
/// of the effect.
pub(crate) async fn withdraw_approval(
    by: String,
    context: &CommandContext,
    hash: &str,
    steward: &str,
    reason: &str,
) -> anyhow::Result<String> {
    let reason = checked_reason(reason, MAX_REASON)?;
    let (hash, study) = resolve(context, hash).await?;
    let approvals = context.consent.approvals.get(&hash);
    ensure!(
        approvals.is_some_and(|approvals| approvals.contains_key(steward)),
        "there is no approval by {steward}; `tributary node study show {}` lists the approvals",
        hash.get(..12).unwrap_or(&hash)
    );
    let at = context.now.0.clone();
    let decision = Decision::Withdrawn { steward: steward.to_owned(), by, at, reason };
    let consent = context.consent_with(&hash, &decision);
    let continues = match &study {
        Some(study) => matches!(study.status(context, &consent), StudyStatus::Approved { .. }),
        None => {
            let job = context.parse_job(&context.request(&hash).await?)?;
            matches!(context.verdict(&job, &consent), Verdict::Granted(_))
        }
    };
    store_refusal(&context.storage, &hash, study.is_some(), &decision).await?;
    if !continues {
        context.storage.mark_steward_asked(&hash).await?;
    }
    let consequence = if continues {
        "the request is still authorised and continues"
    } else {
        "the request is suspended before it spends more budget, until a steward approves it again"
    };
    Ok(format!("the approval by {steward} is withdrawn; {consequence}"))
}

/// Applies the refusal of a study or project to each of its running jobs, so that it has effect even if a new approval
/// arrives before the daemon notices. A revoked study's training jobs only lose their own approvals; other jobs end.
async fn stop_study_jobs(
    context: &CommandContext,
    offered: &OfferedStudy,
    by: String,
    is_revocation: bool,
) -> anyhow::Result<()> {
    let (study, hash) = (&offered.study, offered.hash.as_str());
    let reason = format!("its {} {hash:.12} was refused", study.noun());
    let facts = || (by.clone(), context.now.0.clone(), reason.clone());
    for open in context.storage.open_jobs().await? {
        let Ok(Manifest { spec, .. }) = Manifest::from_canonical(&open.manifest) else { continue };
        let job = hex::encode(open.hash());
        // A charter is the study that an agency approves to join a project.
        let belongs = if study.charter {
            spec.project == study.project && spec.dataset == study.dataset
        } else {
            context.ledger.study_of(&job, &spec) == Some(hash)
        };
        if belongs && is_revocation && !study.charter && !spec.is_query() {
            let approvals = context.consent.approvals.get(&job).cloned().unwrap_or_default();
            for steward in approvals.into_keys() {
                let (by, at, reason) = facts();
                store_refusal(
                    &context.storage,
                    &job,
                    false,
                    &Decision::Withdrawn { steward, by, at, reason },
                )
                .await?;
            }
        } else if belongs {
            let (by, at, reason) = facts();
            store_refusal(
                &context.storage,
                &job,
                false,
                &Decision::Denied { by, at, reason, message: None },
            )
            .await?;
        }
    }
    Ok(())
}

/// Parses a duration such as `12h` or `30d`.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    let parse_error =
        || format!("{text:?} is not a duration: write hours or days, such as 12h or 30d");
    let unit = text.chars().last().ok_or_else(parse_error)?;
    let number = text.strip_suffix(unit).ok_or_else(parse_error)?;
    let number: u32 = number.parse().map_err(|_| parse_error())?;
    match unit {
        _ if number == 0 => Err("--expires must be longer than 0".to_owned()),
        'h' => Ok(Duration::hours(i64::from(number))),
        'd' => Ok(Duration::days(i64::from(number))),
        _ => Err(parse_error()),
    }
}

//! Decisions about jobs and studies: judged as the node will judge them, then recorded and stored. Prints nothing:
//! commands and the desk say in their own way what came of it.

use anyhow::{bail, ensure};
use time::Duration;
use tributary_job::{JobSpec, Manifest};

use super::approval::{Approved, Approving, Effect, draft, store};
use super::studies::{self, OfferedStudy};
use crate::approval::steward_key::StewardKey;
use crate::commands::support::context::{CommandContext, checked_reason, record_no};
use crate::consent::{Approval, Decision, Grounds, Standing, Verdict};
use crate::state::audit;

/// Longest reason, characters.
pub(crate) const MAX_REASON: usize = 300;

/// Approves the job or the study whose hash begins like this.
pub(crate) async fn approve_request(
    context: &CommandContext,
    prefix: &str,
    key: &StewardKey,
    terms: Approving<'_>,
) -> anyhow::Result<Approved> {
    if let Some(study) = studies::find(context, prefix).await? {
        return studies::approve(context, &study, key, terms).await;
    }
    ensure!(!terms.any_version, "--any-version is for studies: a job is approved for one");
    ensure!(!terms.own_networks, "--own-networks is for studies: a job has one network at most");
    approve(context, prefix, key, terms.expires, terms.seen).await
}

/// The whole hash of the one request that begins like this, and the study if it is one.
pub(crate) async fn resolve(
    context: &CommandContext,
    prefix: &str,
) -> anyhow::Result<(String, Option<OfferedStudy>)> {
    Ok(match studies::find(context, prefix).await? {
        Some(study) => (study.hash.clone(), Some(study)),
        None => (context.request(prefix).await?.job, None),
    })
}

/// Approves a job. What would not hold is not stored.
pub(crate) async fn approve(
    context: &CommandContext,
    job: &str,
    key: &StewardKey,
    expires: Duration,
    seen: Option<&str>,
) -> anyhow::Result<Approved> {
    let request = context.request(job).await?;
    let requested_job = context.read(&request)?;
    let (spec, job) = (requested_job.spec(), request.job.as_str());
    if let Some(outcome) = &request.outcome {
        bail!("this job is over here ({outcome}); the same work has to be submitted as a new job");
    }
    if let Some(no) = context.consent.refusal(job) {
        bail!(
            "{no}. That ended this job here for good; the same work has to be submitted as a new job"
        );
    }
    if let Err(refusal) = context.policy.check(&requested_job) {
        bail!("the policy refuses this job, and no approval changes that: {refusal}");
    }
    let terms = Approving { expires, any_version: false, own_networks: false, seen };
    let approval = draft(context, key, (job, &spec.dataset), terms, None).await?;
    let Approval { steward, dataset, dataset_version: version, expires, .. } = &approval;
    let (name, short) = (&spec.name, job.get(..12).unwrap_or(job));
    let words = format!(
        "{steward} approved {name} ({short}) on {dataset} version {version} until {expires}"
    );
    let (policy, before) = (&context.policy, &context.consent);
    let hidden = Some(context.with_case(&requested_job, |case| case.hidden(policy, before)));
    let note = store(context, key, Approval { hidden, ..approval }, false, |signed, consent| {
        let holds = context.with_case(&requested_job, |case| case.check(policy, before, signed));
        let holds = holds.map_err(|error| error.to_string());
        Ok(match context.verdict(&requested_job, consent) {
            Verdict::Granted(Grounds::Steward { .. }) => Effect::Decisive,
            Verdict::Granted(grounds) => {
                Effect::Needless(format!("it runs without this approval: {grounds}"))
            }
            Verdict::Waits(why) if holds.is_ok() => Effect::TooFew(why),
            Verdict::Waits(why)
            | Verdict::Unreadable(why)
            | Verdict::Refused(why)
            | Verdict::Excluded(why)
            | Verdict::NotCovered(why)
            | Verdict::Outside(why)
            | Verdict::Concealed(why) => Effect::Void(holds.err().unwrap_or(why)),
        })
    });
    Ok(Approved { words, note: note.await? })
}

/// Denies a job or a study, or revokes its approval. Says what follows.
pub(crate) async fn record_refusal(
    context: &CommandContext,
    job: &str,
    reason: &str,
    revoke: bool,
) -> anyhow::Result<&'static str> {
    refuse_as(audit::operator(), context, job, reason, revoke).await
}

/// As [`record_refusal`], with the words by which the record names who says no.
pub(crate) async fn refuse_as(
    by: String,
    context: &CommandContext,
    job: &str,
    reason: &str,
    revoke: bool,
) -> anyhow::Result<&'static str> {
    let reason = checked_reason(reason, MAX_REASON)?;
    let (job, study) = resolve(context, job).await?;
    let what = study.as_ref().map_or("job", |offered| offered.study.word());
    let at = context.now.0.clone();
    // What too few have approved can still be denied.
    let approvals = context.consent.approvals_of(&job).count();
    let (is_begun, approved) =
        (approvals > 0, approvals >= context.policy.approval.people as usize);
    let decision = if revoke {
        // Revoking is the emergency stop, so it also ends a job that the policy or its study has let pass.
        let has_passed = !is_begun && study.is_none() && is_granted(context, &job).await?;
        ensure!(is_begun || has_passed, "this {what} is not approved; `study deny` denies it");
        Decision::Revoked { by: by.clone(), at, reason }
    } else {
        ensure!(!approved, "this {what} is approved; `study revoke` revokes that");
        Decision::Denied { by: by.clone(), at, reason }
    };
    record_no(&context.storage, &job, study.is_some(), &decision).await?;
    if let Some(study) = study {
        end_jobs_of(context, &study, by).await?;
    }
    Ok(match (revoke, what) {
        (false, _) => "denied; the aggregator gets a code, not the reason",
        (true, "job") => "revoked; if the job is in progress here it ends before its next charge",
        (true, _) => "revoked; jobs of it that are in progress here end before their next charge",
    })
}

/// Whether a job may run here now, on whatever grounds.
async fn is_granted(context: &CommandContext, job: &str) -> anyhow::Result<bool> {
    let job = context.read(&context.request(job).await?)?;
    Ok(matches!(context.verdict(&job, &context.consent), Verdict::Granted(_)))
}

/// Takes one steward's approval back, and leaves those of others. Says what follows.
pub(crate) async fn take_back(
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
        "there is no approval by {steward}; `agency-node study show {}` names those that there are",
        hash.get(..12).unwrap_or(&hash)
    );
    let at = context.now.0.clone();
    let decision = Decision::Withdrawn { steward: steward.to_owned(), by, at, reason };
    let consent = context.consent_with(&hash, &decision);
    let goes_on = match &study {
        Some(study) => matches!(study.standing(context, &consent), Standing::Approved { .. }),
        None => {
            let job = context.read(&context.request(&hash).await?)?;
            matches!(context.verdict(&job, &consent), Verdict::Granted(_))
        }
    };
    record_no(&context.storage, &hash, study.is_some(), &decision).await?;
    if !goes_on {
        context.storage.mark_steward_asked(&hash).await?;
    }
    let rest = match goes_on {
        true => "what else allows it is enough, and it goes on",
        false => "what runs by it stops before its next charge, until somebody approves it again",
    };
    Ok(format!("the approval by {steward} is taken back; {rest}"))
}

/// Ends the jobs of a study or a project that are in progress here, also if it is approved again before the node looks.
async fn end_jobs_of(
    context: &CommandContext,
    of: &OfferedStudy,
    by: String,
) -> anyhow::Result<()> {
    let (study, hash) = (&of.study, of.hash.as_str());
    let is_of_it = |spec: JobSpec| match study.charter {
        true => spec.project == study.project && spec.dataset == study.dataset,
        false => spec.study.as_deref() == Some(hash),
    };
    for open in context.storage.open_jobs().await? {
        let spec = Manifest::from_canonical(&open.manifest).map(|manifest| manifest.spec);
        if spec.is_ok_and(is_of_it) {
            let (job, at) = (hex::encode(open.hash()), context.now.0.clone());
            let reason =
                format!("its {} {} was refused", study.word(), hash.get(..12).unwrap_or(hash));
            let decision = Decision::Revoked { by: by.clone(), at, reason };
            record_no(&context.storage, &job, false, &decision).await?;
        }
    }
    Ok(())
}

/// `12h`, `30d`.
pub(crate) fn span(text: &str) -> Result<Duration, String> {
    let wrong = || format!("{text:?} is not a duration: write hours or days, as 12h or 30d");
    let unit = text.chars().last().ok_or_else(wrong)?;
    let number = text.strip_suffix(unit).ok_or_else(wrong)?;
    let number: u32 = number.parse().map_err(|_| wrong())?;
    match unit {
        _ if number == 0 => Err("--expires must be longer than 0".to_owned()),
        'h' => Ok(Duration::hours(i64::from(number))),
        'd' => Ok(Duration::days(i64::from(number))),
        _ => Err(wrong()),
    }
}

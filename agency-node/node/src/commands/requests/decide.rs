//! Decisions about jobs and studies: judged as the node will judge them, then recorded and stored. Prints nothing:
//! commands and the desk say in their own way what came of it.

use anyhow::{Context, bail, ensure};
use time::Duration;
use time::format_description::well_known::Rfc3339;
use tributary_job::{JobSpec, Manifest};

use super::studies::{self, OfferedStudy};
use crate::audit::{self, Event};
use crate::commands::context::CommandContext;
use crate::consent::statement::parse_time;
use crate::consent::{Approval, Decision, Grounds, Standing, Verdict};
use crate::steward_key::StewardKey;
use crate::storage::Change;

/// Longest reason, characters.
pub(crate) const MAX_REASON: usize = 300;

/// An approval that holds.
#[derive(Debug)]
pub(crate) struct Approved {
    /// Who has approved what until when.
    pub(crate) words: String,
    /// That it would run without this approval, and why.
    pub(crate) note: Option<String>,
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
    check_withdrawn(context, &spec.dataset).await?;
    if let Some(since) = context.storage.retired().await?.get(&spec.dataset)
        && !context.storage.open_jobs().await?.iter().any(|open| hex::encode(open.hash()) == job)
    {
        bail!(
            "the dataset {0} is retired since {since}, and no new job may use it: `agency-node dataset retire \
             --name {0} --undo` takes that back",
            spec.dataset
        );
    }
    let version = context.version(&spec.dataset).map_err(anyhow::Error::msg)?;
    if let Some(seen) = seen.filter(|seen| *seen != version) {
        bail!("the dataset {} is version {version} now, not {seen}: look again", spec.dataset);
    }
    let issued = parse_time(&context.now.0).context("this node does not know the time")?;
    let expires = issued.checked_add(expires).context("--expires is too far away")?;
    let expires = expires.format(&Rfc3339)?;
    let dataset = (spec.dataset.as_str(), version.as_str());
    let times = (context.now.0.as_str(), expires.as_str());
    let approval = Approval::new((&context.config.agency, job), dataset, &key.name, times);
    let hidden =
        context.with_case(&requested_job, |case| case.hidden(&context.policy, &context.consent));
    let approval = Approval { hidden: Some(hidden), ..approval };
    let signed = approval.sign(&key.identity)?;
    // As the node will judge it: what does not hold is not stored.
    let holds = context
        .with_case(&requested_job, |case| case.check(&context.policy, &context.consent, &signed));
    let decision = Decision::Approved { approval: signed };
    let mut consent = context.consent.clone();
    consent.decide(job, decision.clone());
    let mut lacks_people = false;
    let note = match context.verdict(&requested_job, &consent) {
        Verdict::Granted(Grounds::Steward { .. }) => None,
        Verdict::Granted(grounds) => Some(format!("it runs without this approval: {grounds}")),
        Verdict::Waits(why) if holds.is_ok() => {
            lacks_people = true;
            Some(why)
        }
        Verdict::Waits(why)
        | Verdict::Unreadable(why)
        | Verdict::Refused(why)
        | Verdict::Excluded(why)
        | Verdict::NotCovered(why)
        | Verdict::Outside(why)
        | Verdict::Concealed(why) => {
            bail!("this approval would not hold: {}", holds.err().unwrap_or(why))
        }
    };
    let event = Event::Approved {
        job: job.to_owned(),
        dataset: spec.dataset.clone(),
        dataset_version: version.clone(),
        steward: key.name.clone(),
        steward_key: key.identity.verifying_key().fingerprint(),
        expires: expires.clone(),
        by: audit::operator(),
    };
    // To read the dataset may have taken long.
    context.ensure_no_new_refusal(job).await?;
    context.record(&event, Change::Decide { job, decision: &decision }).await?;
    if lacks_people {
        context.storage.mark_steward_asked(job).await?;
    }
    let words = format!(
        "{} approved {} ({}) on {} version {version} until {expires}",
        key.name,
        spec.name,
        job.get(..12).unwrap_or(job),
        spec.dataset
    );
    Ok(Approved { words, note })
}

/// Refuses to approve what uses a withdrawn dataset.
pub(super) async fn check_withdrawn(context: &CommandContext, dataset: &str) -> anyhow::Result<()> {
    match context.storage.withdrawn().await?.get(dataset) {
        Some(row) => bail!(
            "the dataset {dataset} is withdrawn since {}, and no job uses it again",
            row.since()
        ),
        None => Ok(()),
    }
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
    let reason = checked(reason)?;
    let study = studies::find(context, job).await?;
    let (what, job) = match &study {
        Some(offered) => (offered.study.word(), offered.hash.clone()),
        None => ("job", context.request(job).await?.job),
    };
    let at = context.now.0.clone();
    // What too few have approved can still be denied.
    let approvals = context.consent.approvals_of(&job).count();
    let (is_begun, approved) =
        (approvals > 0, approvals >= context.policy.approval.people as usize);
    let decision = if revoke {
        ensure!(is_begun, "this {what} is not approved; `requests deny` denies it");
        Decision::Revoked { by: by.clone(), at, reason: reason.clone() }
    } else {
        ensure!(!approved, "this {what} is approved; `requests revoke` revokes that");
        Decision::Denied { by: by.clone(), at, reason: reason.clone() }
    };
    let by_whom = by.clone();
    let event = match (study.as_ref().map(|offered| offered.hash.clone()), revoke) {
        (None, true) => Event::Revoked { job: job.clone(), by, reason },
        (None, false) => Event::Denied { job: job.clone(), by, reason },
        (Some(study), true) => Event::StudyRevoked { study, by, reason },
        (Some(study), false) => Event::StudyDenied { study, by, reason },
    };
    context.record(&event, Change::Decide { job: &job, decision: &decision }).await?;
    if let Some(study) = study {
        end_jobs_of(context, &study, by_whom).await?;
    }
    Ok(match (revoke, what) {
        (false, _) => "denied; the aggregator gets a code, not the reason",
        (true, "job") => "revoked; if the job is in progress here it ends before its next charge",
        (true, _) => "revoked; jobs of it that are in progress here end before their next charge",
    })
}

/// Takes one steward's approval back, and leaves those of others. Says what follows.
pub(crate) async fn take_back(
    by: String,
    context: &CommandContext,
    hash: &str,
    steward: &str,
    reason: &str,
) -> anyhow::Result<String> {
    let reason = checked(reason)?;
    let study = studies::find(context, hash).await?;
    let request = if study.is_some() { None } else { Some(context.request(hash).await?) };
    let hash = match (&study, &request) {
        (Some(study), _) => study.hash.clone(),
        (None, Some(request)) => request.job.clone(),
        (None, None) => bail!("no request {hash}"),
    };
    let approvals = context.consent.approvals.get(&hash);
    ensure!(
        approvals.is_some_and(|approvals| approvals.contains_key(steward)),
        "there is no approval by {steward}; `agency-node requests show {}` names those that there are",
        hash.get(..12).unwrap_or(&hash)
    );
    let (at, steward) = (context.now.0.clone(), steward.to_owned());
    let said = format!("the approval by {steward} alone: {reason}");
    let decision = Decision::Withdrawn { steward: steward.clone(), by: by.clone(), at, reason };
    let mut consent = context.consent.clone();
    consent.decide(&hash, decision.clone());
    let goes_on = match (&study, &request) {
        (Some(study), _) => matches!(study.standing(context, &consent), Standing::Approved { .. }),
        (None, Some(request)) => {
            matches!(context.verdict(&context.read(request)?, &consent), Verdict::Granted(_))
        }
        (None, None) => false,
    };
    let event = match study {
        Some(_) => Event::StudyRevoked { study: hash.clone(), by, reason: said },
        None => Event::Revoked { job: hash.clone(), by, reason: said },
    };
    context.record(&event, Change::Decide { job: &hash, decision: &decision }).await?;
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
            let event = Event::Revoked { job: job.clone(), by: by.clone(), reason: reason.clone() };
            let decision = Decision::Revoked { by: by.clone(), at, reason };
            context.record(&event, Change::Decide { job: &job, decision: &decision }).await?;
        }
    }
    Ok(())
}

/// A reason, as the record keeps it.
fn checked(reason: &str) -> anyhow::Result<String> {
    ensure!(
        !reason.trim().is_empty() && reason.chars().count() <= MAX_REASON,
        "--reason: 1 to {MAX_REASON} characters"
    );
    Ok(reason.chars().map(|c| if c.is_control() { ' ' } else { c }).collect())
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

//! Study requests, with which a researcher asks for access to a dataset and a data steward decides once for many jobs.
//!
//! A project's *charter*, the request that agencies join the project, is represented as a study too. Approving a
//! charter makes this agency join the project, but authorises no job.

pub(crate) mod jobs;
pub(crate) mod texts;

use anyhow::{Context, bail, ensure};
use time::Duration;
use tributary_catalogue::Study;
use tributary_render::format_sections;

use super::RequestStatus;
use super::approval::{ApprovalReceipt, ApprovalTerms, Effect, Submission, draft, store};
use crate::approval::briefs;
use crate::approval::steward_key::StewardKey;
use crate::commands::support::context::{CommandContext, MIN_HASH_PREFIX};
use crate::consent::brief::StudyBrief;
use crate::consent::lapse::candidate_studies;
use crate::consent::statement::parse_time;
use crate::consent::studies::{read_card, read_terms, study_end};
use crate::consent::{
    ANY_VERSION, Approval, ApprovalBasis, Consent, StudyCase, StudyStatus, study_status,
};
use crate::problems::OpenProblems;

/// A study that the aggregator has sent to this node for a decision.
pub struct OfferedStudy {
    /// The study's hash, in hex.
    pub hash: String,
    /// The time at which this node first received the study, in RFC 3339 format.
    pub first_seen: String,
    /// The study.
    pub study: Study,
}

impl OfferedStudy {
    /// Returns the study's status under the given consent state.
    pub fn status(&self, context: &CommandContext, consent: &Consent) -> StudyStatus {
        self.with_case(context, |case| study_status(&context.policy.approval, consent, case))
    }

    /// Calls `evaluate` with the inputs on which the study's status depends: the dataset's terms of use and version,
    /// and the current time.
    fn with_case<T>(
        &self,
        context: &CommandContext,
        evaluate: impl FnOnce(&StudyCase<'_>) -> T,
    ) -> T {
        let dataset = &self.study.dataset;
        let version = || context.version(dataset);
        let case = StudyCase {
            agency: &context.config.agency,
            hash: &self.hash,
            study: &self.study,
            terms: &read_terms(&context.cards, dataset),
            now: context.now.time(),
            dataset_version: &version,
            with_networks: false,
        };
        evaluate(&case)
    }

    /// Builds the study's brief, the summary that the data steward reviews.
    pub fn brief(&self, context: &CommandContext) -> StudyBrief {
        let dataset = &self.study.dataset;
        let card = context.consent.effective_card(dataset, read_card(&context.cards, dataset));
        let decision = context.consent.decisions.get(&self.hash).cloned();
        let study = (self.hash.as_str(), &self.study);
        let (policy, consent) = (&context.policy.approval, &context.consent);
        let approvals = self.with_case(context, |case| case.approvals(policy, consent));
        let sources = (&card, &context.ledger);
        let brief = StudyBrief::new(
            study,
            context.aggregator(),
            sources,
            decision,
            (approvals, policy.people),
        );
        // Show the requester's details only if they belong to the person whom the signed study names.
        let requester =
            context.requesters.get(&self.hash).filter(|one| one.member == self.study.asked.by);
        let (allows_bases, fetches_bases) =
            (context.policy.allows_bases(), context.policy.fetch_bases);
        StudyBrief { requester: requester.cloned(), allows_bases, fetches_bases, ..brief }
    }

    /// Returns warnings about the held jobs that the study could resume. Only the steward sees these warnings.
    pub(crate) async fn warnings(&self, context: &CommandContext) -> anyhow::Result<Vec<String>> {
        let dataset = &self.study.dataset;
        let mut warnings = Vec::new();
        let requests = context.storage.requests().await?;
        let accepted =
            requests.iter().filter(|request| context.ledger.has_reservation(dataset, &request.job));
        for job in accepted.filter_map(|request| context.parse_job(request).ok()) {
            let candidates = context
                .with_case(&job, |case| candidate_studies(&context.policy, &context.consent, case));
            if candidates.iter().any(|(hash, _)| **hash == self.hash) {
                warnings.push(format!(
                    "an approval also resumes the held job {}, if this study covers it; that job's whole cost then \
                     counts towards the study's epsilon",
                    job.manifest().identifier()
                ));
            }
        }
        Ok(warnings)
    }

    fn short_hash(&self) -> &str {
        self.hash.get(..12).unwrap_or(&self.hash)
    }

    /// Returns the study's status in the form that `study list` shows for every request.
    pub(crate) fn state(&self, context: &CommandContext) -> RequestStatus {
        let (state, why) = match self.status(context, &context.consent) {
            StudyStatus::Approved {
                grounds: ApprovalBasis::Study { name, expires, .. }, ..
            } if self.study.charter => {
                ("approved", format!("joined by the approval of {name} until {expires}"))
            }
            StudyStatus::Approved { grounds, .. } => ("approved", grounds.to_string()),
            StudyStatus::Pending(why) => ("waits", why),
            StudyStatus::Unreadable { why, .. } => ("approved", why),
            StudyStatus::Refused(why) if context.consent.has_ended(&self.hash) => ("over", why),
            StudyStatus::Refused(why) => ("denied", why),
            StudyStatus::Excluded(why) => ("excluded", why),
            StudyStatus::Expired(why) => ("over", why),
        };
        let name = match self.study.charter_project() {
            Some(project) => format!("{project} ({})", self.study.title),
            None => self.study.title.clone(),
        };
        let (hash, first_seen) = (self.hash.clone(), self.first_seen.clone());
        let (kind, dataset) = (self.study.noun(), self.study.dataset.clone());
        RequestStatus {
            kind,
            hash,
            name,
            identifier: None,
            dataset,
            first_seen,
            state,
            why,
            asks: None,
            requester: Some(self.study.asked.by.clone()),
            is_revoked: context.consent.is_revoked(&self.hash),
        }
    }
}

/// Loads all stored studies that can be parsed, oldest first.
pub async fn load_all(context: &CommandContext) -> anyhow::Result<Vec<OfferedStudy>> {
    let rows = context.storage.studies().await?.into_iter();
    let parsed = rows.filter_map(|row| {
        let study = row.read()?;
        Some(OfferedStudy { hash: row.hash, first_seen: row.first_seen, study })
    });
    Ok(parsed.collect())
}

/// Finds the unique study with this hash prefix. Returns `None` if there is none, in which case the prefix may name a
/// job.
pub(crate) async fn find(
    context: &CommandContext,
    prefix: &str,
) -> anyhow::Result<Option<OfferedStudy>> {
    if prefix.len() < MIN_HASH_PREFIX {
        return Ok(None);
    }
    let mut found =
        load_all(context).await?.into_iter().filter(|study| study.hash.starts_with(prefix));
    let Some(study) = found.next() else { return Ok(None) };
    let jobs = context.storage.requests().await?;
    ensure!(
        found.next().is_none() && !jobs.iter().any(|request| request.job.starts_with(prefix)),
        "more than one request begins with {prefix}: give more of the hash"
    );
    Ok(Some(study))
}

/// Returns the status of each study. Denied and ended studies are omitted unless `include_ended` is set.
pub(super) async fn list(
    context: &CommandContext,
    include_ended: bool,
) -> anyhow::Result<Vec<RequestStatus>> {
    let listed = load_all(context).await?.into_iter().map(|offered| offered.state(context));
    Ok(listed.filter(|row| include_ended || !["denied", "over"].contains(&row.state)).collect())
}

/// Prints a study's brief and status, for `study show`.
pub(super) async fn show(
    context: &CommandContext,
    offered: &OfferedStudy,
    json: bool,
    options: super::texts::Options,
) -> anyhow::Result<()> {
    let brief = offered.brief(context);
    let (problems, dataset) = (OpenProblems::load(&context.storage).await?, &offered.study.dataset);
    if json {
        return super::print_brief(&brief, &problems, dataset);
    }
    let RequestStatus { state, why, .. } = offered.state(context);
    let (title, purpose) = (&brief.asks.title, &brief.asks.purpose);
    if title == purpose {
        println!("{title}");
    } else {
        println!("{title}: {purpose}");
    }
    print!("\n{}", format_sections(&briefs::study_sections(&brief)));
    print!("\n{}", jobs::section(context, offered).await?);
    let mut warnings = super::describe_problems(&problems, dataset);
    warnings.extend(offered.warnings(context).await?);
    print!("\n{}", briefs::status_section(state, &why, &offered.first_seen, &warnings));
    texts::print(context, offered, options).await?;
    if state == "waits" && !offered.study.charter {
        println!(
            "\nTo approve the study for its whole duration: `tributary node study approve {} \
             --whole-study --key FILE`",
            offered.short_hash()
        );
    }
    Ok(())
}

/// Returns how long an approval of the whole study lasts from now, and whether that reaches the study's end. The policy
/// may allow less.
pub(crate) fn whole_duration(context: &CommandContext, study: &Study) -> (Duration, bool) {
    let allowed = Duration::days(context.policy.approval.study_days().into());
    let remaining = study_end(study).zip(context.now.time()).map(|(end, now)| end - now);
    (allowed, remaining.is_some_and(|remaining| remaining <= allowed))
}

/// Changes the terms so that they cover the study with this hash prefix until its end, including refreshed data.
pub(crate) async fn for_whole_study<'a>(
    context: &CommandContext,
    prefix: &str,
    terms: ApprovalTerms<'a>,
) -> anyhow::Result<ApprovalTerms<'a>> {
    let offered = find(context, prefix).await?.with_context(|| {
        format!("--whole-study applies only to studies and projects, and none begins with {prefix}")
    })?;
    let (expires, _) = whole_duration(context, &offered.study);
    Ok(ApprovalTerms { expires, expected_version: None, ..terms })
}

/// Describes how an approval falls short of the whole study, and the remedy. Returns `None` if it does not.
fn describe_shortfall(
    context: &CommandContext,
    study: &Study,
    approval: &Approval,
) -> Option<String> {
    let ends_early = parse_time(&approval.expires) < study_end(study);
    let lapse = match (ends_early, approval.dataset_version == ANY_VERSION) {
        (false, true) => return None,
        (false, false) => "when the data are refreshed".to_owned(),
        (true, true) => format!("before the last day, {}", study.until),
        (true, false) => {
            format!("before the last day, {}, or when the data are refreshed", study.until)
        }
    };
    let remedy = match whole_duration(context, study) {
        (_, true) => "an approval of the whole study (--whole-study) does not".to_owned(),
        (allowed, false) => format!(
            "an approval of the whole study (--whole-study) lasts longer, but the policy limits it to {} days \
             (approval.max_study_days)",
            allowed.whole_days()
        ),
    };
    Some(format!("this approval ends {lapse}; {remedy}"))
}

/// Approves a study. An invalid approval is not stored.
pub(crate) async fn approve(
    context: &CommandContext,
    offered: &OfferedStudy,
    key: &StewardKey,
    terms: ApprovalTerms<'_>,
) -> anyhow::Result<ApprovalReceipt> {
    let approval = draft_for_study(context, offered, &key.name, terms).await?;
    submit_for_study(context, offered, Submission::with_key(approval, key)?).await
}

/// Drafts the approval that a steward has to sign for a study.
pub(super) async fn draft_for_study(
    context: &CommandContext,
    offered: &OfferedStudy,
    steward: &str,
    terms: ApprovalTerms<'_>,
) -> anyhow::Result<Approval> {
    let (study, hash) = (&offered.study, offered.hash.as_str());
    let dataset = &study.dataset;
    // The approval with which the agency joins a project covers every dataset version, because the project's jobs have
    // their own approvals.
    let terms =
        if study.charter { ApprovalTerms { expected_version: None, ..terms } } else { terms };
    ensure!(
        !(study.charter && terms.own_networks),
        "--own-networks applies only to studies, but this request is a project"
    );
    ensure!(
        !terms.standing_set,
        "--standing-set applies only to jobs and queries, which name their agencies"
    );
    // An approval cannot outlast its study.
    let end = study_end(study).context("the study has no end date")?;
    draft(context, steward, (hash, dataset), terms, Some(end)).await
}

/// Validates a signed approval of a study, and stores it if it is valid.
pub(super) async fn submit_for_study(
    context: &CommandContext,
    offered: &OfferedStudy,
    submission: Submission,
) -> anyhow::Result<ApprovalReceipt> {
    let Approval { steward, dataset, dataset_version, expires, own_networks, .. } =
        submission.approval.clone();
    let (study, any_version) = (&offered.study, dataset_version == ANY_VERSION);
    let shortfall = describe_shortfall(context, study, &submission.approval);
    let note = store(context, submission, true, |signed, consent| {
        let (policy, prior_consent) = (&context.policy.approval, &context.consent);
        let validity =
            offered.with_case(context, |case| case.check_approval(policy, prior_consent, signed));
        let validity = validity.map_err(|error| error.to_string());
        Ok(match offered.status(context, consent) {
            StudyStatus::Approved { grounds: ApprovalBasis::Study { .. }, .. } => {
                Effect::Authorises
            }
            StudyStatus::Approved { grounds, .. } => {
                Effect::Unnecessary(format!("the request needs no approval: {grounds}"))
            }
            StudyStatus::Excluded(why) => {
                bail!("{why}. No approval changes that; only a dataset card with other terms does")
            }
            StudyStatus::Expired(why) => bail!("the {} has ended: {why}", study.noun()),
            StudyStatus::Pending(why) if validity.is_ok() => Effect::NeedsMoreApprovals(why),
            StudyStatus::Pending(why)
            | StudyStatus::Unreadable { why, .. }
            | StudyStatus::Refused(why) => Effect::Invalid(validity.err().unwrap_or(why)),
        })
    });
    let note = note.await?;
    if let Some(project) = study.charter_project() {
        let receipt_text = format!(
            "{steward} approved the project {project} ({}) for the dataset {dataset} until {expires}: its jobs may \
             spend epsilon {} in total",
            offered.short_hash(),
            study.epsilon
        );
        return Ok(ApprovalReceipt { summary: receipt_text, note });
    }
    let receipt_text = format!(
        "{steward} approved the study {} ({}) on {dataset}, {} version, until {expires}: its jobs may spend epsilon \
         {} in total{}",
        study.title,
        offered.short_hash(),
        if any_version { "every" } else { "this" },
        study.epsilon,
        if own_networks { ", and use custom neural networks" } else { "" }
    );
    Ok(ApprovalReceipt::new(receipt_text, note.or(shortfall), any_version))
}

#[cfg(test)]
mod tests;

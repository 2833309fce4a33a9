//! The check of `doctor` that puts a default query and a default job through the engine's admission control, so that the
//! report states what would happen and not only whether each setting is valid.

use std::collections::BTreeSet;
use tributary_catalogue::DatasetCard;
use tributary_daemon::doctor::{Outcome, Report};
use tributary_job::{Job, RunnableJob};
use tributary_wire::session::RefusalCode;

use super::NodeDiagnostics;
use super::requests::{DefaultRequests, placeholder};
use crate::budget_ledger::{BudgetError, BudgetLedger, ProtectedUnit};
use crate::commands::setup::proposal::MIN_AGENCIES;
use crate::commands::support::context;
use crate::consent::SHOW_HINT;
use crate::datasets::header;
use crate::engine::{Engine, TrialOutcome, job_cost};
use crate::policy::Policy;
use crate::state::storage::Storage;

/// The name of the note that every query waits for a data steward, although the policy means small ones not to.
pub(super) const STEWARD_NEEDED: &str = "steward-needed";

/// The checks whose problems explain a refused query, and have their own remedies.
const EXPLAINING_CHECKS: [&str; 7] =
    ["policy-dataset", "operation", "mode", "unit", "person-column", "table", "card"];

impl NodeDiagnostics<'_> {
    /// Reports the outcomes for each dataset. `trusted` counts this agency and the enrolled ones whose keys it accepts.
    pub(super) async fn check_admission(
        &self,
        report: &mut Report,
        storage: &Storage,
        trusted: usize,
    ) -> anyhow::Result<()> {
        let Some(policy) = self.policy else { return Ok(()) };
        let (retired, withdrawn) = (storage.retired().await?, storage.withdrawn().await?);
        let mut datasets = storage.datasets().await?;
        datasets
            .retain(|row| !retired.contains_key(&row.name) && !withdrawn.contains_key(&row.name));
        let setup =
            self.dir.setup(self.config, self.config.trainer, &datasets, &storage.salt().await?)?;
        let mut agencies = vec![(self.config.agency.clone(), setup.identity.verifying_key())];
        let mut engine =
            Engine::new(setup, BudgetLedger::replay(&storage.ledger_entries().await?)?);

        // If too few agencies are trusted so far, the trial shows what happens once there are enough.
        let needed = usize::from(policy.min_survivors.max(MIN_AGENCIES));
        let mut consent = storage.consent().await?;
        let pinned = consent.peers.len().max(needed - 1);
        let others =
            (1..=pinned.max(trusted)).map(placeholder).collect::<anyhow::Result<Vec<_>>>()?;
        consent.peers = others
            .iter()
            .take(pinned)
            .map(|(name, key)| (name.clone(), key.fingerprint()))
            .collect();
        agencies.extend(others.into_iter().take(trusted.max(needed) - 1));
        agencies.sort_by(|a, b| a.0.cmp(&b.0));
        // The trial's agencies stand for the federation's usual ones.
        let usual = BTreeSet::from_iter(agencies.iter().map(|(name, _)| name.clone()));
        consent.standing_sets =
            datasets.iter().map(|row| (row.name.clone(), usual.clone())).collect();
        let cards = storage.cards().await?;
        engine.set_consent(consent);
        engine.set_cards(cards.clone());

        let (now, _) = context::read_clock(storage).await?;
        for row in &datasets {
            let name = row.name.as_str();
            let Some(status) = engine.ledger().status(name) else { continue };
            let card = cards.get(name).and_then(|text| DatasetCard::from_canonical(text).ok());
            let requests = DefaultRequests {
                dataset: name,
                declared_records: row.declared_records,
                unit: status.unit,
                period: crate::datasets::periods::offered(engine.ledger(), name).pop(),
                card: card.as_ref(),
                policy,
                agencies: &agencies,
                pinned,
                aggregator_key: &self.config.aggregator_key,
            };
            let decide = |job: &anyhow::Result<RunnableJob>| match job {
                Ok(job) => engine.try_admission(&now, job),
                Err(error) => TrialOutcome::Refused(RefusalCode::BadManifest, format!("{error:#}")),
            };
            let (query, job) = (requests.query(), requests.training_job());
            let query_outcome = decide(&query);
            match (&query_outcome, &query) {
                (TrialOutcome::Refused(RefusalCode::BudgetSpent, why), Ok(query)) => {
                    self.report_budget(report, engine.ledger(), query, why);
                }
                (TrialOutcome::Refused(_, why), _) if trusted >= needed => {
                    self.report_refusal(report, policy, &requests, why);
                }
                (TrialOutcome::NeedsSteward(why), _) if expects_no_steward(policy, name) => {
                    let message = format!(
                        "every query on {name} will wait for a data steward: {}",
                        trial_reason(why)
                    );
                    report.note(STEWARD_NEEDED, message).with_subject(name);
                }
                _ => {}
            }
            let too_few = (trusted < needed).then(|| {
                let why = format!(
                    "sums need {needed} agencies, and this node trusts {trusted}, including itself"
                );
                TrialOutcome::Refused(RefusalCode::PolicySurvivors, why)
            });
            let problem = |check: &str| {
                let mut problems = report.problems.iter();
                let found = problems
                    .find(|found| found.check == check && found.subject.as_deref() == Some(name));
                found.map(|found| {
                    TrialOutcome::Refused(RefusalCode::SchemaMismatch, found.message.clone())
                })
            };
            // The daemon also reads a table whose format has changed, or that lacks a column which a request does not use.
            let obstacle = |columns: Vec<String>| {
                problem("table").filter(|_| !header::can_read(row, &columns)).or(too_few.clone())
            };
            // The aggregator sends no query to an agency without a card.
            let query_obstacle = obstacle(requests.query_columns())
                .or_else(|| problem("card").filter(|_| card.is_none()));
            let job_outcome = obstacle(requests.job_columns()).unwrap_or_else(|| decide(&job));
            let job_title = requests.job_title();
            let query_outcome = query_obstacle.unwrap_or(query_outcome);
            let is_accepted = matches!(query_outcome, TrialOutcome::Accepted(_));
            let mut query_outcome = to_outcome(name, "query", "a default query", query_outcome);
            let decide_among = |count: usize| {
                let agencies = &subset(&agencies, &self.config.agency, count);
                decide(&DefaultRequests { agencies, ..requests }.query())
            };
            let is_accepted_among =
                |count| matches!(decide_among(count), TrialOutcome::Accepted(_));
            // A sum over fewer agencies tolerates fewer colluders, which the pinned roster may not allow without a review.
            if is_accepted && agencies.len() > needed && !is_accepted_among(needed) {
                let counts: Vec<usize> = (needed..agencies.len()).collect();
                let fewest = needed + counts.partition_point(|count| !is_accepted_among(*count));
                query_outcome.message += &if matches!(
                    decide_among(fewest - 1),
                    TrialOutcome::NeedsSteward(_)
                ) {
                    format!(
                        ", but among fewer than {fewest} agencies only with a data steward's approval"
                    )
                } else {
                    format!(", but not among fewer than {fewest} agencies")
                };
            }
            report
                .outcomes
                .extend([query_outcome, to_outcome(name, "job", &job_title, job_outcome)]);
        }
        Ok(())
    }

    /// Reports a budget that has no room for a default query, with the remedy that suits the cause.
    fn report_budget(&self, report: &mut Report, ledger: &BudgetLedger, query: &Job, why: &str) {
        let name = &query.spec().dataset;
        let cause =
            job_cost(query).ok().flatten().map(|cost| ledger.check_reservation(name, "", &cost));
        let message = format!("queries are refused: {why}");
        let is_reserved =
            ledger.status(name).is_some_and(|status| status.share > status.share_spent);
        let finding = match cause {
            // A running job may not use all of its reservation.
            _ if is_reserved => report.note("budget", message),
            Some(Err(BudgetError::DeltaExhausted { .. })) => report.problem(
                "budget",
                message,
                self.command(&format!("budget tighten {name} --epsilon-limit EPSILON")),
            ),
            Some(Err(_)) => {
                let message = format!(
                    "the privacy budget of {name} has no room for a default query, and cannot be raised. New records can have \
                     their own (`tributary node dataset period --help`)"
                );
                report.problem("budget", message, self.command(&format!("dataset retire {name}")))
            }
            // The query fits the budget, but not the policy's yearly limit.
            _ => report.problem("budget", message, self.edit_policy()),
        };
        finding.with_subject(name);
    }

    /// Reports a refused query that no other problem explains, unless the agency has chosen to answer none.
    fn report_refusal(
        &self,
        report: &mut Report,
        policy: &Policy,
        requests: &DefaultRequests<'_>,
        why: &str,
    ) {
        let name = requests.dataset;
        let is_explained =
            report.problems.iter().any(|problem| EXPLAINING_CHECKS.contains(&problem.check));
        let is_intended = policy.approval.project_required || requests.unit == ProtectedUnit::Silo;
        if !is_explained && !is_intended {
            let message = format!("the policy refuses a default query on {name}: {why}");
            report.problem("admission", message, self.edit_policy()).with_subject(name);
        }
    }
}

/// Returns `count` of the agencies in their order, including the one named `own`.
fn subset<Key: Clone>(agencies: &[(String, Key)], own: &str, count: usize) -> Vec<(String, Key)> {
    let (mut chosen, others): (Vec<_>, Vec<_>) =
        agencies.iter().cloned().partition(|(name, _)| name == own);
    chosen.extend(others.into_iter().take(count.saturating_sub(1)));
    chosen.sort_by(|a, b| a.0.cmp(&b.0));
    chosen
}

/// Returns whether the policy means small queries on a dataset to need no data steward.
fn expects_no_steward(policy: &Policy, dataset: &str) -> bool {
    let rules = &policy.approval;
    !rules.required
        || rules.auto.as_ref().is_some_and(|auto| auto.datasets.iter().any(|name| name == dataset))
}

/// Returns why a trial request would wait. It is never stored, so the command that shows a request would not find it.
fn trial_reason(why: &str) -> String {
    let Some((before, rest)) = why.split_once(SHOW_HINT) else { return why.to_owned() };
    [before, rest.split_once('`').map_or("", |(_, after)| after)].concat()
}

fn to_outcome(dataset: &str, request: &'static str, title: &str, trial: TrialOutcome) -> Outcome {
    let (outcome, code, message) = match trial {
        TrialOutcome::Accepted(_) => ("accepted", None, format!("{title} is accepted")),
        TrialOutcome::NeedsSteward(why) => {
            let message = format!("{title} waits for a data steward: {}", trial_reason(&why));
            ("waits", Some(RefusalCode::NotApproved), message)
        }
        TrialOutcome::Waits(code, why) => {
            ("waits", Some(code), format!("{title} waits ({code}): {why}"))
        }
        TrialOutcome::Refused(code, why) => {
            ("refused", Some(code), format!("{title} is refused: {why}"))
        }
    };
    let code = code.map(|code| code.to_string());
    Outcome { dataset: dataset.to_owned(), request, outcome, code, message }
}

//! Finds the records of a dataset on which none of several versions, nor a stage that they build on, can have trained.

use anyhow::anyhow;
use tributary_inference::HeldOut;
use tributary_job::period::{self, Period};

use super::Case;
use crate::commands::model::chosen::ChosenModel;

/// Records on which versions may be compared.
#[derive(Default)]
pub(super) struct Candidate<'a> {
    /// The periods that are read, or none for the whole table.
    pub periods: Vec<Period>,
    /// What each version has held out of them.
    pub held_out: Vec<HeldOut<'a>>,
    /// Which records these are, as words that can follow "records".
    pub origin: String,
}

/// Returns at least one candidate, in the order of preference: the periods that no job has read, and then the held-out records
/// of each version's periods, the latest first. A table without periods has one candidate.
pub(super) async fn list_candidates<'a>(
    case: &Case<'a>,
    models: &[ChosenModel],
) -> anyhow::Result<Vec<Candidate<'a>>> {
    let (ledger, agency) = (&case.context.ledger, &case.context.config.agency);
    let mut choices = Vec::new();
    if case.given.is_none() && !is_newcomer(agency, models) {
        let mut unread = Vec::new();
        for period in ledger.periods(&case.dataset.name) {
            let found = find(case, models, vec![period]).await?;
            if found.is_ok_and(|found| found.held_out.iter().all(HeldOut::has_all)) {
                unread.push(period);
            }
        }
        let jobs = models.iter().filter_map(ChosenModel::job);
        choices.extend(jobs.map(|job| ledger.periods_of_job(&job.hash().to_string()).to_vec()));
        choices.sort_by(|a, b| b.iter().rev().cmp(a.iter().rev()));
        choices.dedup();
        choices.splice(..0, (!unread.is_empty()).then_some(unread));
    }
    if choices.is_empty() {
        choices.push(Vec::new());
    }
    let (mut candidates, mut first_reason) = (Vec::new(), None);
    for periods in choices {
        match find(case, models, periods).await? {
            Ok(candidate) => candidates.push(candidate),
            Err(reason) => first_reason = first_reason.or(Some(reason)),
        }
    }
    match first_reason {
        Some(reason) if candidates.is_empty() => Err(refuse(&reason)),
        _ => Ok(candidates),
    }
}

/// Whether the agency is known to have taken part in no stage of any of the models.
pub(super) fn is_newcomer(agency: &str, models: &[ChosenModel]) -> bool {
    models.iter().all(|model| {
        let stages = model.job().and_then(|job| Some((job, job.stages().ok()?)));
        let rule = stages.and_then(|(job, all)| HeldOut::new(job.spec(), &all, agency, &[]).ok());
        rule.is_some_and(|rule| rule.has_all() && rule.warnings.is_empty())
    })
}

/// Returns the error for a model whose unseen records are unknown.
pub(super) fn refuse(reason: &str) -> anyhow::Error {
    anyhow!("{reason}: use --test to name records on which no job has trained")
}

/// Returns what all versions have held out of some periods, or the reason why that is unknown.
async fn find<'a>(
    case: &Case<'a>,
    models: &[ChosenModel],
    periods: Vec<Period>,
) -> anyhow::Result<Result<Candidate<'a>, String>> {
    let mut held_out = Vec::new();
    for model in models {
        let table = (case.table, case.dataset);
        match model.find_held_out(case.context, table, &periods, case.salt).await? {
            Ok(rule) => held_out.push(rule),
            Err(reason) => {
                let name = model.name();
                return Ok(Err(format!(
                    "{name} may have trained on any of the records, because {reason}"
                )));
            }
        }
    }
    let of_periods = (!periods.is_empty()).then(|| format!("of {} ", period::list(&periods)));
    let which = if held_out.iter().all(HeldOut::has_all) {
        "that no version's jobs have read"
    } else {
        "that every job that read them held out"
    };
    let origin = format!("{}{which}", of_periods.unwrap_or_default());
    Ok(Ok(Candidate { periods, held_out, origin }))
}

//! Lists the jobs that have run under a study or project. They need no approval of their own, so this list is where a data
//! steward learns what the approval has allowed.

use tributary_job::Manifest;
use tributary_render::{Section, Table, Text};

use super::OfferedStudy;
use crate::budget_ledger::{JobSpending, format_share};
use crate::commands::requests::request_status;
use crate::commands::support::context::CommandContext;
use crate::consent::RequestRow;

/// Maximum number of jobs in the list, which begins with the newest.
const MAX_LISTED_JOBS: usize = 100;

/// Returns the section with the jobs' states and costs.
pub(crate) async fn section(
    context: &CommandContext,
    offered: &OfferedStudy,
) -> anyhow::Result<Section> {
    let mut requests = context.storage.jobs_without_request("").await?;
    requests.extend(context.storage.requests().await?);
    let is_part = |request: &RequestRow| {
        let manifest = Manifest::from_canonical(&request.manifest).ok()?;
        let spec = &manifest.spec;
        let belongs = match offered.study.charter_project() {
            Some(project) => spec.project.as_deref() == Some(project),
            None => context.ledger.study_of(&request.job, spec) == Some(&offered.hash),
        };
        (belongs && spec.dataset == offered.study.dataset).then_some(manifest)
    };
    let jobs = requests.iter().rev().filter_map(|request| Some((request, is_part(request)?)));
    let jobs: Vec<(&RequestRow, Manifest)> = jobs.collect();
    let section = Section::new("Jobs");
    if jobs.is_empty() {
        return Ok(section
            .paragraph(format!("No job of this {} has reached this node.", offered.study.noun())));
    }
    let accounts = context.ledger.default_accounts(&offered.study.dataset);
    let row = |(request, manifest): &(&RequestRow, Manifest)| {
        // With periods, a job has the same cost in each that it uses.
        let spendings = accounts.iter().map(|account| account.job_spending(&request.job));
        let largest = |share: fn(&JobSpending) -> f64| {
            format_share(spendings.clone().map(|spending| share(&spending)).fold(0.0, f64::max))
        };
        let state = match &request.outcome {
            Some(outcome) => format!("ended: {outcome}"),
            None => request_status(context, request).describe_state().to_owned(),
        };
        [
            Text::link(manifest.identifier(), format!("/requests/{}", request.job)),
            state.into(),
            largest(|spending| spending.share).into(),
            largest(|spending| spending.share_reserved).into(),
        ]
    };
    let table =
        Table::new_text("Jobs, newest first", ["job", "status", "budget spent", "still reserved"]);
    let table = Table { numeric_columns: 2..4, ..table };
    let omitted = (jobs.len() > MAX_LISTED_JOBS)
        .then(|| format!("These are the newest {MAX_LISTED_JOBS} of {} jobs.", jobs.len()));
    Ok(section.table(table.rows(jobs.iter().take(MAX_LISTED_JOBS).map(row))).paragraphs(omitted))
}

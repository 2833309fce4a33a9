//! The `/budget` page, which shows each dataset's spent and reserved privacy budget, by day and by job.

use std::collections::{BTreeMap, BTreeSet};

use axum::Extension;
use maud::{Markup, PreEscaped, html};
use time::{Date, OffsetDateTime};
use tributary_job::Manifest;
use tributary_render::budget_history::{self, DailyBudget};
use tributary_render::{Table, Text, facts, message, scrolling};

use super::{PageResult, RequestContext, run_blocking};
use crate::budget_ledger::{BudgetAccount, BudgetLedger, DailyBalance, JobSpending, format_share};
use crate::commands::budget::ledger::account_notes;
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::failure_page;
use crate::commands::support::context::read_clock;
use crate::state::storage::Storage;

/// Maximum number of jobs that are listed per privacy budget, most recently charged first.
const MAX_LISTED_JOBS: usize = 50;

/// Renders the page.
pub async fn page(Extension(desk_request): RequestContext) -> PageResult {
    run_blocking(async {
        let storage = desk_request.storage().await?;
        let entries = storage.ledger_entries().await.map_err(failure_page)?;
        let ledger = BudgetLedger::replay(&entries).map_err(failure_page)?;
        let mut days = BudgetLedger::daily_balances(&entries).map_err(failure_page)?;
        let (now, _) = read_clock(&storage).await.map_err(failure_page)?;
        let head_error = storage.check_ledger_head().await.err();
        let mut accounts = Vec::new();
        for (at, (name, account)) in ledger.reported_accounts().enumerate() {
            let spendings = account.spending_by_job();
            let names = job_names(&storage, &ledger, &spendings).await.map_err(failure_page)?;
            let days = days.remove(name).unwrap_or_default();
            let chart = spending_chart(&format!("budget-{at}"), &days, now.time());
            let year = account.share_of_last_year(now.time());
            accounts.push(html! {
                section {
                    h2 { (name.replace('/', ", period ")) }
                    (budget_summary(account, year))
                    @for line in account_notes(&ledger, name) { p { (message(&line)) } }
                    (scrolling(&format!("Budget of {name} by day"), &chart))
                    h3 { "By job" }
                    (jobs_table(&spendings, &names, &account.unprotected))
                }
            });
        }
        let main = html! {
            @if let Some(problem) = head_error { p.problem { (message(&problem.to_string())) } }
            @if accounts.is_empty() { p { "No dataset is registered, so there are no budgets." } }
            @for account in &accounts { (account) }
            p.note {
                "The budget ledger has " (ledger.head().length) " entries. Its head is "
                code.hash { (ledger.head().length) ":" (ledger.head().hash) } ": record this value somewhere other than on this machine."
            }
        };
        Ok(PageContent::new("Budget", main))
    })
}

/// Renders the totals of a budget. `year` is the share that is spent or reserved in the last 365 days.
fn budget_summary(account: &BudgetAccount, year: f64) -> Markup {
    let status = account.status();
    html! {
        (facts(&[
            ("spent", format_share(status.share_spent)),
            ("reserved by running jobs", format_share(status.share - status.share_spent)),
            ("left", format_share(status.share_left)),
            ("spent or reserved in the last 365 days", format_share(year)),
        ]))
        p.note {
            "The whole budget pays for " (account.limit.describe_capacity()) ". The guarantee for each "
            (status.unit.to_string()) " is epsilon " (format!("{:.3}", status.spent)) " so far, and will never exceed "
            (status.limit) " at delta " (format!("{:e}", status.delta)) ". Shares add up, whereas epsilons do not."
        }
    }
}

/// Draws the spending chart up to today, even if nothing changed today.
fn spending_chart(id: &str, days: &[DailyBalance], now: Option<OffsetDateTime>) -> Markup {
    let point_on = |date: Date, spent: f64, committed: f64| {
        let day = date.to_julian_day();
        DailyBudget { day, spent: spent * 100.0, committed: committed * 100.0 }
    };
    let mut points: Vec<DailyBudget> =
        days.iter().map(|day| point_on(day.date, day.spent, day.committed)).collect();
    // Start with zero spending on the day before the first balance, so that a single day also gives a curve.
    if let Some(day) = points.first().map(|first| first.day - 1) {
        points.insert(0, DailyBudget { day, spent: 0.0, committed: 0.0 });
    }
    if let (Some(last), Some(now)) = (days.last(), now)
        && now.date() > last.date
    {
        points.push(point_on(now.date(), last.spent, last.committed));
    }
    let name = |day: i32| Date::from_julian_day(day).map(|day| day.to_string()).unwrap_or_default();
    PreEscaped(budget_history::budget_chart(id, &points, 100.0, name))
}

/// How the table names a job.
struct JobNames {
    job: String,
    /// The hash and the title of its study.
    study: Option<(String, String)>,
}

/// Returns the names of the most recently charged jobs, omitting any job whose manifest this node no longer has.
async fn job_names(
    storage: &Storage,
    ledger: &BudgetLedger,
    spendings: &[JobSpending],
) -> anyhow::Result<BTreeMap<String, JobNames>> {
    let (requests, studies) = (storage.requests().await?, storage.consent().await?.studies);
    let mut names = BTreeMap::new();
    for JobSpending { job, .. } in spendings.iter().take(MAX_LISTED_JOBS) {
        let stored_request = requests.iter().find(|request| request.job == *job).cloned();
        let stored_request = match stored_request {
            Some(request) => Some(request),
            None => storage.jobs_without_request(job).await?.pop(),
        };
        let manifest = stored_request
            .and_then(|stored_request| Manifest::from_canonical(&stored_request.manifest).ok());
        let Some(manifest) = manifest else { continue };
        let study =
            ledger.study_of(job, &manifest.spec).and_then(|hash| studies.get_key_value(hash));
        let study = study.map(|(hash, study)| (hash.clone(), study.title.clone()));
        names.insert(job.clone(), JobNames { job: manifest.identifier().to_owned(), study });
    }
    Ok(names)
}

/// Renders the table of jobs. `unprotected` lists the jobs that released sums without noise, whose privacy cost is
/// unbounded.
fn jobs_table(
    spendings: &[JobSpending],
    names: &BTreeMap<String, JobNames>,
    unprotected: &BTreeSet<String>,
) -> Markup {
    let headings = [
        "job",
        "study",
        "last charged",
        "in progress",
        "epsilon of this job alone",
        "share spent",
        "still reserved",
    ];
    let row = |spending: &JobSpending| {
        let name = match names.get(&spending.job) {
            Some(names) => Text::link(&names.job, format!("/requests/{}", spending.job)),
            None => Text::from(spending.job.get(..12).unwrap_or(&spending.job)),
        };
        let (epsilon, share) = if unprotected.contains(&spending.job) {
            ("no bound".to_owned(), String::new())
        } else {
            (format!("{:.3}", spending.epsilon), format_share(spending.share))
        };
        let last = spending.last_charged.map(|last| last.date().to_string()).unwrap_or_default();
        let is_open = if spending.is_open { "yes" } else { "no" };
        let study = names.get(&spending.job).and_then(|names| names.study.as_ref());
        let study = study.map(|(hash, title)| Text::link(title, format!("/requests/{hash}")));
        let reserved =
            if spending.is_open { format_share(spending.share_reserved) } else { String::new() };
        [
            name,
            study.unwrap_or_default(),
            last.into(),
            is_open.into(),
            epsilon.into(),
            share.into(),
            reserved.into(),
        ]
    };
    let table = Table { numeric_columns: 4..7, ..Table::new_text("Budget spent by job", headings) };
    let table = table.rows(spendings.iter().take(MAX_LISTED_JOBS).map(row));
    html! {
        @if spendings.is_empty() { p { "No job has spent anything." } } @else { (table) }
        @if spendings.len() > MAX_LISTED_JOBS { p.note { "Showing the newest " (MAX_LISTED_JOBS) " of " (spendings.len()) " jobs." } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_without_noise_is_shown_as_unbounded_not_zero() {
        let spending = |job: &str, epsilon| JobSpending {
            job: job.to_owned(),
            last_charged: None,
            is_open: false,
            epsilon,
            share: epsilon / 8.0,
            share_reserved: 0.0,
        };
        let spendings = [spending("noiseless", 0.0), spending("noisy", 2.0)];
        let table = jobs_table(&spendings, &BTreeMap::new(), &["noiseless".to_owned()].into())
            .into_string();
        assert!(table.contains(">no bound</td>") && table.contains(">2.000</td>"), "{table}");
        assert!(!table.contains("0.000") && table.contains(">25.0 %</td>"), "{table}");
    }
}

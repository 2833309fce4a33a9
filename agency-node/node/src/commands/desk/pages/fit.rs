//! The section that shows how a table fits its card: each column's shares of missing, unlisted and out-of-bounds values.
//!
//! The shares have no noise, so a signed-in user sees them only as a steward of the dataset who has used the passkey.

use std::time::Instant;

use maud::{Markup, html};
use tributary_data::periods::PeriodCounts;
use tributary_job::catalogue::{Codebook, DatasetCard};
use tributary_profile::conformance::{Conformance, compare};
use tributary_render::operators::operator_note;
use tributary_render::{Table, message};

use crate::budget_ledger::BudgetLedger;
use crate::commands::dataset::fit::needs_mapping;
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::{DeskRequest, failure_page};
use crate::commands::desk::service::unlock;
use crate::commands::desk::table_cache::WAIT;
use crate::datasets::periods;
use crate::state::storage::{DatasetRow, Storage};

/// Renders a section for each of these datasets that has a card. `address` is the page's own address.
pub(super) async fn sections(
    desk_request: &DeskRequest,
    storage: &Storage,
    rows: &[&DatasetRow],
    address: &str,
) -> Result<Markup, PageContent> {
    let cards = storage.cards().await.map_err(failure_page)?;
    let salt = storage.salt().await.map_err(failure_page)?;
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await.map_err(failure_page)?)
        .map_err(failure_page)?;
    let context = match desk_request.steward {
        Some(_) => Some(desk_request.context().await?),
        None => None,
    };
    let request = |row: &&DatasetRow| {
        let codebook = DatasetCard::from_canonical(cards.get(&row.name)?).ok()?.codebook();
        let notice = context.as_ref().and_then(|context| {
            unlock::access_denied_notice(desk_request, context, &row.name, address)
        });
        let start = || {
            let key = (codebook.clone(), periods::open_filter(&ledger, &row.name));
            desk_request.desk.fits.request(row, &salt, key, |records, (codebook, filter)| {
                let conformance = compare(records, codebook).map_err(|error| error.to_string())?;
                let counts =
                    filter.as_ref().map(|filter| records.count_periods(filter)).transpose();
                Ok((conformance, counts.map_err(|error| error.to_string())?))
            })
        };
        let pending = notice.map_or_else(|| Ok(start()), Err);
        Some((row.name.clone(), codebook, pending))
    };
    let requests: Vec<_> = rows.iter().filter_map(request).collect();
    let deadline = Instant::now() + WAIT;
    Ok(html! {
        @for (name, codebook, pending) in &requests {
            section {
                h2 { "Values of " (name) }
                @match pending.as_ref().map(|fit| fit.recv_timeout(deadline.saturating_duration_since(Instant::now()))) {
                    Err(notice) => { (notice) },
                    Ok(Ok(Ok(fit))) => { (render(name, &fit, codebook)) },
                    Ok(Ok(Err(problem))) => { p.problem { "The table cannot be read now: " (message(&problem)) } },
                    Ok(Err(_)) => { p { "The table is being read. " a href=(address) { "Load this page again" } " in a moment." } },
                }
            }
        }
    })
}

fn render(
    name: &str,
    (conformance, counts): &(Conformance, Option<PeriodCounts>),
    codebook: &Codebook,
) -> Markup {
    let table = Table::new_text(format!("Shares of the rows of {name}"), Conformance::HEADINGS);
    let table = Table { numeric_columns: 1..4, ..table.rows(conformance.shares()) };
    html! {
        @for finding in conformance.findings(codebook) {
            p.problem[finding.is_serious] { (message(&finding.text)) "." }
        }
        @if needs_mapping(conformance) {
            p { "Your node's operator can have a mapping proposed." }
            (operator_note(&format!("`tributary node dataset map {name} --propose` proposes a mapping.")))
        }
        @if !table.rows.is_empty() { (table) }
        @if let Some(counts) = counts {
            @let by_period = Table::new_text(format!("Periods of {name}"), ["period", "rows"]);
            (Table { numeric_columns: 1..2, ..by_period.rows(periods::label_counts(counts)) })
            @if let Some(warning) = periods::conflict_warning(counts) { p.problem { (warning) "." } }
        }
        p.note { "These figures describe the current table as jobs read it. They are not shared with other parties." }
    }
}

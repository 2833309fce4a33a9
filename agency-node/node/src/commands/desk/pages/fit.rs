//! The section that shows how a table fits its card: its open problems, and each column's shares of missing, unlisted and
//! out-of-bounds values.
//!
//! The shares have no noise, so a signed-in user sees them only as a steward of the dataset who has used the passkey.

use maud::{Markup, html};
use tributary_profile::conformance::Conformance;
use tributary_render::{Table, message};

use crate::commands::desk::PageContent;
use crate::commands::desk::gate::DeskRequest;
use crate::commands::desk::service::unlock;
use crate::problems::{Findings, OpenProblems};

/// Renders a section for each of these datasets that jobs may use. `address` is the page's own address.
pub(super) async fn sections(
    desk_request: &DeskRequest,
    list: &OpenProblems,
    names: &[&str],
    address: &str,
) -> Result<Markup, PageContent> {
    let context = match desk_request.steward {
        Some(_) => Some(desk_request.context().await?),
        None => None,
    };
    let notice =
        |name| unlock::access_denied_notice(desk_request, context.as_ref()?, name, address);
    Ok(html! {
        @for (name, findings) in list.datasets.iter().filter(|(name, _)| names.contains(&name.as_str())) {
            section {
                h2 { "Values of " (name) }
                (notice(name.as_str()).unwrap_or_else(|| render(name, list, findings)))
            }
        }
    })
}

fn render(name: &str, list: &OpenProblems, findings: &Findings) -> Markup {
    let shares = Table::new_text(format!("Shares of the rows of {name}"), Conformance::HEADINGS);
    let shares = Table { numeric_columns: 1..4, ..shares.rows(findings.shares.clone()) };
    let counts = Table::new_numeric(format!("Rows of {name}"), ["kind", "rows"]);
    let counts = counts.rows(findings.counts.clone());
    html! {
        @for problem in list.for_dataset(name) { p.problem { (message(&problem.to_string())) "." } }
        @for remark in &findings.remarks { p { (message(remark.text())) "." } }
        @for table in [shares, counts] { @if !table.rows.is_empty() { (table) } }
        p.note {
            "These figures describe the table as jobs read it, and are not shared with other parties: "
            (message(&findings.describe_age(name))) "."
        }
    }
}

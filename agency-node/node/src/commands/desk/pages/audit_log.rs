//! `/record`: the latest audit events and the result of verifying the audit log.

use axum::Extension;
use maud::{Markup, html};
use tributary_ledger::Entry;
use tributary_render::operators::operator_note;
use tributary_render::{Table, Text, message};

use super::{PageResult, RequestContext, run_blocking};
use crate::commands::desk::gate::failure_page;
use crate::commands::desk::{Desk, PageContent};
use crate::state::audit::{Event, VerifiedAuditLog};
use crate::state::storage::Storage;

/// Number of latest entries that are shown.
const MAX_SHOWN_EVENTS: u32 = 100;

/// Renders the page.
pub async fn page(Extension(desk_request): RequestContext) -> PageResult {
    run_blocking(async {
        let storage = desk_request.storage().await?;
        let lines = storage.audit_tail(MAX_SHOWN_EVENTS).await.map_err(failure_page)?;
        let table = Table::new_text("Newest entries of the audit log", ["time", "event"]);
        let events: Vec<_> = lines.iter().rev().map(|line| LoggedEvent::parse(line)).collect();
        let table = table.rows(events.iter().map(|event| row(event.as_ref())));
        let verification = check(&desk_request.desk, &storage).await;
        let main = html! {
            section { h2 { "Verification" } (verdict(verification)) }
            section {
                h2 { "Latest events" }
                @if lines.is_empty() {
                    p { "There are no events yet." }
                } @else {
                    div.message { (table) }
                    p.note { "Up to " (MAX_SHOWN_EVENTS) " of the newest events are shown." }
                    (operator_note("`tributary node audit export` prints all events."))
                }
            }
        };
        Ok(PageContent::new("Audit log", main))
    })
}

/// Verifies the log as `tributary node audit verify` does.
async fn check(desk: &Desk, storage: &Storage) -> anyhow::Result<VerifiedAuditLog> {
    storage.check_audit().await?;
    let key = desk.dir.identity()?.verifying_key();
    desk.audit_verifier.lock().await.update(storage, &key).await
}

fn verdict(verification: anyhow::Result<VerifiedAuditLog>) -> Markup {
    match verification {
        Ok(VerifiedAuditLog { head, gaps }) => html! {
            p {
                "The audit log is valid: " (head.length) " entries, each with this node's signature, and none is missing at the end. "
                "Its head is " code.hash { (head.length) ":" (head.hash) } ": record this value somewhere other than on this machine."
            }
            @if gaps > 0 {
                p.problem { "Number of gaps (runs of lost entries) that the log reports: " (gaps) "." }
            }
        },
        Err(problem) => {
            html! { p.problem { "The audit log is not valid: " (message(&format!("{problem:#}"))) } }
        }
    }
}

/// An entry of the audit log, in words.
struct LoggedEvent {
    time: String,
    description: String,
}

impl LoggedEvent {
    fn parse(line: &str) -> Option<Self> {
        let entry = serde_json::from_str::<Entry>(line).ok()?;
        // Newer software may write event kinds that this version does not know.
        let description =
            Event::from_body(&entry.body).map_or(entry.kind, |event| event.describe());
        Some(Self { time: entry.at, description })
    }
}

fn row(event: Option<&LoggedEvent>) -> [Text; 2] {
    match event {
        Some(event) => [Text::from(&event.time), Text::from(&event.description)],
        None => [Text::default(), Text::strong("an entry that cannot be read")],
    }
}

//! `/record`: the audit log, page by page and with a filter, and the result of verifying it.

use std::collections::BTreeMap;

use axum::Extension;
use axum::extract::Query;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use maud::{Markup, html};
use serde::Deserialize;
use tributary_job::Manifest;
use tributary_ledger::Entry;
use tributary_render::forms::{self, Field};
use tributary_render::{Column, checkboxes, message, table};

use super::requests::format_minute;
use super::{PageResult, RequestContext, run_blocking};
use crate::commands::desk::gate::failure_page;
use crate::commands::desk::{Desk, PageContent};
use crate::state::audit::{Event, VerifiedAuditLog};
use crate::state::storage::Storage;

/// Number of events on a page.
const PAGE_SIZE: usize = 100;

/// Number of entries that are read from the database at once.
const BATCH_SIZE: u32 = 2000;

/// The events that the page shows.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Filter {
    /// Words that must all occur in an event's time, description or request.
    words: String,
    /// `yes` to include the two events of every round, which would otherwise bury the decisions.
    rounds: String,
    /// Only events with a lower sequence number are shown.
    before: Option<i64>,
}

/// An entry of the audit log, in words.
struct LoggedEvent {
    sequence: i64,
    time: String,
    description: String,
    /// The hash and the name of the job or study that the event is about.
    request: Option<(String, String)>,
    is_round: bool,
}

/// Renders the page.
pub async fn page(
    Extension(desk_request): RequestContext,
    Query(filter): Query<Filter>,
) -> PageResult {
    run_blocking(async {
        let storage = desk_request.storage().await?;
        let mut events = find_events(&storage, &filter).await.map_err(failure_page)?;
        let has_older = events.len() > PAGE_SIZE;
        events.truncate(PAGE_SIZE);
        let rows: Vec<Vec<Markup>> = events.iter().map(LoggedEvent::to_row).collect();
        let columns = ["time (UTC)", "event", "request"].map(Column::Text);
        let verification = check(&desk_request.desk, &storage).await;
        let main = html! {
            section { h2 { "Verification" } (verdict(verification)) }
            section {
                h2 { "Events" }
                (filter.render_form())
                @if rows.is_empty() { p { "There are no such events." } } @else { (table("Entries of the audit log, newest first", &columns, &rows)) }
                @if let Some(last) = events.last().filter(|_| has_older) { (filter.render_button(Some(last.sequence), "Older events")) }
                @if filter.before.is_some() { (filter.render_button(None, "Newest events")) }
                p { a href="/record/audit.jsonl" { "Download the whole log" } ", with its signatures." }
            }
        };
        Ok(PageContent::new("Audit log", main))
    })
}

/// Sends the log as `tributary node audit export` prints it.
pub async fn download(Extension(desk_request): RequestContext) -> Result<Response, PageContent> {
    let lines = desk_request.storage().await?.audit_lines().await.map_err(failure_page)?;
    let headers = [
        (CONTENT_TYPE, "application/jsonl"),
        (CONTENT_DISPOSITION, "attachment; filename=\"audit.jsonl\""),
    ];
    Ok((headers, lines.join("\n") + "\n").into_response())
}

/// Returns the matching events, newest first: a page of them and, if there are more, at least one more.
async fn find_events(storage: &Storage, filter: &Filter) -> anyhow::Result<Vec<LoggedEvent>> {
    let names = load_request_names(storage).await?;
    let (mut events, mut end) = (Vec::new(), filter.before.unwrap_or(i64::MAX));
    while events.len() <= PAGE_SIZE {
        let batch = storage.audit_before(end, BATCH_SIZE).await?;
        let Some((oldest, _)) = batch.last() else { break };
        end = *oldest;
        let parsed =
            batch.iter().map(|(sequence, line)| LoggedEvent::parse(*sequence, line, &names));
        events.extend(parsed.filter(|event| filter.matches(event)));
    }
    Ok(events)
}

/// Returns the identifier of each job and the title of each study, by hash.
async fn load_request_names(storage: &Storage) -> anyhow::Result<BTreeMap<String, String>> {
    let studies = storage.consent().await?.studies.into_iter();
    let mut names: BTreeMap<_, _> = studies.map(|(hash, study)| (hash, study.title)).collect();
    for request in [storage.requests().await?, storage.jobs_without_request("").await?].concat() {
        let manifest = Manifest::from_canonical(&request.manifest).ok();
        names.extend(manifest.map(|manifest| (request.job, manifest.identifier().to_owned())));
    }
    Ok(names)
}

impl Filter {
    fn matches(&self, event: &LoggedEvent) -> bool {
        if event.is_round && self.rounds != "yes" {
            return false;
        }
        let request = event.request.as_ref().map_or("", |(_, name)| name);
        let text = format!("{} {} {request}", event.time, event.description).to_lowercase();
        self.words.to_lowercase().split_whitespace().all(|word| text.contains(word))
    }

    fn render_form(&self) -> Markup {
        let hint = "Such as a steward's name, a job, the word approved or a day like 2027-01-31.";
        let words = Field { name: "words", label: "Search for", hint, value: &self.words };
        let rounds = [("yes", "Include the events of every round", self.rounds == "yes")];
        let fields = html! { (words.text_input()) (checkboxes("rounds", "Rounds", "", &rounds)) };
        forms::search("/record", &fields, "Search")
    }

    /// Renders the button for another page of the same events.
    fn render_button(&self, before: Option<i64>, label: &str) -> Markup {
        html! {
            form action="/record" {
                input type="hidden" name="words" value=(self.words);
                input type="hidden" name="rounds" value=(self.rounds);
                @if let Some(before) = before { input type="hidden" name="before" value=(before); }
                button type="submit" { (label) }
            }
        }
    }
}

impl LoggedEvent {
    fn parse(sequence: i64, line: &str, names: &BTreeMap<String, String>) -> Self {
        let Ok(entry) = serde_json::from_str::<Entry>(line) else {
            let description = "an entry that cannot be read".to_owned();
            return Self {
                sequence,
                time: String::new(),
                description,
                request: None,
                is_round: false,
            };
        };
        let hashes = ["/job", "/job/hash", "/study", "/study/hash"].into_iter();
        let mut hashes = hashes.filter_map(|path| entry.body.pointer(path)?.as_str());
        let request = hashes.find_map(|hash| names.get_key_value(hash));
        // Newer software may write event kinds that this version does not know.
        let event = Event::from_body(&entry.body).ok();
        let mut description = event.as_ref().map_or(entry.kind, Event::describe);
        if let Some((hash, name)) = request {
            description = description.replace(&format!("job {hash:.12}"), &format!("job {name}"));
        }
        Self {
            sequence,
            time: entry.at,
            description,
            request: request.map(|(hash, name)| (hash.clone(), name.clone())),
            is_round: matches!(event, Some(Event::Release { .. } | Event::RoundCertified { .. })),
        }
    }

    fn to_row(&self) -> Vec<Markup> {
        let link = html! { @if let Some((hash, name)) = &self.request { a href={ "/requests/" (hash) } { (name) } } };
        vec![format_minute(&self.time), message(&self.description), link]
    }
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

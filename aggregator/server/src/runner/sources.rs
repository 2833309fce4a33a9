//! Source statements, in which agencies declare their dataset when they accept a job.
//!
//! Source statements are stored in the job's next database transaction, which commits before the next round. The
//! statement of every agency that contributes to a round is therefore stored without delaying a round. An invalid
//! statement is dropped with a warning. Without a valid statement, an agency's acceptance does not count, because
//! verification requires a statement from every participant.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use tributary_catalogue::find_card_form;
use tributary_control_plane::models::lineage::sources::{find_card, parse_statement};
use tributary_job::canonical_json;
use tributary_job::source::{SignedSource, SourceStatement};
use tributary_store::{Store, StoredSource};
use tributary_wire::Text;
use tributary_wire::session::{JobDecision, JobReply, RefusalCode, SignedJson};

use super::Runner;

/// Maximum statements per agency and job. An agency sends a new one when its approval or dataset card changes.
const MAX_STATEMENTS: u32 = 100;

/// The source statements of a job's agencies.
#[derive(Debug, Default)]
pub(super) struct Sources {
    /// Each agency's latest statement. Loaded from the store on first use, because the service may have restarted.
    latest: Option<BTreeMap<String, LatestStatement>>,
    /// Statements to store in the job's next database transaction.
    pub(super) pending: Vec<StoredSource>,
}

/// An agency's latest source statement.
#[derive(Debug)]
struct LatestStatement {
    /// The statement without the dataset card, which may be large.
    source: SignedSource,
    /// Hash of the referenced dataset card, if the card has not arrived.
    awaited_card: Option<String>,
    /// Number of source statements recorded for the agency in this job.
    statement_count: u32,
}

impl Runner {
    /// Records the source statement of an acceptance. If a required statement is missing, turns the acceptance into a
    /// refusal.
    pub(super) async fn record_source(&mut self, agency: &str, reply: &mut JobReply) {
        if reply.answer != JobDecision::Accepted {
            return;
        }
        let store = self.context.writer.store.clone();
        if self.sources.latest.is_none() {
            // If the read fails, a statement is at worst stored twice.
            self.sources.latest = Some(load_statements(&store, &self.id).await.unwrap_or_default());
        }
        if let Some(source) = &reply.source
            && let Err(error) = verify_and_queue(&store, self, agency, source).await
        {
            // Truncate the error, because it may quote text that the agency sent.
            let error = Text::clipped(format!("{error:#}"));
            tracing::warn!(%agency, job = %self.id, %error, "source statement rejected");
        }
        let has_statement =
            self.sources.latest.as_ref().is_some_and(|latest| latest.contains_key(agency));
        if !has_statement {
            let text = Text::clipped("the agency has not signed a source statement");
            reply.answer =
                JobDecision::Refused { code: RefusalCode::Unsupported, detail: None, text };
        }
    }
}

impl Sources {
    /// Queues a statement for storage again, now with the dataset card that it references. The card is stored with the
    /// statement because the catalogue keeps only an agency's newest version of the card.
    pub(super) fn add_card(&mut self, agency: &str, card: &str) {
        let Some(latest) = self.latest.as_mut().and_then(|latest| latest.get_mut(agency)) else {
            return;
        };
        let Some(card) = latest.awaited_card.as_ref().and_then(|hash| find_card_form(card, hash))
        else {
            return;
        };
        latest.awaited_card = None;
        let source = SignedSource { card: Some(card), ..latest.source.clone() };
        self.pending.extend(source_row(agency, &source).ok());
    }
}

async fn verify_and_queue(
    store: &Store,
    job: &mut Runner,
    agency: &str,
    source: &SignedJson,
) -> anyhow::Result<()> {
    let source = SignedSource {
        statement: std::str::from_utf8(&source.text)?.to_owned(),
        signature: hex::encode(source.signature),
        card: None,
        from_round: job.coordinator.state().completed,
    };
    let statement = source.verify_in(job.coordinator.job())?;
    ensure!(statement.agency == agency, "the statement is from {}", statement.agency);
    let latest = job.sources.latest.get_or_insert_default();
    let previous = latest.get(agency);
    // Nodes repeat their statement in every session.
    if previous.is_some_and(|previous| previous.source.statement == source.statement) {
        return Ok(());
    }
    let statement_count = previous.map_or(0, |previous| previous.statement_count) + 1;
    ensure!(
        statement_count <= MAX_STATEMENTS,
        "the agency has already made {MAX_STATEMENTS} source statements in this job"
    );
    // A card that cannot be read now is looked up again when it is needed.
    let card = find_card(store, &statement).await.unwrap_or_default();
    let awaited_card = statement.card.filter(|_| card.is_none());
    let row = source_row(agency, &SignedSource { card, ..source.clone() })?;
    latest.insert(agency.to_owned(), LatestStatement { source, awaited_card, statement_count });
    job.sources.pending.push(row);
    Ok(())
}

fn source_row(agency: &str, source: &SignedSource) -> anyhow::Result<StoredSource> {
    let text = canonical_json(source).context("serialising the source statement")?;
    Ok(StoredSource { agency: agency.to_owned(), text })
}

/// Loads the statements stored before the service restarted.
async fn load_statements(
    store: &Store,
    job: &str,
) -> anyhow::Result<BTreeMap<String, LatestStatement>> {
    let mut latest: BTreeMap<String, LatestStatement> = BTreeMap::new();
    for stored in store.sources(job).await? {
        let mut source = parse_statement(&stored)?;
        let card = source.card.take();
        let card_hash = serde_json::from_str::<SourceStatement>(&source.statement)?.card;
        let awaited_card = card_hash.filter(|_| card.is_none());
        // A statement is stored again when its card arrives.
        let statement_count = latest.get(&stored.agency).map_or(1, |previous| {
            previous.statement_count + u32::from(previous.source.statement != source.statement)
        });
        latest.insert(stored.agency, LatestStatement { source, awaited_card, statement_count });
    }
    Ok(latest)
}

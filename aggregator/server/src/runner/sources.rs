//! Source statements, in which agencies declare their dataset when they accept a job.
//!
//! Statements are stored in the transaction of the job's next step, before its next round. Every survivor's statement
//! is therefore stored without delaying a round. An invalid statement is dropped with a warning. The acceptance still
//! counts unless the job names a study: verifying such a job requires a statement from every participant.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use tributary_control_plane::models::lineage::sources::{card, read};
use tributary_job::catalogue::card_digest;
use tributary_job::source::{SignedSource, SourceStatement};
use tributary_job::{Version, canonical_json};
use tributary_store::{Store, StoredSource};
use tributary_wire::Text;
use tributary_wire::session::{JobAnswer, JobReply, RefusalCode, Signed};

use super::Runner;

/// Maximum statements per agency and job. An agency sends a new one when its approval or dataset card changes.
const MOST: u32 = 100;

/// The source statements of a job's agencies.
#[derive(Debug, Default)]
pub(super) struct Sources {
    /// Each agency's latest statement. Loaded from the store on first use, because the service may have restarted.
    said: Option<BTreeMap<String, Said>>,
    /// Statements to store with the job's next step.
    pub(super) new: Vec<StoredSource>,
}

/// An agency's latest source statement.
#[derive(Debug)]
struct Said {
    /// The statement without the dataset card, which may be large.
    source: SignedSource,
    /// Hash of the referenced dataset card, if the card has not arrived.
    awaits: Option<String>,
    /// Number of statements that the agency has made.
    times: u32,
}

impl Runner {
    /// Records the source statement of an acceptance. If a required statement is missing, turns the acceptance into a
    /// refusal.
    pub(super) async fn take_source(&mut self, agency: &str, reply: &mut JobReply) {
        if reply.answer != JobAnswer::Accepted {
            return;
        }
        let store = self.context.writer.store.clone();
        if self.sources.said.is_none() {
            // If the read fails, a statement is at worst stored twice.
            self.sources.said = Some(earlier(&store, &self.id).await.unwrap_or_default());
        }
        if let Some(source) = &reply.source
            && let Err(error) = keep(&store, self, agency, source).await
        {
            // The error may quote the agency's text.
            let error = Text::clipped(format!("{error:#}"));
            tracing::warn!(%agency, job = %self.id, %error, "source statement rejected");
        }
        let is_needed = self.coordinator.manifest().version().is_ok_and(Version::knows_studies);
        let has_said = self.sources.said.as_ref().is_some_and(|said| said.contains_key(agency));
        if is_needed && !has_said {
            let text = Text::clipped("it has not signed a source statement");
            reply.answer =
                JobAnswer::Refused { code: RefusalCode::Unsupported, detail: None, text };
        }
    }
}

impl Sources {
    /// Stores a statement again with the dataset card that it awaited, because a later card will replace this one in
    /// the catalogue.
    pub(super) fn add_card(&mut self, agency: &str, card: &str) {
        let hash = card_digest(card.as_bytes()).to_string();
        let said = self.said.as_mut().and_then(|said| said.get_mut(agency));
        let Some(said) = said.filter(|said| said.awaits.as_ref() == Some(&hash)) else { return };
        said.awaits = None;
        let source = SignedSource { card: Some(card.to_owned()), ..said.source.clone() };
        self.new.extend(stored(agency, &source).ok());
    }
}

async fn keep(
    store: &Store,
    job: &mut Runner,
    agency: &str,
    source: &Signed,
) -> anyhow::Result<()> {
    let source = SignedSource {
        statement: std::str::from_utf8(&source.text)?.to_owned(),
        signature: hex::encode(source.signature),
        card: None,
        from_round: job.coordinator.state().completed,
    };
    let statement = source.verify_in(job.coordinator.job())?;
    ensure!(statement.agency == agency, "it is from {}", statement.agency);
    let said = job.sources.said.get_or_insert_default();
    let last = said.get(agency);
    // Nodes repeat their statement in every session.
    if last.is_some_and(|last| last.source.statement == source.statement) {
        return Ok(());
    }
    let times = last.map_or(0, |last| last.times) + 1;
    ensure!(times <= MOST, "the agency has already made {MOST} source statements in this job");
    // A card that cannot be read now is looked up again when it is needed.
    let card = card(store, &statement).await.unwrap_or_default();
    let awaits = statement.card.filter(|_| card.is_none());
    let new = stored(agency, &SignedSource { card, ..source.clone() })?;
    said.insert(agency.to_owned(), Said { source, awaits, times });
    job.sources.new.push(new);
    Ok(())
}

fn stored(agency: &str, source: &SignedSource) -> anyhow::Result<StoredSource> {
    let text = canonical_json(source).context("serialising the source statement")?;
    Ok(StoredSource { agency: agency.to_owned(), text })
}

/// Loads the statements stored before the service restarted.
async fn earlier(store: &Store, job: &str) -> anyhow::Result<BTreeMap<String, Said>> {
    let mut said: BTreeMap<String, Said> = BTreeMap::new();
    for stored in store.sources(job).await? {
        let mut source = read(&stored)?;
        let card = source.card.take();
        let named = serde_json::from_str::<SourceStatement>(&source.statement)?.card;
        let awaits = named.filter(|_| card.is_none());
        let times = said.get(&stored.agency).map_or(0, |last| last.times) + 1;
        said.insert(stored.agency, Said { source, awaits, times });
    }
    Ok(said)
}

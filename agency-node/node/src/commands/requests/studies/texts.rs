//! What a study means for this agency's texts. A study fixes no tokenizer, context or rounds, so this is a record and the
//! lengths in characters.
//!
//! These are exact facts about the records, for the steward's terminal and desk only. They are not part of a study's brief,
//! and must never be stored, logged or sent, or decide a reply.

use tributary_catalogue::purpose::CONVERSATIONS;
use tributary_catalogue::{ColumnCard, DatasetCard, Purpose};
use tributary_data::DataError;
use tributary_data::language::preview::preview_cell;
use tributary_data::records::Records;
use tributary_data::source::{Row, Table as _};
use tributary_profile::conformance::format_share;
use tributary_profile::{cell_text, count_characters};
use tributary_render::Section;
use tributary_value::matching::fold;
use tributary_value::number::format_thousands;

use super::OfferedStudy;
use crate::commands::requests::texts::Options;
use crate::commands::support::context::CommandContext;

/// The title of the section with the record.
pub(crate) const TITLE: &str = "Texts that the study's jobs may learn";

/// Maximum number of rows that are read, so that a large dataset does not delay an approval.
const MAX_ROWS: u64 = 1000;

/// The columns of texts that a study may read, by name.
#[derive(PartialEq)]
pub(crate) struct TextColumns(Vec<(String, ColumnCard)>);

/// What the first rows hold in one column.
#[derive(Clone, Default)]
struct ColumnSample {
    first: Option<String>,
    characters: u64,
    beyond_length: u64,
}

impl TextColumns {
    /// Returns `None` unless the study is open, and could tune a pretrained model on texts that the card shows.
    pub(crate) fn new(context: &CommandContext, offered: &OfferedStudy) -> Option<Self> {
        let card = context.cards.get(&offered.study.dataset)?;
        let codebook = DatasetCard::from_canonical(card).ok()?.codebook();
        let brief = offered.brief(context);
        let may_tune =
            brief.may_train() && brief.allows_bases && codebook.purpose() == Purpose::Texts;
        if !may_tune || !["waits", "approved"].contains(&offered.state(context).state) {
            return None;
        }
        let identifiers: Vec<String> =
            codebook.person.iter().chain(&codebook.key).map(|name| fold(name)).collect();
        let readable = brief.readable.iter().filter_map(|name| codebook.column(name));
        let columns: Vec<_> = readable
            .filter(|(name, card)| {
                card.may_hold_texts() && !card.hidden && !identifiers.contains(&fold(name))
            })
            .map(|(name, card)| (name.to_owned(), card.clone()))
            .collect();
        (!columns.is_empty()).then_some(Self(columns))
    }

    /// Reads the first rows, and renders each column's lengths. With `shows_record`, it adds the column's first text.
    pub(crate) fn read(&self, records: &Records, shows_record: bool) -> Result<Section, String> {
        let (rows, samples) =
            self.sample(records).map_err(|error| format!("The texts cannot be read: {error}"))?;
        let mut section = Section::new(TITLE).paragraph(if shows_record {
            "Each column's first text is shown. By default, a job with that column as its target learns the part in ⟦ ⟧."
        } else {
            "The output is not a terminal, so no record is shown; `study show HASH --record` shows one."
        });
        for ((name, card), sample) in self.0.iter().zip(samples) {
            let comparison = match card.characters {
                Some(length) => format!(
                    "{} of them are beyond the card's length of {}, from which drafts derive how much to read",
                    format_share(sample.beyond_length, sample.characters),
                    format_thousands(length)
                ),
                None => "The card states no length, so drafts assume short texts".to_owned(),
            };
            let total = format_thousands(sample.characters);
            section = section
                .paragraph(format!("In the first {rows} rows, column {name:?} has {total} characters. {comparison}."))
                .paragraphs(sample.first.filter(|_| shows_record));
        }
        Ok(section)
    }

    fn sample(&self, records: &Records) -> Result<(u64, Vec<ColumnSample>), DataError> {
        let names: Vec<String> = self.0.iter().map(|(name, _)| name.clone()).collect();
        let records = records.last_versions()?;
        let mut table = records.open_mapped()?;
        table.select(&names)?;
        let mut samples = vec![ColumnSample::default(); names.len()];
        let (mut row, mut rows) = (Row::default(), 0);
        while rows < MAX_ROWS && table.next(&mut row)? {
            if row.defect().is_some() {
                continue;
            }
            rows += 1;
            for (at, ((name, card), sample)) in self.0.iter().zip(&mut samples).enumerate() {
                let text = cell_text(&row, at);
                let length = count_characters(text);
                sample.characters += u64::from(length);
                sample.beyond_length +=
                    u64::from(length.saturating_sub(card.characters.unwrap_or(length)));
                if sample.first.is_none() && length > 0 {
                    let is_conversation =
                        card.messages || CONVERSATIONS.contains(&fold(name).as_str());
                    sample.first = Some(preview_cell(text, is_conversation));
                }
            }
        }
        Ok((rows, samples))
    }
}

/// Renders the limits on the work of a study's jobs.
pub(crate) fn work_section(context: &CommandContext) -> Section {
    Section::new("Work at this node").paragraph(format!(
        "Each job chooses its context and rounds, so the study has no estimate of time. Your policy allows {} rounds per job, \
         and {} MiB of memory for all training jobs together. A running job's own request shows its tokens, time and memory, \
         and you can stop the job there.",
        context.policy.max_rounds, context.policy.max_memory_mib
    ))
}

/// Returns the hash and identifier of each of the study's jobs on texts that has not ended.
pub(crate) async fn list_jobs(
    context: &CommandContext,
    offered: &OfferedStudy,
) -> anyhow::Result<Vec<(String, String)>> {
    let requests = context.storage.requests().await?;
    let open = requests.iter().filter(|request| request.outcome.is_none());
    let jobs = open.filter_map(|request| context.parse_job(request).ok()).filter(|job| {
        job.spec().study.as_ref() == Some(&offered.hash) && job.spec().data.text.is_some()
    });
    Ok(jobs.map(|job| (job.hash().to_string(), job.manifest().identifier().to_owned())).collect())
}

/// Prints both sections for `study show` and `study approve --dataset`.
pub(super) async fn print(
    context: &CommandContext,
    offered: &OfferedStudy,
    options: Options,
) -> anyhow::Result<()> {
    let Some(columns) = TextColumns::new(context, offered) else { return Ok(()) };
    if !options.no_texts {
        let records = context.records(&offered.study.dataset);
        let section = records.and_then(|records| columns.read(&records, options.shows_record()));
        print!("\n{}", section.unwrap_or_else(|problem| Section::new(TITLE).warn([problem])));
    }
    let jobs = list_jobs(context, offered).await?;
    let commands =
        jobs.iter().map(|(hash, name)| format!("{name}: `tributary node study show {hash:.12}`"));
    print!("\n{}", work_section(context).list(commands));
    Ok(())
}

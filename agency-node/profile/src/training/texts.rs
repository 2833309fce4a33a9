//! Describes a table for a tuning job: which columns hold lists of messages, and which hold sentences.
//!
//! The job contains column names but no text, so the first rows suffice.

use tributary_catalogue::Codebook;
use tributary_data::language::conversation::parse_messages;
use tributary_data::source::{Row, Table};
use tributary_decisions::{Decision, LeftOut, ProposedColumn, Reason, Topic};
use tributary_job::spec::ChatRole;
use tributary_value::matching::{is_missing, parse_bool};

use super::TrainingProposal;
use super::choice::are_sentences;
use crate::lengths::cell_text;
use crate::{DistinctLimits, Profiler};

/// Number of rows from which the contents of the columns are judged.
const SAMPLED_ROWS: usize = 1000;

/// The contents of a table's first rows.
#[derive(Debug)]
pub struct TextSample {
    names: Vec<String>,
    columns: Vec<TextCounts>,
    rows: usize,
}

#[derive(Debug, Clone)]
struct TextCounts {
    profiler: Profiler,
    /// Number of non-empty cells.
    texts: usize,
    words: usize,
    /// Number of cells of any type that are not missing.
    values: usize,
    booleans: usize,
}

impl TextSample {
    /// Starts a sample of the rows of `table`. `names` are its selected columns, as the card spells them.
    #[must_use]
    pub fn new(names: &[String], table: &dyn Table) -> Self {
        let profiler = Profiler::new(DistinctLimits::CARD, names.len(), table);
        let columns =
            vec![TextCounts { profiler, texts: 0, words: 0, values: 0, booleans: 0 }; names.len()];
        Self { names: names.to_vec(), columns, rows: 0 }
    }

    /// Whether the sample needs no further rows.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.rows >= SAMPLED_ROWS
    }

    /// Adds a row.
    pub fn add(&mut self, row: &Row) {
        self.rows += 1;
        let mut scratch = Vec::new();
        for (at, counts) in self.columns.iter_mut().enumerate() {
            let text = cell_text(row, at).trim_ascii();
            counts.profiler.observe(row, at);
            let value = row.cell(at).text(&mut scratch);
            counts.values += usize::from(!value.is_empty() && !is_missing(value));
            counts.booleans += usize::from(parse_bool(value).is_some());
            counts.texts += usize::from(!text.is_empty());
            counts.words +=
                text.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).count();
        }
    }

    /// Describes the columns to which `card`, the card beside the table, gives no type.
    #[must_use]
    pub fn propose(self, card: &Codebook) -> TrainingProposal {
        let mut proposal = TrainingProposal::from_card(card, self.names.clone());
        for (name, counts) in self.names.into_iter().zip(self.columns) {
            let Some(column) = proposal.codebook.columns.get_mut(&name) else { continue };
            if column.has_type() {
                continue;
            }
            let profile = counts.profiler.finish();
            if profile.holds_text_lists() {
                proposal.hints.left_out.push(LeftOut::new(&name, Reason::Nested));
                continue;
            }
            let proposed = profile.propose(&name).card;
            (column.messages, column.vector) = (proposed.messages, proposed.vector);
            column.array = proposed.array;
            // An array is no text, so only an encoder of pictures can read it.
            if profile.vector_arrays > profile.cells && column.as_pictures(&name).is_none() {
                proposal.hints.left_out.push(LeftOut::new(&name, Reason::Nested));
            }
            if column.messages && card.columns.contains_key(&name) {
                let text = format!(
                    "Column {name:?} holds lists of messages, but its card does not say so. Add `messages = true` to \
                     it, so that real agencies get the same job."
                );
                proposal
                    .hints
                    .decisions
                    .push(Decision::new(Topic::Kind, &name, text).warn_if(true));
            }
            let has_sentences = !column.is_wide() && are_sentences(counts.texts, counts.words);
            let is_boolean = 10 * counts.booleans > 9 * counts.values;
            proposal
                .hints
                .proposed
                .insert(name, ProposedColumn { has_sentences, is_boolean, is_skewed: false });
        }
        proposal
    }
}

/// Whether a cell of the row is a list of messages that includes one from a user.
#[must_use]
pub fn has_user_message(row: &Row) -> bool {
    (0..row.len()).any(|at| {
        let messages = parse_messages(cell_text(row, at)).unwrap_or_default();
        messages.iter().any(|(role, _)| *role == ChatRole::User)
    })
}

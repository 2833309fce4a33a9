//! Proposes a mapping from a table's names and values to those of a codebook, and obtains the operator's confirmation.

use std::cmp::Reverse;
use std::path::Path;

use tributary_catalogue::Codebook;
use tributary_messages::say;
use tributary_profile::conformance::{
    self, Conformance, Renames, format_share, propose_codes, propose_renames, propose_values,
};

use super::MappingEdits;
use super::answers::{Corrections, SYNTAX};
use crate::commands::dataset::disclosure;
use crate::commands::support::terminal::Terminal;
use crate::datasets::records::column_positions;
use crate::state::storage::Source;

/// Number of values or columns that an open question lists.
const MAX_LISTED: usize = 12;

/// The operator is asked about a column's remaining unlisted values if at least one in this many rows has one.
const ROWS_PER_OPEN_VALUE: u64 = 100;

/// How a proposed mapping is confirmed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Confirmation {
    /// An option has accepted it in advance.
    Given,
    /// The operator is asked.
    Asked(Terminal),
    /// Nobody can be asked, so the mapping is only shown.
    Unavailable,
}

/// A table and the codebook that it should fit.
pub(crate) struct Comparison<'a> {
    pub(crate) path: &'a Path,
    /// The table's format and current mapping.
    pub(crate) source: &'a Source,
    pub(crate) codebook: &'a Codebook,
    /// The columns that the agency hides, which are never proposed as a source.
    pub(crate) hidden: &'a [String],
    /// Whether to ask for the person column if the table lacks it.
    pub(crate) asks_for_person: bool,
    /// Whether the outcome decides which card is published, and so is subject to [`disclosure`].
    pub(crate) decides_card: bool,
}

/// The outcome of a comparison.
#[derive(Debug, Default)]
pub(crate) struct Agreement {
    /// The confirmed additions to the mapping.
    pub(crate) edits: MappingEdits,
    /// The codebook's columns that the table lacks with these additions.
    pub(crate) absent: Vec<String>,
    /// Whether a mapping was shown that nobody could confirm.
    pub(crate) is_pending: bool,
    /// The absent columns that this mapping would supply.
    pub(crate) pending_columns: Vec<String>,
    /// The open questions that nobody could be asked. They quote cells.
    pub(crate) questions: Vec<String>,
}

/// A mapping, and what it leaves open.
struct Proposal {
    edits: MappingEdits,
    absent: Vec<String>,
    /// The questions that only the operator can answer. They quote cells.
    questions: Vec<String>,
}

impl Confirmation {
    pub(crate) fn new(is_accepted: bool, terminal: Option<Terminal>) -> Self {
        if is_accepted { Self::Given } else { terminal.map_or(Self::Unavailable, Self::Asked) }
    }
}

impl Comparison<'_> {
    /// Shows the proposed mapping, and returns it if it is confirmed. Asks nothing if the table fits. Stores nothing.
    pub(crate) fn agree(&self, confirmation: Confirmation) -> anyhow::Result<Agreement> {
        let records = self.source.records(self.path).map_err(anyhow::Error::msg)?;
        let unmapped = conformance::compare(&records, self.codebook)?;
        let mut renames = propose_renames(&records, self.codebook, &unmapped.absent, self.hidden)?;
        if !self.decides_card {
            return self.confirm(&unmapped, &renames, confirmation);
        }
        let terminal = match confirmation {
            Confirmation::Asked(terminal) => Some(terminal),
            Confirmation::Given | Confirmation::Unavailable => None,
        };
        disclosure::screen_renames(&mut renames, terminal);
        let mut agreement = self.confirm(&unmapped, &renames, confirmation)?;
        // Without a header, a column that no row has counts as empty, which publishing the card reports.
        agreement.absent.retain(|name| !unmapped.unseen.contains(name));
        agreement.pending_columns.retain(|name| agreement.absent.contains(name));
        Ok(agreement)
    }

    fn confirm(
        &self,
        unmapped: &Conformance,
        renames: &Renames,
        confirmation: Confirmation,
    ) -> anyhow::Result<Agreement> {
        let propose = |corrections: &Corrections| self.propose(unmapped, renames, corrections);
        let mut corrections = Corrections::default();
        let mut proposal = propose(&corrections)?;
        let declined = Agreement { absent: unmapped.absent.clone(), ..Agreement::default() };
        let terminal = match confirmation {
            _ if proposal.edits.is_empty() && proposal.questions.is_empty() => return Ok(declined),
            Confirmation::Asked(terminal) => terminal,
            _ if proposal.edits.is_empty() => {
                return Ok(Agreement { questions: proposal.questions, ..declined });
            }
            Confirmation::Given => {
                print!("the accepted mapping:\n{}", proposal.edits.to_toml());
                let questions = proposal.questions.clone();
                return Ok(Agreement { questions, ..proposal.accept() });
            }
            Confirmation::Unavailable => {
                say!(
                    "The table spells names or values differently from their description. --accept-mapping applies this \
                     mapping:\n{}",
                    proposal.edits.to_toml().trim_end()
                );
                return Ok(Agreement {
                    is_pending: true,
                    pending_columns: proposal.edits.sources.into_keys().collect(),
                    questions: proposal.questions,
                    ..declined
                });
            }
        };
        loop {
            proposal.show();
            // Enter is no consent to a column that matches by its values alone.
            let is_guessed = |name: &String| {
                renames.from_records.contains(name)
                    && renames.sources.get(name) == proposal.edits.sources.get(name)
            };
            let is_certain =
                proposal.questions.is_empty() && !proposal.edits.sources.keys().any(is_guessed);
            let default = if is_certain { "yes" } else { "" };
            let question = "Use this mapping (yes, no, or corrections)";
            let answer = terminal.ask(question, default, |answer| {
                Ok(match Terminal::parse_yes_or_no(answer) {
                    Some(is_confirmed) => Answer::Confirmed(is_confirmed),
                    None => {
                        anyhow::ensure!(
                            !answer.is_empty(),
                            "type yes or no, or answer any open questions"
                        );
                        let corrections = corrections.with_line(answer, self.codebook)?;
                        Answer::Corrected(propose(&corrections)?, corrections)
                    }
                })
            })?;
            match answer {
                Answer::Confirmed(true) => return Ok(proposal.accept()),
                Answer::Confirmed(false) => return Ok(declined),
                Answer::Corrected(corrected, all) => (proposal, corrections) = (corrected, all),
            }
        }
    }

    fn propose(
        &self,
        unmapped: &Conformance,
        renames: &Renames,
        corrections: &Corrections,
    ) -> anyhow::Result<Proposal> {
        let mut edits =
            MappingEdits { sources: renames.sources.clone(), ..MappingEdits::default() };
        corrections.apply(&mut edits);
        edits.values.clear();
        let renamed = if edits.is_empty() {
            unmapped.clone()
        } else {
            let records = edits.applied_to(self.source)?.records(self.path);
            let records = records.map_err(anyhow::Error::msg)?;
            if let Some(header) = records.open()?.names() {
                column_positions(&header, &Vec::from_iter(edits.sources.values().cloned()))?;
            }
            conformance::compare(&records, self.codebook)?
        };
        let is_person = |name: &String| self.codebook.person.as_ref() == Some(name);
        let mut with_values = Vec::new();
        for column in renamed.columns.iter().filter(|column| !is_person(&column.name)) {
            let Some(card) = self.codebook.columns.get(&column.name) else { continue };
            let values = match (&card.category, &card.codes) {
                (Some(category), _) => propose_values(column, category),
                (None, Some(codes)) => propose_codes(column, codes),
                (None, None) => continue,
            };
            edits.values.insert(column.name.clone(), values);
            with_values.push((column, card));
        }
        corrections.apply(&mut edits);
        edits.values.retain(|name, _| !renamed.absent.contains(name));

        let mut questions = Vec::new();
        let is_free = |name: &&String| !edits.sources.values().any(|source| source == *name);
        let free = renames.candidates.iter().filter(is_free).map(|name| format!("{name:?}"));
        let free = list(free.collect(), MAX_LISTED);
        let absent = renamed.absent.iter().filter(|name| self.asks_for_person || !is_person(name));
        for name in absent.filter(|_| !free.is_empty()) {
            questions.push(format!("{name}: is it one of your columns {free}?"));
        }
        for (column, card) in with_values {
            let mapped = edits.values.get(&column.name);
            let mut open = Vec::from_iter(column.spellings.clone());
            open.retain(|(text, _)| !mapped.is_some_and(|mapped| mapped.contains_key(text)));
            let cells: u64 = open.iter().map(|(_, cells)| cells).sum();
            if cells > 0 && cells * ROWS_PER_OPEN_VALUE >= column.rows {
                questions.push(format!(
                    "{}: which of its values ({}) do these stand for: {}?",
                    column.name,
                    card.describe_range(),
                    list_spellings(open, column.rows, MAX_LISTED)
                ));
            }
        }
        Ok(Proposal { edits, absent: renamed.absent, questions })
    }
}

/// An answer to the question whether a proposal is to be used.
enum Answer {
    Confirmed(bool),
    Corrected(Proposal, Corrections),
}

impl Proposal {
    fn accept(self) -> Agreement {
        Agreement { edits: self.edits, absent: self.absent, ..Agreement::default() }
    }

    fn show(&self) {
        say!(
            "\nYour table differs from its description. A mapping translates it, and stays at your agency."
        );
        self.edits.to_toml().lines().for_each(|line| say!("  {line}"));
        if !self.questions.is_empty() {
            say!("Open questions (with `yes`, these columns and values stay unmatched):");
            self.questions.iter().for_each(|question| say!("  {question}"));
        }
        say!("{SYNTAX}");
    }
}

/// Lists texts with their shares of the rows, the most frequent first.
pub(super) fn list_spellings(mut spellings: Vec<(String, u64)>, rows: u64, limit: usize) -> String {
    spellings.sort_by_key(|(_, cells)| Reverse(*cells));
    let describe =
        |(text, cells): &(String, u64)| format!("{text:?} ({})", format_share(*cells, rows));
    list(spellings.iter().map(describe).collect(), limit)
}

fn list(mut items: Vec<String>, limit: usize) -> String {
    let omitted = items.len().saturating_sub(limit);
    items.truncate(limit);
    let more = if omitted > 0 { format!(" and {omitted} more") } else { String::new() };
    items.join(", ") + &more
}

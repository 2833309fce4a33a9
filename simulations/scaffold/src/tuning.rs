//! `tributary new --base`: drafts a job that tunes a pretrained language model on a table of texts.
//!
//! The job contains column names but no text from those columns, and their length only if they are long.

use tributary_drafting::{RecordLength, Task, Texts};
use tributary_federation::error::SimulationError;
use tributary_federation::tables::text_table::TextTable;
use tributary_profile::TextLengths;
use tributary_profile::training::has_user_message;

use crate::DraftContents;
use crate::source::Source;

/// Drafts the job.
///
/// # Errors
/// If the table cannot be read, has no column of texts, or has only conversations without a user's message.
pub(super) fn draft(source: &Source<'_>) -> Result<DraftContents, SimulationError> {
    let sample = source.sample_texts()?;
    let columns = source.count_sites()?;
    let mut proposal = sample.propose(&source.card);
    proposal.hints.is_card_from_records =
        source.file.card().is_some_and(|card| card.is_from_records);
    let mut job = source.draft(&mut proposal, &columns, &mut |_| None)?;
    if let Task::Tuning(draft) = &mut job.task {
        propose_lengths(source, &mut draft.length)?;
        match &draft.texts {
            Texts::Conversations(column) => require_user(source, &[column])?,
            Texts::Continuations { prompt, completion } => {
                require_user(source, &[prompt, completion])?
            }
            Texts::Plain(_) | Texts::Inherited(_) | Texts::Answers { .. } => {}
        }
    }
    DraftContents::new(source, &job)
}

/// Proposes the lengths that the card lacks. It reads all rows, because a table may be sorted by agency or by length.
fn propose_lengths(source: &Source<'_>, length: &mut RecordLength) -> Result<(), SimulationError> {
    let names: Vec<&str> = length.unknown_columns().iter().map(String::as_str).collect();
    if names.is_empty() {
        return Ok(());
    }
    let mut columns = vec![TextLengths::default(); names.len()];
    let mut table = TextTable::open_columns(source.file, &names)?;
    while let Some(row) = table.next()? {
        columns.iter_mut().enumerate().for_each(|(at, lengths)| lengths.observe(row, at));
    }
    length.set_proposed(columns.iter().map(TextLengths::propose));
    Ok(())
}

/// Checks that some row has a user's message in one of these columns.
fn require_user(source: &Source<'_>, columns: &[&str]) -> Result<(), SimulationError> {
    let mut table = TextTable::open_columns(source.file, columns)?;
    while let Some(row) = table.next()? {
        if has_user_message(row) {
            return Ok(());
        }
    }
    Err(source.error(&format!(
        "no conversation in {columns:?} has a readable message with the role \"user\", so the model would learn answers \
         without their questions. Put the user's messages into the conversations, or into a column of message lists that \
         you name with --prompt \"{{COLUMN}}\""
    )))
}

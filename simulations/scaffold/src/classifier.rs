//! `tributary new --base ENCODER`: drafts a job that trains a classifier on a frozen encoder.
//!
//! The label is proposed as that of any prediction job. With `--text` the other columns are too, and otherwise they are proposed
//! as those of a tuning job.

use tributary_drafting::columns::Columns as CardColumns;
use tributary_drafting::{Ask, JobOptions, Kind, TableHints, text_column};
use tributary_federation::error::SimulationError;
use tributary_federation::tables::text_table::TextTable;

use crate::source::{CARD_OWNER, Source};
use crate::{DraftContents, prediction};

/// Drafts the job.
///
/// # Errors
/// If the table cannot be read, has no usable label, or has nothing that the encoder reads.
pub(super) fn draft(source: &Source<'_>, ask: Ask<'_>) -> Result<DraftContents, SimulationError> {
    let mut proposal = source.sample_texts()?.propose(&source.card);
    let cards = CardColumns::merge([(CARD_OWNER, &proposal.codebook)]);
    let label = text_column(&cards, &source.resolved).map_err(|problem| source.error(&problem))?;
    let options = JobOptions {
        target: Some(label.clone()),
        kind: (!source.resolved.has_tasks()).then_some(Kind::Classes),
        ..source.resolved.clone()
    };
    if !options.text.is_empty() {
        return prediction::draft(source, &options, ask);
    }

    let mut names = vec![label.clone()];
    for name in source
        .resolved
        .more_targets
        .iter()
        .chain(&source.resolved.person)
        .chain(&source.resolved.site)
    {
        if !names.contains(name) {
            names.push(name.clone());
        }
    }
    let selected: Vec<&str> = names.iter().map(String::as_str).collect();
    let open = || TextTable::open_columns(source.file, &selected);
    let mut columns = source.count_with_codes(open, &names)?;
    let mut of_label = prediction::propose(source, &options, &mut columns, ask)?;

    let TableHints { kind, is_card_from_records, decisions, .. } = of_label.hints;
    (proposal.hints.kind, proposal.hints.is_card_from_records) = (kind, is_card_from_records);
    proposal.hints.decisions.extend(decisions);
    for name in options.targets() {
        proposal.hints.left_out.retain(|left_out| left_out.column != *name);
        proposal.hints.proposed.remove(name);
        proposal.hints.proposed.extend(of_label.hints.proposed.remove_entry(name));
        proposal.codebook.columns.extend(of_label.codebook.columns.remove_entry(name));
    }
    (proposal.conditions, proposal.rules) = (of_label.conditions, of_label.rules);
    proposal.common_classes = of_label.common_classes;
    prediction::complete(source, proposal, &columns, ask)
}

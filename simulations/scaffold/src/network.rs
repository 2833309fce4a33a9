//! `tributary new --network`: drafts the job of a researcher's own network, and proposes the shapes and bounds that the
//! table's card does not state.

use tributary_drafting::{ProposedColumn, TableHints, network_columns};
use tributary_federation::error::SimulationError;
use tributary_job::catalogue::ColumnCard;
use tributary_profile::training::TrainingProposal;
use tributary_profile::{Proposals, propose_codebook};

use crate::DraftContents;
use crate::source::Source;

/// Drafts the job for the network whose section `[model]` has the text `model`.
///
/// # Errors
/// If the table cannot be read, or a column of the network is absent or holds no numbers.
pub(super) fn draft(source: &Source<'_>, model: &str) -> Result<DraftContents, SimulationError> {
    let mut names = network_columns(model).map_err(SimulationError::Settings)?;
    let mut card = source.card.clone();
    // Vectors have no bounds.
    card.columns.retain(|_, column| column.vector.is_none());
    names.retain(|name| card.column(name).is_none_or(|(_, column)| !column.has_type()));
    let proposals =
        source.file.open().and_then(|mut table| propose_codebook(&mut *table, &card, &names));
    let Proposals { mut codebook, arrays, .. } =
        proposals.map_err(|error| source.error(&error.to_string()))?;
    for (name, array) in arrays {
        codebook.columns.insert(name, ColumnCard { array: Some(array), ..ColumnCard::default() });
    }
    for name in &source.names {
        codebook.columns.entry(name.clone()).or_default();
    }
    let hints = TableHints {
        proposed: names.into_iter().map(|name| (name, ProposedColumn::default())).collect(),
        is_card_from_records: source.file.card().is_some_and(|card| card.is_from_records),
        ..TableHints::default()
    };
    let mut proposal = TrainingProposal { codebook, hints, ..TrainingProposal::default() };
    let job = source.draft(&mut proposal, &source.count_sites()?, &mut |_| None)?;
    DraftContents::new(source, &job)
}

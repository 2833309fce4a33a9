//! `tributary new --network`: drafts the job of a researcher's own network, and proposes the shapes and bounds that the
//! table's card does not state.

use std::collections::{BTreeMap, BTreeSet};

use tributary_catalogue::{CategoryCard, Codebook, ColumnCard, PICTURE};
use tributary_data::source::{LABEL, Row};
use tributary_drafting::{
    Decision, ProposedColumn, TableHints, Task, network_columns, several_network_targets,
};
use tributary_federation::error::SimulationError;
use tributary_federation::tables::text_table::TextTable;
use tributary_job::spec::ImageShape;
use tributary_profile::conformance::ColumnCounter;
use tributary_profile::training::{TrainingProposal, folder_classes};
use tributary_profile::{Proposals, Ranges, propose_codebook};
use tributary_value::matching::is_missing;

use crate::DraftContents;
use crate::source::Source;
use crate::targets::{describe_suppliers, read_text};

/// Drafts the job for the network whose section `[model]` has the text `model`.
///
/// # Errors
/// If the table cannot be read, or a column of the network is absent or holds no numbers.
pub(super) fn draft(source: &Source<'_>, model: &str) -> Result<DraftContents, SimulationError> {
    let names = network_columns(model).map_err(SimulationError::Settings)?;
    let mut proposal = propose(source, names.clone())?;
    let notes = describe_ranges(source, names, &proposal.codebook)?;
    proposal.hints.decisions.extend(notes);
    let targets = several_network_targets(model);
    let has_labels = find_labels_by_site(source, &targets)?;
    if !has_labels.is_empty() {
        proposal.hints.decisions.extend(describe_suppliers(targets.iter(), &has_labels));
    }
    let mut job = source.draft(&mut proposal, &source.count_sites()?, &mut |_| None)?;
    if let Task::Network(draft) = &mut job.task {
        let is_absent = |at: usize| has_labels.values().any(|flags| flags.get(at) == Some(&false));
        let absent = targets.into_iter().enumerate().filter(|(at, _)| is_absent(*at));
        draft.optional_targets.extend(absent.map(|(_, target)| target));
    }
    DraftContents::new(source, &job)
}

/// Returns, by site, whether it has a label for each target. The result is empty without a site column or targets.
fn find_labels_by_site(
    source: &Source<'_>,
    targets: &[String],
) -> Result<BTreeMap<String, Vec<bool>>, SimulationError> {
    let mut has_labels = BTreeMap::<String, Vec<bool>>::new();
    let Some(site) = source.resolved.site.as_ref().filter(|_| !targets.is_empty()) else {
        return Ok(has_labels);
    };
    let names = Vec::from_iter(targets.iter().chain([site]).map(String::as_str));
    let mut table = TextTable::open_columns(source.file, &names)?;
    while let Some(row) = table.next()? {
        let site = read_text(row, targets.len());
        let flags = has_labels.entry(site).or_insert_with(|| vec![false; targets.len()]);
        for (at, flag) in flags.iter_mut().enumerate() {
            *flag = *flag || has_label(row, at);
        }
    }
    has_labels.remove("");
    Ok(has_labels)
}

fn has_label(row: &Row, at: usize) -> bool {
    if row.is_array(at) {
        let mut elements = Vec::new();
        return row.read_array(at, &mut elements).is_ok() && elements.iter().any(|v| !v.is_nan());
    }
    let text = read_text(row, at);
    !text.is_empty() && !is_missing(text.as_bytes())
}

/// Returns the size in which a network reads a folder's pictures.
pub(super) fn picture_size(model: &str) -> Option<ImageShape> {
    let file: toml::Table = model.parse().ok()?;
    let mut inputs = file.get("model")?.get("inputs")?.as_array()?.iter();
    let input =
        inputs.find(|input| input.get("column").and_then(toml::Value::as_str) == Some(PICTURE))?;
    let shape: Vec<u32> = input.get("shape")?.clone().try_into().ok()?;
    ImageShape::of_array(shape.get(1..)?)
}

/// Returns a note with the ranges of the numbers and elements in these columns. Those of a folder's pictures are known.
fn describe_ranges(
    source: &Source<'_>,
    mut names: Vec<String>,
    codebook: &Codebook,
) -> Result<Option<Decision>, SimulationError> {
    names.retain(|name| name != PICTURE || source.file.picture().is_none());
    let (names, cards): (Vec<&str>, Vec<&ColumnCard>) =
        names.iter().filter_map(|name| codebook.column(name)).unzip();
    let mut counters: Vec<_> =
        names.iter().zip(&cards).map(|(name, card)| ColumnCounter::new(name, card)).collect();
    let mut table = TextTable::open_columns(source.file, &names)?;
    let (zone, mut ranges) = (table.table().zone(), Ranges::default());
    while let Some(row) = table.next()? {
        counters.iter_mut().enumerate().for_each(|(at, counter)| counter.observe(row, at, &zone));
    }
    for (counts, card) in counters.into_iter().map(ColumnCounter::finish).zip(cards) {
        ranges.add(&counts.name, card, counts.range);
    }
    Ok(ranges.to_decision())
}

/// Completes the table's card for the columns `names`.
///
/// # Errors
/// If the table cannot be read.
pub(super) fn propose(
    source: &Source<'_>,
    mut names: Vec<String>,
) -> Result<TrainingProposal, SimulationError> {
    let mut card = source.card.clone();
    // Vectors have no bounds.
    card.columns.retain(|_, column| column.vector.is_none());
    names.retain(|name| card.column(name).is_none_or(|(_, column)| !column.has_type()));
    if source.file.picture().is_some() && names.iter().any(|name| name == LABEL) {
        card.columns.entry(LABEL.to_owned()).or_default().category = read_classes(source)?;
    }
    let proposals = source
        .file
        .open()
        .and_then(|table| propose_codebook(&mut source.file.apply_mapping(table), &card, &names));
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
    Ok(TrainingProposal { codebook, hints, ..TrainingProposal::default() })
}

/// Reads the classes of a folder of pictures.
fn read_classes(source: &Source<'_>) -> Result<Option<CategoryCard>, SimulationError> {
    let (mut table, mut names) = (TextTable::open_columns(source.file, &[LABEL])?, BTreeSet::new());
    while let Some(row) = table.next()? {
        names.insert(String::from_utf8_lossy(row.cell(0).text(&mut Vec::new())).into_owned());
    }
    Ok(folder_classes(names))
}

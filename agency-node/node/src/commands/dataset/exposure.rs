//! Finds hidden columns whose values jobs can still read through a dataset's mapping.

use std::collections::BTreeSet;

use tributary_catalogue::{ColumnCard, DatasetCard};
use tributary_data::source::column_key;

use crate::datasets::records::Records;

/// Returns warnings about hidden columns whose values jobs can still read under another name: the mapping derives a
/// hidden column from a readable one, or a shown column from a hidden one.
pub(super) fn exposure_warnings(
    card: &DatasetCard,
    records: &Records,
) -> anyhow::Result<Vec<String>> {
    if !card.columns.values().any(|column| column.hidden) {
        return Ok(Vec::new());
    }
    // A format without a header has no known columns.
    let header_columns = records.columns()?;
    let hidden = card.columns.iter().filter(|(_, column)| column.hidden);
    let hidden: BTreeSet<String> = hidden.map(|(name, _)| column_key(name)).collect();
    let exposed_sources = |(name, column): (&String, &ColumnCard)| {
        let mut inputs = records.source_columns(name);
        inputs.retain(|input| !hidden.contains(&column_key(input)));
        (column.hidden && !inputs.is_empty()).then(|| (name.clone(), inputs))
    };
    let mut exposed_sources: Vec<(String, Vec<String>)> =
        card.columns.iter().filter_map(exposed_sources).collect();
    let inputs: BTreeSet<String> =
        exposed_sources.iter().flat_map(|(_, inputs)| inputs).cloned().collect();
    let inputs: Vec<String> = inputs.into_iter().collect();
    let present: BTreeSet<String> = match header_columns {
        Some(header_columns) => header_columns.iter().map(|name| column_key(name)).collect(),
        None if inputs.is_empty() => BTreeSet::new(),
        None => {
            let contents = inputs.iter().zip(records.column_contents(&inputs)?);
            contents
                .filter(|(_, content)| content.has_values)
                .map(|(name, _)| column_key(name))
                .collect()
        }
    };
    exposed_sources
        .iter_mut()
        .for_each(|(_, sources)| sources.retain(|source| present.contains(&column_key(source))));
    exposed_sources.retain(|(_, inputs)| !inputs.is_empty());
    let warning = |(name, inputs): (String, Vec<String>)| {
        format!(
            "columns.{name}: your mapping derives it from {}, which is not hidden: hide the source column too, or write \
             `unmapped = \"hide\"` in the mapping",
            inputs.join(", ")
        )
    };
    let shown = card.columns.iter().filter(|(_, column)| !column.hidden);
    let derived_from_hidden = shown.filter_map(|(name, _)| {
        let mut inputs = records.source_columns(name);
        inputs.retain(|input| {
            column_key(input) != column_key(name) && hidden.contains(&column_key(input))
        });
        (!inputs.is_empty()).then(|| {
            format!(
                "columns.{name}: your mapping derives it from {}, which the card hides, but jobs may read the derived \
                 column {name}",
                inputs.join(", ")
            )
        })
    });
    Ok(exposed_sources.into_iter().map(warning).chain(derived_from_hidden).collect())
}

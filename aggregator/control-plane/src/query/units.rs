//! Warns when agencies' cards give different units of measurement for a column, because values are summed without
//! conversion.

use std::collections::BTreeMap;

use tributary_job::JobSpec;

use super::columns::unit_of;
use crate::catalogue::Entry;
use crate::text::join_truncated;

/// Maximum number of agencies named per unit.
const MAX_NAMED_AGENCIES: usize = 5;

/// Returns a warning for each queried column whose unit differs between the queried agencies. Cards without a unit are
/// ignored.
pub fn mixed_units(spec: &JobSpec, catalogue: &[Entry]) -> Vec<String> {
    let is_queried = |entry: &&Entry| {
        let agency = entry.report.agency.as_str();
        entry.report.dataset.as_str() == spec.dataset
            && spec.agencies.iter().any(|queried| queried == agency)
    };
    let queried: Vec<&Entry> = catalogue.iter().filter(is_queried).collect();
    let columns = spec.query.iter().flat_map(|query| query.sources());
    columns.filter_map(|column| column_warning(column, &queried)).collect()
}

fn column_warning(column: &str, queried: &[&Entry]) -> Option<String> {
    let mut units: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for entry in queried {
        let unit = entry.card.as_ref().and_then(|card| unit_of(card, column));
        if let Some(unit) = unit {
            units.entry(unit).or_default().push(entry.report.agency.as_str());
        }
    }
    if units.len() < 2 {
        return None;
    }
    // List the rarest units first.
    let mut units: Vec<(&str, Vec<&str>)> = units.into_iter().collect();
    units.sort_by_key(|(_, agencies)| agencies.len());
    let descriptions: Vec<String> = units
        .iter()
        .map(|(unit, agencies)| format!("{unit} at {}", format_agencies(agencies)))
        .collect();
    Some(format!(
        "{column} has inconsistent units: according to the agencies' cards it is {}. The answer uses the numbers \
         unconverted. An agency can convert to the others' unit with a column mapping; each agency's dataset card \
         says whom to contact",
        descriptions.join("; ")
    ))
}

fn format_agencies(agencies: &[&str]) -> String {
    join_truncated(agencies, MAX_NAMED_AGENCIES).unwrap_or_default()
}

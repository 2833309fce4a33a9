//! The two statements that an agency must make before a table gets a privacy budget: whether a person can have several
//! rows, and whether the table's people are in another dataset. `setup` and `dataset add` share these rules.
//!
//! Neither statement has a default, because the node cannot check it, and a wrong guess makes every epsilon false.

use anyhow::bail;
use tributary_catalogue::Codebook;
use tributary_data::source::column_key;
use tributary_job::period::DateSource;

use crate::datasets::records::Records;
use crate::state::storage::DatasetRow;

/// The most columns that a refusal names.
const MAX_NAMED_COLUMNS: usize = 8;

/// Fails unless `described` accounts for every column of the table. Any other column may identify a person, so the
/// budget protects single rows only if the agency says so.
pub(crate) fn require_person(records: &Records, described: &Codebook) -> anyhow::Result<()> {
    let cause = match records.columns()? {
        Some(names) => {
            let others = undescribed_columns(names, records, described);
            if others.is_empty() {
                return Ok(());
            }
            let named = others[..others.len().min(MAX_NAMED_COLUMNS)].join(", ");
            let more = if others.len() > MAX_NAMED_COLUMNS { " and more" } else { "" };
            format!("The table has columns that no card describes: {named}{more}")
        }
        None => "The table has no header, so it may have columns that no card describes".to_owned(),
    };
    bail!(
        "say whether a person can have several rows; the dataset was not registered. {cause}. Give --person COLUMN if \
         a column identifies a person, so that the budget protects all of a person's rows together. Give --no-person \
         if nobody has several rows"
    )
}

/// Returns those of `names` from which no visible column of `described` is read.
fn undescribed_columns(names: Vec<String>, records: &Records, described: &Codebook) -> Vec<String> {
    let visible = described.columns.iter().filter(|(_, column)| !column.hidden);
    let date = match &described.first_entry {
        Some(DateSource::Column(column)) => Some(column),
        _ => None,
    };
    let known: Vec<String> = (visible.map(|(name, _)| name).chain(&described.key).chain(date))
        .flat_map(|name| records.source_columns(name).into_iter().chain([name.clone()]))
        .map(|name| column_key(&name))
        .collect();
    names.into_iter().filter(|name| !known.contains(&column_key(name))).collect()
}

/// Fails if the node has other datasets. It is called for a new dataset without `--shares-budget-with` and `--new-records`.
pub(crate) fn require_sharing(name: &str, registered: &[DatasetRow]) -> anyhow::Result<()> {
    let others = Vec::from_iter(registered.iter().map(|row| row.name.as_str()));
    let Some(first) = others.first() else { return Ok(()) };
    bail!(
        "say whether {name} is about people or records of {}; it was not registered. If it may be, give \
         --shares-budget-with {first} (or another dataset), so that nobody gets a second privacy budget. If all of its \
         people and records are new, give --new-records",
        others.join(" or ")
    )
}

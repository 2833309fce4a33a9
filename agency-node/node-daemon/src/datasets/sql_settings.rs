//! Chooses the settings under which a database evaluates a dataset's statement, and refuses a change that would give rows other
//! periods or identifiers.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;

use anyhow::ensure;
use tributary_data::DataError;
use tributary_data::mapping::{Mapping, SqlSettings};
use tributary_data::periods::PeriodFilter;
use tributary_data::source::Row;

use super::records::{Kind, Records, postgres};
use crate::state::storage::{DatasetRow, Source};

/// Returns the section that stores a database source's settings with its mapping, if there are any. Those that the mapping does not
/// state are the settings of `earlier`, a registration whose rows must stay as they are, or else the database's own.
pub fn choose(
    path: &Path,
    source: &Source,
    earlier: Option<&Source>,
) -> anyhow::Result<Option<String>> {
    if Kind::parse(&source.kind) != Ok(Kind::Postgres) {
        return Ok(None);
    }
    let parse = |source: &Source| Mapping::parse(source.mapping.as_deref().unwrap_or_default());
    let others = match earlier {
        Some(earlier) => parse(earlier)?.sql_settings(),
        None => postgres::default_settings(path)?,
    };
    let settings = parse(source)?.stated_sql_settings().or(&others);
    let section = format!("[found.database]\n{}", toml::to_string(&settings)?);
    Ok((settings != SqlSettings::default()).then_some(section))
}

/// Runs the statement under the old and the new settings, if they differ, and refuses the new ones unless every period keeps its number
/// of rows and the identifiers stay. The rows of two runs cannot be paired, but a shift in time changes the count of its first period.
pub fn check_change(
    before: &DatasetRow,
    new: &Records,
    filter: Option<&PeriodFilter>,
) -> anyhow::Result<()> {
    let Source { person, key, kind, .. } = &before.source;
    let dated_person = filter.and_then(|filter| filter.rule.person.as_ref());
    let identifiers = Vec::from_iter(person.iter().chain(key).chain(dated_person));
    if Kind::parse(kind) != Ok(Kind::Postgres) || (filter.is_none() && identifiers.is_empty()) {
        return Ok(());
    }
    let old = before.records().map_err(anyhow::Error::msg)?;
    if old.mapping().sql_settings().values() == new.mapping().sql_settings().values() {
        return Ok(());
    }
    let (old, new) = (old.snapshot()?, new.snapshot()?);
    let [zone, order] = old.mapping().sql_settings().values().map(str::to_owned);
    let remedy = format!(
        "Keep timezone = \"{zone}\" and date_order = \"{order}\" under [database], and use AT TIME ZONE in the statement where you need \
         local time. If the table was being changed, try again"
    );
    if let Some(filter) = filter {
        let count = |records: &Records| {
            records.count_periods(filter).map(|counts| (counts.used, counts.unopened))
        };
        ensure!(
            count(&old)? == count(&new)?,
            "the new settings would move rows out of their period, and give them a second budget. {remedy}"
        );
    }
    for column in identifiers {
        ensure!(
            hash_cells(&old, column)? == hash_cells(&new, column)?,
            "the new settings would change the identifiers in {column}. {remedy}"
        );
    }
    Ok(())
}

/// Hashes the cells from which a column is taken, whatever the order of the rows.
fn hash_cells(records: &Records, column: &str) -> Result<u64, DataError> {
    let (mut table, mut row, mut sum) = (records.open()?, Row::default(), 0_u64);
    table.select(&records.source_columns(column))?;
    while table.next(&mut row)? {
        let mut hasher = DefaultHasher::new();
        (0..row.len()).for_each(|at| row.untrimmed_text(at).hash(&mut hasher));
        sum = sum.wrapping_add(hasher.finish());
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registration_without_stored_settings_stays_in_utc_until_it_states_a_zone() {
        let source = |mapping: &str| Source {
            kind: "postgres".into(),
            mapping: Some(mapping.to_owned()),
            ..Source::default()
        };
        let chosen = |new| choose(Path::new("unread"), &source(new), Some(&source(""))).unwrap();
        assert_eq!(chosen("file.timezone = 'Asia/Tokyo'"), None);
        assert_eq!(
            chosen("database.timezone = 'Asia/Tokyo'").unwrap(),
            "[found.database]\ntimezone = \"Asia/Tokyo\"\n"
        );
    }
}

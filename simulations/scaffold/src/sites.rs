//! Chooses the agencies of a new scenario: one for each large site (a value of the site column), or generated names.

use std::collections::{BTreeMap, HashMap};

use tributary_drafting::{Decision, Topic};
use tributary_federation::error::SimulationError;
use tributary_federation::tables::partition::site_names::{agency_names, short_name};
use tributary_federation::tables::text_table::TextTable;
use tributary_federation::tables::user_tables::LocalRecords;
use tributary_profile::counts::Column;

/// Maximum number of agencies that are created from a site column.
const MAX_AGENCIES: usize = 200;

/// Minimum number of rows with which a site becomes an agency. The rows of other sites are spread over the agencies.
const MIN_ROWS: u64 = 20;

/// Maximum number of distinct values in a site column.
const MAX_SITE_VALUES: usize = 1000;

/// Default number of agencies among which the rows are split if there is no site column.
const DEFAULT_AGENCY_COUNT: u64 = 5;

/// The sites of a table, the largest first.
pub(super) struct Sites {
    column: String,
    sites: Vec<Site>,
}

struct Site {
    text: String,
    rows: u64,
}

/// Returns generated agency names for a table of `rows` rows that has no site column.
pub(super) fn numbered_agencies(rows: u64) -> Vec<String> {
    // Every agency needs a training row, and a fifth of the rows is held out. A job needs at least three agencies.
    let numbers = 1..=(rows * 4 / 5).clamp(3, DEFAULT_AGENCY_COUNT);
    numbers.map(|number| format!("a{number:03}")).collect()
}

impl Sites {
    /// Lists the values of a site column. Spellings that differ only in case are separate sites if at least two of them
    /// have enough rows for an agency. Otherwise the rare ones are taken for misspellings.
    pub(super) fn read(file: &LocalRecords, column: &Column) -> Result<Self, SimulationError> {
        let (rows_by_spelling, mut sites) = (count_spellings(file, column)?, Vec::new());
        for value in column.values() {
            let site = |text: &String| {
                Some(Site { text: text.clone(), rows: *rows_by_spelling.get(text.as_bytes())? })
            };
            let spellings: Vec<Site> =
                value.spellings.iter().chain([&value.text]).filter_map(site).collect();
            if spellings.iter().filter(|site| site.rows >= MIN_ROWS).count() > 1 {
                sites.extend(spellings);
            } else {
                let usual = spellings.into_iter().max_by_key(|site| site.rows);
                let text = usual.map_or_else(|| value.text.clone(), |site| site.text);
                sites.push(Site { text, rows: value.rows });
            }
        }
        sites.sort_by(|a, b| b.rows.cmp(&a.rows).then_with(|| a.text.cmp(&b.text)));
        Ok(Self { column: column.name.clone(), sites })
    }

    /// Returns an agency name for each of the largest sites, in alphabetical order.
    pub(super) fn agencies(&self) -> Result<Vec<String>, String> {
        let column = &self.column;
        if self.sites.len() > MAX_SITE_VALUES {
            return Err(format!(
                "column {column:?} has too many values for one agency per value: give --site a column with fewer values"
            ));
        }
        let mut names = agency_names(&self.largest());
        names.sort();
        names.dedup();
        if names.len() < 3 {
            return Err(format!(
                "column {column:?} has {} values, but a job needs at least three agencies: remove --site to split the rows \
                 at random",
                names.len()
            ));
        }
        Ok(names)
    }

    /// Returns notes on sites that become no agency, on sites whose agency has another name, and on sites whose names
    /// look alike.
    pub(super) fn decisions(&self) -> Vec<Decision> {
        let (column, values, largest) = (&self.column, self.sites.len(), self.largest());
        let note = |text: String| Decision::new(Topic::Rows, column, text);
        let mut decisions = Vec::new();
        if values > largest.len() {
            decisions.push(note(format!(
                "Column {column:?} has {values} values, which become {} agencies: the rows of sites with fewer than \
                 {MIN_ROWS} rows, or beyond the {MAX_AGENCIES} largest, are spread over these agencies. Edit `agencies` in \
                 the job to change that.",
                largest.len()
            )));
        }
        let mut renamed = Vec::new();
        let mut alike = BTreeMap::<String, Vec<String>>::new();
        for (site, agency) in largest.iter().zip(agency_names(&largest)) {
            let short = short_name(site);
            if !site.is_ascii() || short.as_ref() != Some(&agency) {
                renamed.push(format!("\"{site}\" is {agency}"));
            }
            // Sites in other scripts can share a short name without looking alike, as it keeps only their digits.
            if let Some(short) = short.filter(|_| site.is_ascii()) {
                alike.entry(short).or_default().push(format!("\"{site}\""));
            }
        }
        if !renamed.is_empty() {
            renamed.sort();
            let renamed = renamed.join(", ");
            decisions.push(note(format!(
                "Agency names have only a-z, 0-9 and -, so in column {column:?} {renamed}."
            )));
        }
        for (short, spellings) in alike.iter().filter(|(_, spellings)| spellings.len() > 1) {
            let text = format!(
                "In column {column:?}, {} become separate agencies. If they are one site, replace their names in the \
                 job's `agencies` with {short:?}.",
                spellings.join(" and ")
            );
            decisions.push(note(text).warn_if(true));
        }
        decisions
    }

    /// Returns the sites that become agencies. If fewer than three sites have enough rows, every site does.
    fn largest(&self) -> Vec<&str> {
        let large = self.sites.iter().filter(|site| site.rows >= MIN_ROWS).count();
        let count = if large < 3 { self.sites.len() } else { large.min(MAX_AGENCIES) };
        self.sites.iter().take(count).map(|site| site.text.as_str()).collect()
    }
}

/// Counts the rows of each spelling of the values that have several. The table is read only if there is such a value.
fn count_spellings(
    file: &LocalRecords,
    column: &Column,
) -> Result<HashMap<Vec<u8>, u64>, SimulationError> {
    let ambiguous = column.values().filter(|value| !value.spellings.is_empty());
    let spellings = ambiguous.flat_map(|value| value.spellings.iter().chain([&value.text]));
    let mut counts: HashMap<Vec<u8>, u64> =
        spellings.map(|text| (text.clone().into_bytes(), 0)).collect();
    if counts.is_empty() {
        return Ok(counts);
    }
    let (mut table, mut scratch) =
        (TextTable::open_columns(file, &[column.name.as_str()])?, Vec::new());
    while let Some(row) = table.next()? {
        if let Some(count) = counts.get_mut(row.cell(0).text(&mut scratch)) {
            *count += 1;
        }
    }
    Ok(counts)
}

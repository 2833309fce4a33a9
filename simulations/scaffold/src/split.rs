//! Chooses the agencies of a new scenario, and writes the scenario file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use tributary_drafting::{Decision, Topic};
use tributary_federation::error::SimulationError;
use tributary_federation::tables::partition::site_names::{agency_names, short_name};
use tributary_federation::tables::user_tables::TableFormat;
use tributary_profile::counts::Column;

/// Maximum number of agencies created from a site column, and minimum number of rows with which a site (a value of that
/// column) becomes an agency. The rows of sites that do not become an agency are distributed among those that do.
const SITE_LIMITS: (usize, u64) = (200, 20);

/// Maximum number of distinct values in a site column.
const MAX_SITE_VALUES: usize = 1000;

/// Default number of agencies among which the rows are split if there is no site column.
const DEFAULT_AGENCY_COUNT: u64 = 5;

/// Returns the agency names: the values of the site column, or generated names for a table of `rows` rows.
pub(super) fn agencies(site: Option<&Column>, rows: u64) -> Result<Vec<String>, String> {
    // Every agency needs a training row, and a fifth of the rows is held out. A job needs at least three agencies.
    let numbers = 1..=(rows * 4 / 5).clamp(3, DEFAULT_AGENCY_COUNT);
    site.map_or_else(|| Ok(numbers.map(|number| format!("a{number:03}")).collect()), sites)
}

/// Returns the largest sites, within `SITE_LIMITS`. If fewer than three sites have enough rows, returns every site.
fn largest_sites(site: &Column) -> Vec<&str> {
    let values = site.by_frequency();
    let large_sites = values.iter().filter(|value| value.rows >= SITE_LIMITS.1).count();
    let count = if large_sites < 3 { values.len() } else { large_sites.min(SITE_LIMITS.0) };
    values.into_iter().take(count).map(|value| value.text.as_str()).collect()
}

/// Returns an agency name for each of the largest sites.
fn sites(site: &Column) -> Result<Vec<String>, String> {
    let name = &site.name;
    if site.values().count() > MAX_SITE_VALUES {
        return Err(format!(
            "column {name:?} has too many values for one agency per value: give --site a column with fewer values"
        ));
    }
    let mut names = agency_names(&largest_sites(site));
    names.sort();
    names.dedup();
    if names.len() < 3 {
        return Err(format!(
            "column {name:?} has {} values, but a job needs at least three agencies: remove --site to split the rows at \
             random",
            names.len()
        ));
    }
    Ok(names)
}

/// Returns notes on sites that become no agency, on sites whose agency has another name, and on sites whose names look
/// alike.
pub(super) fn site_decisions(site: &Column, agencies: usize) -> Vec<Decision> {
    let (column, values, sites) = (&site.name, site.values().count(), largest_sites(site));
    let note = |text: String| Decision::new(Topic::Rows, column, text);
    let mut decisions = Vec::new();
    if values > agencies {
        decisions.push(note(format!(
            "Column {column:?} has {values} values, which become {agencies} agencies: the rows of sites with fewer than {} rows, or \
             beyond the {} largest, are spread over these agencies. Edit `agencies` in the job to change that.",
            SITE_LIMITS.1, SITE_LIMITS.0
        )));
    }
    let mut renamed = Vec::new();
    let mut alike = BTreeMap::<String, Vec<String>>::new();
    for (site, agency) in sites.iter().zip(agency_names(&sites)) {
        let short = short_name(site);
        if !site.is_ascii() || short.as_ref() != Some(&agency) {
            renamed.push(format!("\"{site}\" is {agency}"));
        }
        // Sites in other scripts can share a short name without looking alike, as the digits of their names are kept.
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
            "In column {column:?}, {} become separate agencies. If they are one site, replace their names in the job's \
             `agencies` with {short:?}.",
            spellings.join(" and ")
        );
        decisions.push(note(text).warn_if(true));
    }
    decisions
}

/// Returns the text of the scenario file, with the table's path relative to the scenario's folder.
pub(super) fn scenario_text(
    table: &Path,
    out: &Path,
    site: Option<&str>,
    tables: &TableFormat,
) -> Result<String, SimulationError> {
    let absolute = |path: &Path| path.canonicalize().map_err(SimulationError::io(path));
    let table = toml::Value::from(relative(&absolute(table)?, &absolute(out)?));
    let mut text = format!(
        "# `simulate run scenario.toml --out results` trains the job with these records.\njob = \"job.toml\"\nseed = \
         1\n\n[partition]\ntable = {table}\n"
    );
    if let Some(site) = site {
        text += &format!("by = \"column\"\ncolumn = {}\n", toml::Value::from(site));
    }
    text += &tables.section().map(|section| format!("\n{section}")).unwrap_or_default();
    Ok(text)
}

/// Returns `path` relative to `folder`, or unchanged if they share only the root directory.
fn relative(path: &Path, folder: &Path) -> String {
    let common = path.components().zip(folder.components()).take_while(|(a, b)| a == b).count();
    if common < 2 {
        return path.to_string_lossy().into_owned();
    }
    let up = folder.components().skip(common).map(|_| Path::new(".."));
    let down = path.components().skip(common).map(|part| Path::new(part.as_os_str()));
    up.chain(down).collect::<PathBuf>().to_string_lossy().into_owned()
}

//! The catalogue of a folder of local tables. It describes each agency's tables in the format of dataset cards (public
//! dataset descriptions).
//!
//! Bounds and values that no card states are read from the records, so the result is as sensitive as the tables.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufWriter, Write as _};
use std::path::Path;

use serde::Serialize;
use tributary_catalogue::ColumnCard;
use tributary_data::source::{column_key, table_name};
use tributary_decisions::Decision;

use super::card::write_pooled_card;
use super::columns::{ColumnRequest, UnusedLevels};
use super::files::{Tables, entries};
use crate::error::SimulationError;
use crate::tables::text_table::{TextTable, add_line, cells};
use crate::tables::user_tables::{
    LocalRecords, NumberColumns, TableFormat, has_table_name, with_options,
};

/// One agency's table.
#[derive(Debug, Clone, Serialize)]
pub struct LocalTable {
    /// The name of the agency's folder.
    pub agency: String,
    /// The file's name without its extension.
    pub dataset: String,
    /// The row count.
    pub records: u64,
    /// The columns. Only [`describe`] reads their bounds and values.
    pub columns: BTreeMap<String, ColumnCard>,
    /// The readings of its columns that the user should check.
    #[serde(skip)]
    pub notes: Vec<String>,
}

/// Lists every table of every agency, with its row count and the names of its columns. The second list has an error
/// message for each table name that is skipped because one of its files cannot be read.
///
/// # Errors
/// If the folder cannot be read, or has no tables.
pub fn list(
    folder: &Path,
    settings: &TableFormat,
) -> Result<(Vec<LocalTable>, Vec<String>), SimulationError> {
    settings.check_options()?;
    let mut names = BTreeSet::new();
    for agency in entries(folder)?.iter().filter(|path| path.is_dir()) {
        let files = entries(agency)?.into_iter().filter(|path| has_table_name(path));
        names.extend(files.map(|path| table_name(&path)));
    }
    if names.is_empty() {
        return Err(SimulationError::Data(format!(
            "{} has no tables: it needs a folder for each agency, as in DATADIR/AGENCY/TABLE.csv",
            folder.display()
        )));
    }
    // `Tables::find` ignores case, so two spellings of a name find the same files.
    let (mut tables, mut problems, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
    for name in names {
        match read(folder, &name, settings, false) {
            Ok(found) => tables.extend(
                found.into_iter().filter(|t| seen.insert((t.agency.clone(), t.dataset.clone()))),
            ),
            Err(error) => problems.push(format!("skipped table {name}: {error}")),
        }
    }
    Ok((tables, problems))
}

/// Describes one table at each agency that has it, with the bounds or values of each column.
///
/// # Errors
/// If no agency has the table, or a file cannot be read.
pub fn describe(
    folder: &Path,
    table: &str,
    settings: &TableFormat,
) -> Result<Vec<LocalTable>, SimulationError> {
    settings.check_options()?;
    read(folder, table, settings, true)
}

fn read(
    folder: &Path,
    table: &str,
    settings: &TableFormat,
    with_ranges: bool,
) -> Result<Vec<LocalTable>, SimulationError> {
    let mut tables = Tables::find(folder, table, settings)?;
    let mut described = Vec::new();
    for agency_table in std::mem::take(&mut tables.agencies) {
        let names = TextTable::open(agency_table.file()).map_err(with_options)?.names().to_vec();
        let (agency, dataset) = (agency_table.agency.clone(), table_name(agency_table.path()));
        tables.agencies = vec![agency_table];
        let found = tables.describe(&ColumnRequest {
            min_cells: None,
            columns: if with_ranges { &names } else { &[] },
            lists: None,
            settings,
            unused_levels: UnusedLevels::Keep,
        })?;
        let describe = |name: String| {
            let card = found.columns.find(&name).map(|column| column.card().clone());
            (name, card.map(with_exact_bounds).unwrap_or_default())
        };
        let columns = names.into_iter().map(describe).collect();
        let notes = found.notes().chain(found.warnings()).filter(|_| with_ranges).collect();
        described.push(LocalTable {
            agency,
            dataset,
            records: found.rows.iter().sum(),
            columns,
            notes,
        });
    }
    Ok(described)
}

/// Shows a constant column by its only value, although a card's bounds must have a positive width.
fn with_exact_bounds(mut card: ColumnCard) -> ColumnCard {
    if let Some(number) = &mut card.number
        && let [only] = number.values[..]
    {
        (number.min, number.max) = (only, only);
    }
    card
}

/// Returns the settings with which a new job reads the agencies' files of `table`, and the decisions that they include.
///
/// # Errors
/// If no agency has the table.
pub fn settings_for_job(
    folder: &Path,
    table: &str,
    settings: &TableFormat,
) -> Result<(TableFormat, Vec<Decision>), SimulationError> {
    settings.check_options()?;
    let tables = Tables::find(folder, table, settings)?;
    Ok(settings.clone().or_timedeltas_in_days(&tables.paths()))
}

/// The result of [`pool`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PooledTable {
    /// The added column that names each row's agency.
    pub site: String,
    /// Columns that are left out because some agency lacks them.
    pub left_out: Vec<String>,
    /// The columns that all agencies have, and the optional ones that some have.
    #[serde(skip)]
    pub columns: Vec<String>,
    /// The agencies that have the table.
    #[serde(skip)]
    pub agencies: Vec<String>,
}

/// The columns of a job for which [`pool_for_job`] keeps more than for others.
#[derive(Debug, Clone, Copy, Default)]
pub struct PooledRoles<'a> {
    /// The targets that an agency may lack. Its rows get empty cells in them.
    pub optional: &'a [String],
    /// The columns of texts, whose lengths on the cards are kept.
    pub texts: &'a [String],
}

/// Writes the rows of all agencies into one CSV file, with the columns that all of them have. What the agencies'
/// cards state about these columns is written into a card beside that file. The numbers in the columns `numbers` are
/// converted to one format.
///
/// # Errors
/// If no agency has the table, a file cannot be read, or `out` exists or cannot be written.
pub fn pool(
    folder: &Path,
    table: &str,
    settings: &TableFormat,
    numbers: &NumberColumns,
    out: &Path,
) -> Result<PooledTable, SimulationError> {
    pool_for_job(folder, table, settings, numbers, PooledRoles::default(), out)
}

/// Like [`pool`], for a job whose columns have these roles.
///
/// # Errors
/// As [`pool`].
pub fn pool_for_job(
    folder: &Path,
    table: &str,
    settings: &TableFormat,
    numbers: &NumberColumns,
    roles: PooledRoles<'_>,
    out: &Path,
) -> Result<PooledTable, SimulationError> {
    settings.check_options()?;
    let mut files = Vec::new();
    let tables = Tables::find(folder, table, settings)?;
    for own in &tables.agencies {
        let file = settings.detect_file_format(own.path(), numbers);
        files.push((own.agency.clone(), file.map_err(with_options)?));
    }
    let mut headers = Vec::new();
    for (_, file) in &files {
        headers.push(TextTable::open(file).map_err(with_options)?.names().to_vec());
    }
    let is_shared = |name: &&String| headers.iter().all(|header| header_has_column(header, name));
    let shared = headers.iter().take(1).flatten().filter(is_shared);
    let mut shared: Vec<&str> = shared.map(String::as_str).collect();
    let (optional, left_out): (Vec<&String>, Vec<&String>) = headers
        .iter()
        .flatten()
        .filter(|name| !is_shared(name))
        .partition(|name| header_has_column(roles.optional, name));
    let mut seen = BTreeSet::new();
    shared.extend(
        optional.iter().filter(|name| seen.insert(column_key(name))).map(|name| name.as_str()),
    );
    let left_out = BTreeSet::from_iter(left_out);
    let mut site = "agency".to_owned();
    while headers.iter().any(|header| header_has_column(header, &site)) {
        site.push_str("_folder");
    }
    let output_file = tributary_files::create_new(out, tributary_files::PRIVATE)
        .map_err(SimulationError::io(out))?;
    let written = write_rows(&files, &headers, &shared, &site, output_file, out);
    written
        .and_then(|()| write_pooled_card(&tables, &shared, roles.optional, roles.texts, out))
        .inspect_err(|_| {
            // Remove the partial file so that it is not mistaken for the whole table. A failure here must not hide the
            // original error.
            let _ = std::fs::remove_file(out);
        })?;
    settings.record_sources(out, &Vec::from_iter(files.iter().map(|(_, file)| file)))?;
    Ok(PooledTable {
        site,
        left_out: left_out.into_iter().cloned().collect(),
        columns: shared.into_iter().map(str::to_owned).collect(),
        agencies: files.into_iter().map(|(agency, _)| agency).collect(),
    })
}

fn header_has_column(header: &[String], name: &str) -> bool {
    header.iter().any(|own| column_key(own) == column_key(name))
}

fn write_rows(
    files: &[(String, LocalRecords)],
    headers: &[Vec<String>],
    columns: &[&str],
    site: &str,
    output_file: std::fs::File,
    out: &Path,
) -> Result<(), SimulationError> {
    let (mut writer, mut line) = (BufWriter::new(output_file), Vec::new());
    add_line(columns.iter().chain([&site]), &mut line);
    writer.write_all(&line).map_err(SimulationError::io(out))?;
    for ((agency, file), header) in files.iter().zip(headers) {
        let (present, absent): (Vec<usize>, Vec<usize>) =
            (0..columns.len()).partition(|at| header_has_column(header, columns[*at]));
        let own: Vec<&str> = present.iter().map(|at| columns[*at]).collect();
        let mut rows = TextTable::open_columns(file, &own).map_err(with_options)?;
        while let Some(row) = rows.next().map_err(with_options)? {
            line.clear();
            let mut cells = cells(row);
            absent.iter().for_each(|at| cells.insert(*at, Vec::new()));
            add_line(cells.iter().map(Vec::as_slice).chain([agency.as_bytes()]), &mut line);
            writer.write_all(&line).map_err(SimulationError::io(out))?;
        }
    }
    writer.flush().map_err(SimulationError::io(out))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn folder() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [
            ("east/visits.csv", "age;agency;extra\n1,5;a;x\n2,25;b;y\n"),
            ("north/visits.jsonl", "{\"agency\": \"c\", \"age\": 7}\n"),
            ("north/broken.csv", "a,b\n1,2\n1,2,3\n"),
        ] {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        root
    }

    #[test]
    fn catalogue_lists_tables_by_agency_despite_a_broken_file() {
        let (root, settings) = (folder(), TableFormat::default());
        let (tables, problems) = list(root.path(), &settings).unwrap();
        let rows: Vec<_> = tables.iter().map(|t| (t.agency.as_str(), t.records)).collect();
        assert_eq!(rows, [("east", 2), ("north", 1)]);
        assert!(problems[0].starts_with("skipped table broken"), "{problems:?}");
        let visits = describe(root.path(), "visits", &settings).unwrap();
        let ages: Vec<_> =
            visits.iter().map(|table| table.columns["age"].describe_range()).collect();
        assert_eq!(ages, ["1.5 to 2.25", "7 to 7"]);
    }

    #[test]
    fn an_optional_column_is_empty_at_the_agencies_that_lack_it() {
        let (root, settings) = (folder(), TableFormat::default());
        let (out, optional) = (root.path().join("pooled.csv"), ["Extra".into(), "none".into()]);
        let roles = PooledRoles { optional: &optional, texts: &[] };
        let pooled =
            pool_for_job(root.path(), "visits", &settings, &NumberColumns::every(), roles, &out);
        assert!(pooled.unwrap().left_out.is_empty());
        let expected = "age,agency,extra,agency_folder\n1.5,a,x,east\n2.25,b,y,east\n7,c,,north\n";
        assert_eq!(fs::read_to_string(&out).unwrap(), expected);
    }

    #[test]
    fn pooling_unifies_column_order_and_number_formats_and_overwrites_no_file() {
        let (root, settings) = (folder(), TableFormat::default());
        let out = root.path().join("pooled.csv");
        let every = NumberColumns::every();
        let pooled = pool(root.path(), "visits", &settings, &every, &out).unwrap();
        assert_eq!(
            pooled,
            PooledTable {
                site: "agency_folder".into(),
                left_out: vec!["extra".into()],
                ..pooled.clone()
            }
        );
        assert!(pool(root.path(), "visits", &settings, &every, &out).is_err());
        let expected = "age,agency,agency_folder\n1.5,a,east\n2.25,b,east\n7,c,north\n";
        assert_eq!(fs::read_to_string(&out).unwrap(), expected);
        let texts = root.path().join("texts.csv");
        pool(root.path(), "visits", &settings, &NumberColumns::none(), &texts).unwrap();
        assert!(fs::read_to_string(&texts).unwrap().contains("\"2,25\""));
    }
}

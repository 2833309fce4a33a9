//! Splits the table among the agencies, and writes the scenario file that says so.

use std::path::{Path, PathBuf};

use tributary_federation::error::SimulationError;
use tributary_federation::tables::user_tables::{NumberColumns, TableFormat};
use tributary_settings::edit;

use crate::{Options, with_source};

/// A table's columns, and the agencies among which `tributary new` splits it.
#[derive(Debug, Clone)]
pub struct Split {
    /// The readable columns.
    pub columns: Vec<String>,
    /// The column that names the agencies. Without one, the rows are split at random.
    pub site: Option<String>,
    /// The agencies' names.
    pub agencies: Vec<String>,
}

impl Split {
    /// Reads the table that `options` names, without drafting a job.
    ///
    /// # Errors
    /// If the table cannot be read, lacks a column that an option names, or has too few or too many sites.
    pub fn read(options: &Options) -> Result<Self, SimulationError> {
        with_source(options, &options.for_job(), &NumberColumns::none(), |source| {
            let (agencies, _) = source.choose_agencies(&source.count_sites()?)?;
            Ok(Self { columns: source.names.clone(), site: source.resolved.site.clone(), agencies })
        })
    }
}

/// Returns the text of the scenario file, with the table's path relative to the scenario's folder `out`.
///
/// # Errors
/// If the table or the folder does not exist.
pub fn scenario_text(
    table: &Path,
    out: &Path,
    site: Option<&str>,
    tables: &TableFormat,
    skips_unlisted_labels: bool,
) -> Result<String, SimulationError> {
    let mut tables = tables.clone();
    tables.options.file.pattern = tables.describe(table)?.pattern;
    let table = toml::Value::from(relative(&absolute(table)?, &absolute(out)?));
    let mut text = format!(
        "# `tributary run scenario.toml --out results` trains the job with these records.\njob = \"job.toml\"\nseed = \
         1\n\n[partition]\ntable = {table}\n"
    );
    if let Some(site) = site {
        text += &format!("by = \"column\"\ncolumn = {}\n", toml::Value::from(site));
    }
    if skips_unlisted_labels {
        text += "skip_unlisted_labels = true\n";
    }
    text += &tables.section().map(|section| format!("\n{section}")).unwrap_or_default();
    Ok(text)
}

/// Adds a separate test table to the text of a scenario in the folder `out`.
pub(crate) fn with_test_table(
    text: &str,
    test: &Path,
    out: &Path,
) -> Result<String, SimulationError> {
    let value = relative(&absolute(test)?, &absolute(out)?).into();
    edit::apply(text, &[edit::Setting { key: "partition.test".to_owned(), value }], &[])
        .map_err(|error| SimulationError::Settings(error.to_string()))
}

fn absolute(path: &Path) -> Result<PathBuf, SimulationError> {
    path.canonicalize().map_err(SimulationError::io(path))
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

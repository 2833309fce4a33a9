//! The options of `tributary new`.

use std::path::{Path, PathBuf};

use tributary_arguments::{Detail, ListOptions, SharedOption as _};
use tributary_drafting::JobOptions;
use tributary_drafting::arguments::{Changes, DraftArgs};
use tributary_federation::tables::user_tables::TableFormat;

/// The options of `tributary new`.
#[derive(Debug, Clone, clap::Args)]
#[command(mut_arg("target", |target| target.required_unless_present("describe")))]
pub struct Options {
    /// Path of the table: a CSV, JSON lines, fixed-width text, Excel or Parquet file, or a folder of table files, of
    /// pictures or, with --base, of documents. The three text formats may be compressed with gzip or zip. A dataset card beside it, named like `visits.card.toml` for
    /// `visits.csv`, decides how the columns that it describes are read.
    #[arg(value_name = "TABLE")]
    pub table: PathBuf,
    /// What the job learns.
    #[command(flatten)]
    pub draft: DraftArgs,
    /// The changes to the job and the scenario.
    #[command(flatten)]
    pub changes: Changes,
    /// How targets that list codes are written.
    #[command(flatten)]
    pub lists: ListOptions,
    /// Print the columns as a network reads them, as JSON, and write nothing. The Python package uses this before it exports.
    #[arg(long, hide = true)]
    pub describe: bool,
    /// Whether the draft only supplies the data settings of an evaluation.
    #[arg(skip)]
    pub is_evaluation: bool,
    /// The column that names each row's simulated agency. Each site (value of the column) with at least 20 rows becomes
    /// an agency, up to the 200 largest, and the other sites' rows are distributed among those agencies. If fewer than
    /// three sites have 20 rows, every site becomes an agency. By default, the rows are split at random among five
    /// agencies.
    #[arg(long, value_name = "COLUMN")]
    pub site: Option<String>,
    /// Read a column as numbers, and treat non-numeric cells as missing. Repeatable.
    #[arg(long, value_name = "COLUMN", conflicts_with_all = ["base", "network"])]
    pub number: Vec<String>,
    /// A column that held strings in the data frame from which the table was written. Repeatable.
    #[arg(long, value_name = "COLUMN", hide = true)]
    pub strings: Vec<String>,
    /// Folder for job.toml, scenario.toml and decisions.json [default: tributary-NAME in the current folder, where NAME
    /// is derived from the table's file name].
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// A separate test table, with the same columns. All of TABLE is then used for training [default: a fifth of TABLE is
    /// held out].
    #[arg(long, value_name = "FILE")]
    pub test: Option<PathBuf>,
    /// Overwrite job.toml and scenario.toml if they already exist in the output folder.
    #[arg(replace_option())]
    pub replace: bool,
    /// Whether to print every decision.
    #[command(flatten)]
    pub detail: Detail,
    /// Format settings that cannot be detected from the file.
    #[command(flatten)]
    pub tables: TableFormat,
}

impl Options {
    /// Returns the options that concern the job's target and columns.
    pub(super) fn for_job(&self) -> JobOptions {
        // Use an absolute path, because the job file is not in the current directory.
        let absolute = |base: &String| {
            let folder = Path::new(base).canonicalize().ok().filter(|path| path.is_dir());
            folder.map_or_else(|| base.clone(), |path| path.to_string_lossy().into_owned())
        };
        let mut options = JobOptions {
            site: self.site.clone(),
            number: self.number.clone(),
            ..self.draft.to_options()
        };
        options.tuning.base = self.draft.base.as_ref().map(absolute);
        options.tuning.is_evaluation = self.is_evaluation;
        options
    }
}

//! The options of `tributary catalogue tables`.

use std::path::PathBuf;

use tributary_arguments::Output;
use tributary_federation::tables::user_tables::TableFormat;

/// Arguments of `tables`.
#[derive(Debug, clap::Args)]
pub struct TablesArgs {
    /// Show the columns of this table, with their bounds or values.
    #[arg(value_name = "TABLE")]
    pub table: Option<String>,
    /// Folder with one subfolder per agency.
    #[arg(long, value_name = "DATADIR")]
    pub data: PathBuf,
    /// Instead of showing the columns, write all agencies' rows of TABLE into this new CSV file, with a column that
    /// names each row's agency.
    #[arg(long, value_name = "FILE.csv", requires = "table")]
    pub pool: Option<PathBuf>,
    /// With --pool, keep this column although some agencies lack it, and leave their cells empty. Repeatable.
    #[arg(long, value_name = "COLUMN", requires = "pool")]
    pub optional: Vec<String>,
    /// With --pool, keep the length that the cards give this column of texts. Repeatable.
    #[arg(long, value_name = "COLUMN", requires = "pool", hide = true)]
    pub text: Vec<String>,
    /// Read the table as a new job does, and not as a query does. They differ in the unit of time spans.
    #[arg(long, requires = "table", conflicts_with = "write_card", hide = true)]
    pub for_job: bool,
    /// Instead of showing the columns, write them into the new file DATADIR/TABLE.card.toml for you to edit. Local
    /// commands read the table with that card.
    #[arg(long, requires = "table", conflicts_with_all = ["pool", "json"])]
    pub write_card: bool,
    #[command(flatten)]
    pub output: Output,
    /// Format settings that cannot be detected from the files.
    #[command(flatten)]
    pub files: TableFormat,
}

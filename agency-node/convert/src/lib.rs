//! Converts a SAS, Stata or SPSS file to Parquet or CSV: `agency-node dataset convert` and `simulate convert`.
//!
//! pyreadstat parses the file in a child process, so its C code never runs in a daemon. This crate applies value
//! labels, converts dates and recognises the codes for missing values. A column's type follows from the file's metadata
//! and a cell's value from that cell, so no row changes how another is written. This crate is independent of jobs,
//! privacy budgets and networking.

mod cells;
mod column;
mod dates;
mod input;
mod output;
mod reader;
mod truncation;

use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;
use tributary_data::source::signature::StatisticalFormat;
use tributary_data::source::table_name;
use tributary_value::terminal::printable;

use self::column::Column;
use self::input::Input;
use self::output::Output;
use self::reader::{Description, Reader};

/// A conversion error, with its remedy. A failed conversion neither creates nor changes the output file.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ConvertError(String);

impl ConvertError {
    fn for_path(path: &Path, problem: impl std::fmt::Display) -> Self {
        Self(format!("{}: {problem}", path.display()))
    }
}

// The arguments of the conversion commands. A doc comment here would replace the command's description in `--help`.
#[allow(missing_docs, reason = "clap would show it as the description of the command")]
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// The file to convert: .sas7bdat, .xpt, .dta, .sav, .zsav or .por, optionally compressed with gzip or zip.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// The file to write, .parquet or .csv [default: FILE with its extension changed to .parquet].
    #[arg(long, value_name = "OUT")]
    pub out: Option<PathBuf>,
    /// Replace OUT atomically if it exists, keeping its permissions.
    #[arg(long)]
    pub replace: bool,
    /// The SAS catalog with the value labels [default: FILE with its extension changed to .sas7bcat if that exists,
    /// otherwise formats.sas7bcat in FILE's folder].
    #[arg(long, alias = "catalogue", value_name = "FILE.sas7bcat")]
    pub catalog: Option<PathBuf>,
    /// In these columns, keep the stored codes instead of replacing them with their value labels.
    #[arg(long, value_name = "COLUMN,..", value_delimiter = ',')]
    pub codes: Vec<String>,
    /// In all columns, keep the stored codes instead of replacing them with their value labels.
    #[arg(long, conflicts_with_all = ["codes", "catalog"])]
    pub no_labels: bool,
    /// The text encoding of FILE, such as windows-1252. Needed if FILE declares no encoding or the wrong one.
    #[arg(long, value_name = "NAME")]
    pub encoding: Option<String>,
    /// The name of the archive member to convert, if FILE is a zip archive with several data files.
    #[arg(long, value_name = "NAME")]
    pub member: Option<String>,
    /// The Python interpreter that has pyreadstat [default: python3 in this program's folder, or else python3 on the
    /// PATH].
    #[arg(long, value_name = "PROGRAM", env = "TRIBUTARY_PYTHON")]
    pub python: Option<PathBuf>,
}

/// Converts the file, and prints warnings to standard error and a summary to standard output.
///
/// # Errors
/// If no Python with pyreadstat is found, the file is damaged or of another format, or the output cannot be written.
pub fn run(options: &Options) -> Result<(), ConvertError> {
    let default_out = || options.file.with_file_name(table_name(&options.file) + ".parquet");
    let out = options.out.clone().unwrap_or_else(default_out);
    output::check_target(&out, options)?;
    let input = Input::open(options, &out)?;
    let (mut reader, description) = Reader::start(&input, options)?;
    let mut columns = column_converters(&description, input.format, options)?;
    let mut output = Output::create(&out, &columns)?;
    let mut rows = 0;
    while let Some(chunk) = reader.next_chunk(columns.len())? {
        rows += chunk.first().map_or(0, Vec::len) as u64;
        let converted = columns.iter_mut().zip(chunk).map(|(column, raw)| column.convert(raw));
        output.write(&converted.collect::<Vec<_>>())?;
    }
    let file_error = |problem| ConvertError::for_path(&options.file, problem);
    if let Some(declared) = description.rows.filter(|declared| *declared != rows) {
        let problem = format!("the file declares {declared} rows but has {rows}: copy it again");
        return Err(file_error(problem));
    }
    if input.format == StatisticalFormat::SasTransport {
        let row_bytes = description.variables.iter().map(|variable| variable.width).sum();
        truncation::check_transport(input.path(), rows, row_bytes).map_err(file_error)?;
    }
    if input.format == StatisticalFormat::Stata {
        truncation::check_stata(input.path()).map_err(file_error)?;
    }
    output.finish(&options.file)?;
    for warning in columns.iter().flat_map(Column::warnings) {
        eprintln!("warning: {}", printable(&warning));
    }
    if let Some(catalog) = &input.catalog {
        println!("value labels are from {}", catalog.display());
    }
    let labelled = columns.iter().filter(|column| column.has_labels()).count();
    let column_count = columns.len();
    println!(
        "{}: {rows} rows, {column_count} columns, {labelled} of them with value labels",
        out.display()
    );
    Ok(())
}

/// Creates a hidden temporary file, readable only by its owner, in the folder of `out`.
fn temporary_beside(out: &Path) -> Result<NamedTempFile, ConvertError> {
    let folder = out.parent().filter(|folder| !folder.as_os_str().is_empty());
    let created =
        tempfile::Builder::new().prefix(".convert-").tempfile_in(folder.unwrap_or(Path::new(".")));
    created.map_err(|error| {
        ConvertError::for_path(
            out,
            format!("cannot be written ({}): choose another --out", error.kind()),
        )
    })
}

/// Builds the converter for each variable.
fn column_converters(
    description: &Description,
    format: StatisticalFormat,
    options: &Options,
) -> Result<Vec<Column>, ConvertError> {
    let variables = &description.variables;
    if variables.is_empty() {
        return Err(ConvertError::for_path(
            &options.file,
            "the file has no variables, or is truncated",
        ));
    }
    let names = tributary_data::source::Names::new(variables.iter().map(|v| v.name.as_bytes()));
    let columns_keeping_codes: Result<Vec<usize>, _> =
        options.codes.iter().map(|name| names.find(name)).collect();
    let columns_keeping_codes =
        columns_keeping_codes.map_err(|error| ConvertError(format!("--codes: {error}")))?;
    let column = |(index, variable)| {
        let uses_labels = !options.no_labels && !columns_keeping_codes.contains(&index);
        Column::new(variable, format, uses_labels.then_some(&description.catalog))
    };
    Ok(variables.iter().enumerate().map(column).collect())
}

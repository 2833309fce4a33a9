//! Converts a SAS, Stata or SPSS file to Parquet or CSV: `tributary node dataset convert` and `tributary convert`.
//! The same commands convert a folder of [`documents`] to texts.
//!
//! pyreadstat parses the file in a child process, so its C code never runs in a daemon. This crate applies value
//! labels, converts dates, recognises the codes for missing values, and writes what the file declares about its columns
//! into a card. A cell's value follows from that cell and its column's type, and no single row decides a type. This
//! crate is independent of training, privacy budgets and networking.

mod card;
mod cells;
mod codebook;
mod column;
mod dates;
pub mod documents;
mod input;
mod labels;
mod output;
mod reader;
mod truncation;

use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;
use tributary_arguments::SharedOption as _;
use tributary_data::source::signature::StatisticalFormat;
use tributary_data::source::{Pattern, table_name};
use tributary_messages::warning;
use tributary_value::terminal::printable;

use self::card::Card;
use self::column::{Column, Written};
use self::input::Input;
use self::labels::Coverage;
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
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Options {
    /// The file to convert: .sas7bdat, .xpt, .dta, .sav, .zsav or .por, optionally compressed with gzip or zip. Or a
    /// folder of PDF, Word, HTML, RTF and .eml files.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// The file to write, .parquet or .csv [default: FILE with its extension changed to .parquet]. For a folder, the
    /// folder for its texts.
    #[arg(long, value_name = "OUT")]
    pub out: Option<PathBuf>,
    /// Replace OUT atomically if it exists, keeping its permissions. For a folder, update OUT even if it holds the
    /// texts of another folder, or if the input folder is empty.
    #[arg(replace_option())]
    pub replace: bool,
    /// The SAS catalog with the value labels [default: FILE with its extension changed to .sas7bcat if that exists,
    /// otherwise formats.sas7bcat in FILE's folder].
    #[arg(long, alias = "catalogue", value_name = "FILE.sas7bcat")]
    pub catalog: Option<PathBuf>,
    /// In these columns, keep the stored codes instead of replacing them with their value labels.
    #[arg(long, value_name = "COLUMN,..", value_delimiter = ',')]
    pub codes: Vec<String>,
    /// In these columns, replace the codes with their value labels even if many values have no label. By default such
    /// a column stays numeric.
    #[arg(long, value_name = "COLUMN,..", value_delimiter = ',')]
    pub labels: Vec<String>,
    /// In all columns, keep the stored codes instead of replacing them with their value labels.
    #[arg(long, conflicts_with_all = ["codes", "labels", "catalog"])]
    pub no_labels: bool,
    /// The text encoding of FILE, such as windows-1252. Needed if FILE declares no encoding or the wrong one.
    #[arg(long, value_name = "NAME")]
    pub encoding: Option<String>,
    /// The name of the archive member to convert, if FILE is a zip archive with several data files.
    #[arg(long, value_name = "NAME")]
    pub member: Option<String>,
    /// The time limit for each document of a folder [default: 300].
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub max_seconds: Option<u32>,
    /// The memory limit for each document of a folder, in MiB [default: 2048].
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u32).range(1..))]
    pub max_memory: Option<u32>,
    /// For the Python package: convert a folder only if it needs conversion, and copy its card beside OUT.
    #[arg(long, hide = true)]
    pub working_copy: bool,
    /// The pattern of the records that decide whether a working copy is needed.
    #[arg(long, hide = true, value_name = "PATTERN", requires = "working_copy")]
    pub pattern: Option<Pattern>,
    /// The Python interpreter with the libraries [default: python3 in this program's folder, or else python3 on the
    /// PATH].
    #[arg(long, value_name = "PROGRAM", env = "TRIBUTARY_PYTHON")]
    pub python: Option<PathBuf>,
}

/// Converts the file, and prints warnings to standard error and a summary to standard output.
///
/// # Errors
/// If no Python with pyreadstat is found, the file is damaged or of another format, or the output cannot be written.
pub fn run(options: &Options) -> Result<(), ConvertError> {
    if options.file.is_dir() {
        return documents::run(options);
    }
    // A mistyped folder must not be reported as a mistake in the options.
    options.file.metadata().map_err(|error| ConvertError::for_path(&options.file, error))?;
    if options.max_seconds.or(options.max_memory).is_some() {
        let problem = "--max-seconds and --max-memory apply only to a folder of documents";
        return Err(ConvertError::for_path(&options.file, problem));
    }
    let default_out = || options.file.with_file_name(table_name(&options.file) + ".parquet");
    let out = options.out.clone().unwrap_or_else(default_out);
    output::check_target(&out, options)?;
    let card = Card::find(&out)?;
    let input = Input::open(options, &out)?;
    let (mut reader, description) = Reader::start(&input, options)?;
    let mut columns = column_converters(&description, input.format, options, &card)?;
    let declared = codebook::describe(&columns);
    let mut output = Output::create(&out, &columns, card::to_toml(&declared.codebook)?)?;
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
    let card_summary = card.update(&declared.codebook, &out)?;
    let warnings = columns.iter().flat_map(|column| column.warnings(card.path()));
    for warning in warnings.chain(card.warning(&declared.codebook)).chain(declared.warnings) {
        warning!("conversion", "{}", printable(&warning)).emit();
    }
    if let Some(catalog) = &input.catalog {
        println!("value labels are from {}", catalog.display());
    }
    let labelled = columns.iter().filter(|column| column.writes_labels()).count();
    let column_count = columns.len();
    println!(
        "{}: {rows} rows, {column_count} columns, {labelled} of them with value labels",
        out.display()
    );
    if let Some(summary) = card_summary {
        println!("{summary}");
    }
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

/// Builds the converter for each variable. Whether labels replace a variable's codes is decided by the options, or else
/// by the type on the table's card, so that a refreshed table keeps its types, or else by the labels' coverage.
fn column_converters(
    description: &Description,
    format: StatisticalFormat,
    options: &Options,
    card: &Card,
) -> Result<Vec<Column>, ConvertError> {
    let variables = &description.variables;
    if variables.is_empty() {
        return Err(ConvertError::for_path(
            &options.file,
            "the file has no variables, or is truncated",
        ));
    }
    let names = tributary_data::source::Names::new(variables.iter().map(|v| v.name.as_bytes()));
    let find_all = |option: &str, listed: &[String]| -> Result<Vec<usize>, ConvertError> {
        let found = listed.iter().map(|name| names.find(name)).collect::<Result<_, _>>();
        found.map_err(|error| ConvertError(format!("{option}: {error}")))
    };
    let with_codes = find_all("--codes", &options.codes)?;
    let with_labels = find_all("--labels", &options.labels)?;
    let (mut columns, mut unclear) = (Vec::new(), Vec::new());
    for (index, variable) in variables.iter().enumerate() {
        let name = variable.name.as_str();
        let mut column = Column::new(variable, format, &description.catalog);
        let keeps_codes = options.no_labels || with_codes.contains(&index);
        if keeps_codes && with_labels.contains(&index) {
            return Err(ConvertError(format!(
                "--codes and --labels both name {name:?}: choose one"
            )));
        }
        let described = card.column(name);
        let category = described.and_then(|card| card.category.as_ref());
        let levels = category.map_or(&[][..], |category| &category.values);
        column.written = match column.coverage(variable) {
            _ if keeps_codes => Written::Codes,
            _ if with_labels.contains(&index) => Written::Labels,
            _ if levels.iter().any(|level| column.labels().has_text(level)) => Written::Labels,
            _ if levels.iter().any(|level| column.labels().find(level).is_some()) => Written::Codes,
            _ if described.is_some_and(|card| card.number.is_some()) => Written::Codes,
            Coverage::Categories => Written::Labels,
            Coverage::SpecialValues => Written::Numbers,
            Coverage::Unclear => {
                unclear.push(name);
                continue;
            }
        };
        columns.push(column);
    }
    if !unclear.is_empty() {
        let names = printable(&unclear.join(","));
        let problem = format!(
            "only some values of {names} have a label, and a single cell would decide between categories and numbers: \
             convert with --labels {names} to write the labels, or with --codes {names} to keep the numbers"
        );
        return Err(ConvertError::for_path(&options.file, problem));
    }
    Ok(columns)
}

//! Chooses the reader for a file that is not Parquet: by its container, its first bytes and the format in the read
//! options.

use std::path::Path;

use crate::error::DataError;
use crate::reader::format::container::{Container, Unpacked, open_unpacked};
use crate::reader::format::fixed_width::FixedWidthTable;
use crate::reader::format::workbook::{WorkbookTable, default_sheet};
use crate::reader::signature::{COMPOUND_FILE, StatisticalFormat, first_line, foreign_format};
use crate::{CsvDialect, CsvTable, Format, JsonLines, Part, ReadOptions, Table};

/// Opens delimited text, JSON lines or fixed-width text, each possibly compressed, or a workbook.
pub(crate) fn open(path: &Path, options: &ReadOptions) -> Result<Box<dyn Table>, DataError> {
    let container = Container::detect(path)?;
    if container == Container::Workbook {
        return Ok(Box::new(WorkbookTable::open(path, options)?));
    }
    open_text(path, container, open_unpacked(path, &options.part)?, options)
}

/// Opens the unpacked content of a file that is not a workbook.
pub(crate) fn open_text(
    path: &Path,
    container: Container,
    Unpacked { start, bytes, member }: Unpacked,
    options: &ReadOptions,
) -> Result<Box<dyn Table>, DataError> {
    // CSV is also the fallback format for an unrecognised archive name such as `export.zip`, so in that case the
    // format is inferred from the member's name.
    let format = match member {
        Some(member) if options.format == Format::Csv => Format::from_path(Path::new(&member)),
        _ => options.format,
    };
    let refusal = |problem: &str| Err(DataError::Unsupported(problem.to_owned()));
    let is_packed = container != Container::Plain;
    let has_header = !matches!(format, Format::Jsonl | Format::Fixed);
    // The content of one data row must never make a registered dataset unreadable, so in such a dataset only the header
    // line is checked for the signature (magic bytes) of another file format.
    let signature = match (options.is_registered, has_header) {
        (false, _) => &start[..],
        (true, true) => first_line(&start),
        (true, false) => &[],
    };
    if let Some(format) = StatisticalFormat::from_signature(signature) {
        return Err(format.refusal(path, options.part.member.as_deref()));
    }
    // Without a header the first bytes are a record, which may happen to start like another format. The signature then
    // counts only if the start of the file also contains NUL bytes, which indicate a binary file.
    let foreign = foreign_format(signature).filter(|_| has_header || start.contains(&0));
    match (format, foreign) {
        (Format::Xlsx, _) if start.starts_with(COMPOUND_FILE) => refusal(
            "the workbook is encrypted with a password, or is an Excel 97-2003 file (.xls) under another name: save it as \
             .xlsx without a password",
        ),
        (Format::Xlsx | Format::Parquet, _) if is_packed => {
            refusal("workbooks and Parquet files cannot be read inside an archive: unpack it")
        }
        (_, Some(foreign)) => Err(DataError::Malformed(foreign.to_owned())),
        (Format::Xlsx, _) if start.is_empty() => Err(DataError::Empty),
        (Format::Xlsx, _) => refusal(
            "the file is not an Excel workbook, despite its name. If it is delimited text, rename it to .csv; if it is \
             HTML or XML, open it in Excel and save it as .xlsx",
        ),
        (Format::Jsonl, _) => Ok(Box::new(
            JsonLines::with_encoding(bytes, options.encoding)
                .fixed_encoding(options.stored_encoding)
                .fixed_framing(options.is_json_array),
        )),
        (Format::Fixed, _) => match options.part.layout.clone() {
            Some(layout) => Ok(Box::new(FixedWidthTable::new(bytes, layout, options))),
            None => {
                refusal("fixed-width text needs a layout: specify the layout file with --layout")
            }
        },
        _ => {
            let dialect = CsvDialect {
                lines_above: options.part.lines_above.or(options.csv.lines_above),
                ..options.csv
            };
            let table = CsvTable::with_dialect(bytes, dialect, options.encoding)?;
            Ok(Box::new(table.keeping_blank_rows(options.keeps_blank_rows)))
        }
    }
}

/// Returns the `[found.part]` mapping section that records an automatically selected worksheet or archive member, or an
/// empty string if there is none. It is stored at registration, so that the same sheet or member is read if the file is
/// later replaced by one that has more of them.
///
/// # Errors
/// If the file cannot be opened, or has several tables of which none can be selected automatically.
pub fn detected_part(path: &Path, options: &ReadOptions) -> Result<String, DataError> {
    if !path.is_file() || matches!(options.format, Format::Parquet | Format::Numpy) {
        return Ok(String::new());
    }
    let (key, name) = match Container::detect(path)? {
        Container::Workbook if options.part.sheet.is_none() => ("sheet", default_sheet(path)?),
        Container::Zip if options.part.member.is_none() => {
            ("member", open_unpacked(path, &options.part)?.member.unwrap_or_default())
        }
        _ => return Ok(String::new()),
    };
    Ok(format!("[found.part]\n{key} = {}\n", toml::Value::from(name)))
}

/// Returns a more specific error than `error` if a file with a Parquet extension is recognisably in another format.
pub(crate) fn misnamed_parquet(path: &Path, error: DataError) -> DataError {
    let problem = match Container::detect(path) {
        Ok(Container::Workbook) => {
            "the file is an Excel workbook: its name should end in .xlsx".to_owned()
        }
        Ok(Container::Gzip | Container::Zip) => {
            "the file is an archive, and Parquet files cannot be read inside an archive: unpack it"
                .to_owned()
        }
        _ => {
            let start =
                open_unpacked(path, &Part::default()).map(|file| file.start).unwrap_or_default();
            let Some(format) = StatisticalFormat::from_signature(&start) else { return error };
            return format.refusal(path, None);
        }
    };
    DataError::Unsupported(problem)
}

//! Table readers for CSV, JSON lines, Parquet, NumPy, Excel, fixed-width text and folders of texts or images, behind the
//! [`Table`] trait.
//!
//! A table streams rows of the selected columns, and holds only the current row and the format's own buffers in memory.
//! This crate knows no job, mapping or model; `tributary-data` re-exports it as `source`.
//! Whether a table can be opened may depend on
//! its header or schema but never on a cell: an unreadable row is returned with its [`Defect`].

mod array;
mod background;
pub mod batch;
pub mod column_format;
mod column_type;
pub mod dictionary;
pub mod error;
pub mod identifier;
pub mod names;
pub mod prefetch;
mod reader;
pub(crate) mod row;
pub mod zone;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::path::{Path, PathBuf};

pub use self::array::ArrayProblem;
pub use self::batch::Batch;
pub use self::column_type::{ColumnType, ColumnTypes};
pub use self::names::{Names, column_key};
pub use self::reader::format::container::{Container, Unpacked, open_unpacked};
pub use self::reader::format::csv::{
    CsvDialect, CsvTable, OpenEnds, QuoteEvidence, Quoting, TextRule,
};
pub use self::reader::format::fixed_width::{Field, Layout, PositionEvidence, Positions};
pub use self::reader::format::folder::markup::check_plain;
pub use self::reader::format::folder::part_files;
pub use self::reader::format::folder::{
    Appearance, CONVERSION_LOG, Content, CopiedPair, Description, FILE_NAME, Folder, Inventory,
    LABEL, PERSON, Pattern, Shape, TransactionLog, entry_paths, missing_key_warning, table_files,
};
use self::reader::format::folder::{LINES_PER_PART, Parts, locate_line};
pub use self::reader::format::folder::{
    find_copied_files, find_shared_rows, is_stray, list_columns, part_encoding_problem,
};
pub use self::reader::format::json::JsonLines;
pub use self::reader::format::parquet::widen_f32;
pub use self::reader::format::parquet::{
    EMBEDDED_CARD_KEY, ParquetFolder, ParquetTable, SpanUnits, Timedeltas, embedded_card,
    list_of_field, parquet_parts, timedelta_columns,
};
use self::reader::non_records::{AllColumns, ListedValues, SkipRows, SkippingTable};
pub use self::reader::part::Part;
use self::reader::restored::TypeRestoringTable;
pub use self::reader::restored::restore_numbers;
pub use self::reader::table::{Notes, SkippedRows, Structure, Table, UnmappedCodes, WholeRow};
pub use self::reader::text_file::detected_part;
use self::reader::{format, text_file};
pub use self::reader::{non_records, signature, survey};
pub use self::row::{Cell, Defect, Number, Row};
pub use self::zone::Zone;
pub use crate::error::DataError;
use crate::error::MappingError;
pub use array::exact_bytes;

/// The file format of a table.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// Comma-separated values with a header line.
    Csv,
    /// One JSON object per line, or one array of objects.
    Jsonl,
    /// Apache Parquet.
    Parquet,
    /// NumPy arrays, as `.npy` or `.npz`.
    Numpy,
    /// An Excel workbook.
    Xlsx,
    /// Fixed-width text; it needs a `layout`.
    Fixed,
    /// A folder of text files, one per record.
    Texts,
    /// A folder of images, one per record.
    Images,
}

impl Format {
    /// Infers the format from the file name: Parquet (`.parquet`, `.pq`), JSON lines (`.jsonl`, `.ndjson`, `.json`),
    /// NumPy (`.npy`, `.npz`), Excel (`.xlsx`, `.xlsm`), or otherwise CSV. A final `.gz` or `.zip` is ignored.
    pub fn from_path(path: &Path) -> Self {
        let extension =
            unpacked_name(path).extension().and_then(|e| e.to_str()).unwrap_or_default();
        match extension.to_ascii_lowercase().as_str() {
            "parquet" | "pq" => Self::Parquet,
            "jsonl" | "ndjson" | "json" => Self::Jsonl,
            "npy" | "npz" => Self::Numpy,
            "xlsx" | "xlsm" => Self::Xlsx,
            _ => Self::Csv,
        }
    }

    /// Whether this is the format of a folder in which each file is one record.
    pub fn has_file_per_record(self) -> bool {
        matches!(self, Self::Texts | Self::Images)
    }

    /// Whether a file of this format may have rows that are not records, such as totals.
    pub(crate) fn may_have_totals(self) -> bool {
        !matches!(self, Self::Texts | Self::Images | Self::Numpy)
    }

    /// Returns the format's name as `--format` accepts it. The image format is called `pictures` there, but `images` in
    /// a mapping file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Csv => "csv",
            Self::Jsonl => "jsonl",
            Self::Parquet => "parquet",
            Self::Numpy => "numpy",
            Self::Xlsx => "xlsx",
            Self::Fixed => "fixed",
            Self::Texts => "texts",
            Self::Images => "pictures",
        }
    }
}

/// A file's name without its folder and without a final `.gz`, `.gzip` or `.zip`.
pub fn unpacked_name(path: &Path) -> &Path {
    let is_packed = |end: &OsStr| ["gz", "gzip", "zip"].iter().any(|e| end.eq_ignore_ascii_case(e));
    let is_packed = path.extension().is_some_and(is_packed);
    Path::new(if is_packed { path.file_stem() } else { path.file_name() }.unwrap_or_default())
}

/// The name of the table in a file: `visits` for `visits.csv` and `visits.csv.gz`.
pub fn table_name(path: &Path) -> String {
    unpacked_name(path).file_stem().unwrap_or_default().to_string_lossy().into_owned()
}

/// Options for reading a file.
#[derive(Debug, Clone)]
pub struct ReadOptions {
    /// The file format.
    pub format: Format,
    /// The table's location within the file.
    pub part: Part,
    /// The settings of the CSV dialect that the mapping declares or that were stored at registration. The others are
    /// detected from the file.
    pub csv: CsvDialect,
    /// The character encoding to assume for text that is not UTF-8 and has no byte order mark.
    pub encoding: Option<&'static encoding_rs::Encoding>,
    /// The table files of a folder to which `encoding` does not apply. A node has none, because one record could decide
    /// whether a file is valid UTF-8.
    pub utf8_parts: BTreeSet<PathBuf>,
    /// The time zone to which timestamps with a UTC offset are converted.
    pub zone: Zone,
    /// The unit in which the time spans of a Parquet file are read.
    pub timedeltas: SpanUnits,
    /// The shape to which the images of a folder are converted.
    pub shape: Option<Shape>,
    /// How those images are decoded.
    pub appearance: Appearance,
    /// The column types that were stored at registration.
    pub types: ColumnTypes,
    /// Whether CSV rows whose cells are all empty are kept. Prediction keeps them; nodes skip them when they read data
    /// for a job.
    pub keeps_blank_rows: bool,
    /// The encoding that a file without a header had at registration. If this is set, the encoding is not detected from
    /// the file's first bytes, which belong to a record.
    pub stored_encoding: Option<&'static encoding_rs::Encoding>,
    /// Whether a JSON file was one array at registration. With `None`, its first bytes decide.
    pub is_json_array: Option<bool>,
    /// The numbers of the texts or pictures that are no rows, because the caller has reported them from an [`Inventory`].
    pub omitted_files: BTreeSet<u64>,
    /// The columns of a folder of table files, if the mapping declares them or they were stored at registration.
    pub folder_columns: Option<Vec<String>>,
    /// Whether the table is a registered dataset. If so, one invalid file in a folder must not make the whole table
    /// unreadable.
    pub is_registered: bool,
    /// The values that the dataset card lists, for which no rule skips a row.
    pub listed: ListedValues,
    /// Whether a workbook's rows are skipped if one of their formulas summarises its own column.
    pub skips_declared_rows: bool,
    /// Whether the totals row of a workbook's declared table, and notes below that table, are skipped too. A node never
    /// does this, because it depends on a row's position and so on other rows.
    pub trusts_table_range: bool,
    /// The columns of a workbook in which a formula's stored result is a placeholder, so that its row is unreadable.
    pub uncalculated: Vec<String>,
    /// Whether [`Table::whole_row`] is called. A columnar format then reads all columns.
    pub needs_whole_rows: bool,
    /// Whether a workbook is searched for merged cells, which takes a pass of its own.
    pub finds_merged_cells: bool,
}

impl ReadOptions {
    /// Infers the format from the path. All other options are left to be detected from the content.
    pub fn from_path(path: &Path) -> Self {
        // Parquet is the only format in which a folder is a table without further settings.
        let format = if path.is_dir() { Format::Parquet } else { Format::from_path(path) };
        let (part, csv, zone, types) = Default::default();
        Self {
            format,
            part,
            csv,
            encoding: None,
            utf8_parts: BTreeSet::new(),
            zone,
            timedeltas: SpanUnits::default(),
            shape: None,
            appearance: Appearance::Shown,
            types,
            keeps_blank_rows: false,
            stored_encoding: None,
            is_json_array: None,
            omitted_files: BTreeSet::new(),
            folder_columns: None,
            is_registered: false,
            listed: ListedValues::default(),
            skips_declared_rows: true,
            trusts_table_range: true,
            uncalculated: Vec::new(),
            needs_whole_rows: false,
            finds_merged_cells: false,
        }
    }
}

/// The error message for a folder that is opened as a single table.
const FOLDER_ADVICE: &str = "the path is a folder without Parquet files: use --format texts or --format pictures to \
    read each file as a record, or name the parts of a table with --pattern";

/// Opens a file or folder. A folder of table files is one table.
///
/// # Errors
/// [`DataError::Io`], [`DataError::Empty`] (no header), [`DataError::Malformed`] (such as an invalid Parquet file, or a
/// folder without Parquet files) or [`DataError::Mapping`] (no image size is declared). None of them depends on a cell.
pub fn open(path: &Path, options: ReadOptions) -> Result<Box<dyn Table>, DataError> {
    let (types, zone) = (options.types.clone(), options.zone.clone());
    let rules = options.part.skip_rows.clone().filter(SkipRows::has_rules);
    let rules = rules.filter(|_| options.format.may_have_totals());
    let listed = options.listed.clone();
    let reads_all_columns =
        options.format == Format::Parquet && (options.needs_whole_rows || rules.is_some());
    let mut table = open_plain(path, &options).map_err(|error| error.with_file(path))?;
    if reads_all_columns {
        let names = table.names().unwrap_or_default();
        table = Box::new(AllColumns::new(table, names));
    }
    if let Some(rules) = rules {
        table = Box::new(SkippingTable::new(table, rules, listed));
    }
    Ok(if types.is_empty() { table } else { Box::new(TypeRestoringTable::new(table, types, zone)) })
}

/// Opens a file or folder with its format's reader, which neither skips rows by rules nor restores types.
fn open_plain(path: &Path, options: &ReadOptions) -> Result<Box<dyn Table>, DataError> {
    match (options.format, options.shape) {
        (format, _)
            if !format.has_file_per_record() && options.part.pattern.is_some() && path.is_dir() =>
        {
            Parts::new(path, options).map(|t| Box::new(t) as _)
        }
        (Format::Csv | Format::Jsonl | Format::Xlsx | Format::Fixed, _) => {
            if path.is_dir() {
                Err(DataError::Malformed(FOLDER_ADVICE.to_owned()))
            } else if options.utf8_parts.contains(path) {
                text_file::open(path, &ReadOptions { encoding: None, ..options.clone() })
            } else {
                text_file::open(path, options)
            }
        }
        (Format::Parquet, _) if path.is_dir() => match ParquetFolder::new(path, options) {
            Err(DataError::Empty) => Err(DataError::Malformed(FOLDER_ADVICE.to_owned())),
            table => table.map(|t| Box::new(t) as _),
        },
        (Format::Parquet, _) => {
            let file = File::open(path).map_err(format::container::io_error(path))?;
            let table = ParquetTable::new(file).map_err(|e| text_file::misnamed_parquet(path, e));
            table.map(|t| {
                let t = t.in_zone(options.zone.clone()).with_timedeltas(&options.timedeltas);
                Box::new(t.with_stored_types(options.types.clone())) as _
            })
        }
        (Format::Numpy, _) => format::numpy::NumpyTable::new(path).map(|t| Box::new(t) as _),
        (Format::Texts, _) => {
            Folder::with_options(path, Content::Texts, options).map(|t| Box::new(t) as _)
        }
        (Format::Images, Some(shape)) => {
            Folder::with_options(path, Content::Images(shape, options.appearance), options)
                .map(|t| Box::new(t) as _)
        }
        (Format::Images, None) => {
            let problem = "a folder of images needs this setting, such as { width = 28, height = 28, channels = 1 }";
            Err(MappingError::new("file.picture", problem).into())
        }
    }
}

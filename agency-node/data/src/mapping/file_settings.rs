//! The settings that say how a file is read. They are declared only here: as the keys of a mapping's `[file]` and of a
//! scenario's `[tables]`, and as the options of every command that opens a table.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_value::calendar;

use super::MissingOption;
use crate::source::column_format::ColumnFormat;
use crate::source::non_records::SkipRows;
use crate::source::{Field, Format, Layout, Part, Pattern, Positions, Quoting, Shape, Timedeltas};

/// The format of the data file.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema, clap::Args)]
#[serde(deny_unknown_fields)]
#[command(about = None, long_about = None)]
pub struct FileSettings {
    /// The file format, if the file name does not indicate it.
    #[arg(skip)]
    pub format: Option<Format>,
    /// The text encoding, such as `windows-1252`, if the file is not UTF-8 and has no byte order mark.
    #[arg(long, value_name = "NAME")]
    pub encoding: Option<String>,
    /// The character between the cells of a CSV file. A comma, semicolon, tab or vertical bar is detected automatically.
    #[arg(long, value_name = "CHARACTER")]
    pub delimiter: Option<char>,
    /// The decimal mark of the file's numbers, `.` or `,`. The other of these two characters is accepted as a thousands
    /// separator.
    #[arg(long, value_name = "MARK")]
    pub decimal: Option<char>,
    /// The pattern of the file's dates, if it is ambiguous or not recognised, such as "M/D/YYYY" or "D-MON-YY".
    #[arg(long, value_name = "PATTERN")]
    pub date: Option<String>,
    /// The earliest year that YY in that pattern can mean. With 1930, two-digit years are read as 1930 to 2029.
    #[arg(long, value_name = "YEAR")]
    pub first_year: Option<u16>,
    /// The time zone, such as `America/New_York`, to which timestamps with a UTC offset, and Parquet timestamps, are
    /// converted. The default is UTC for a file, and a database's own time zone.
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    pub timezone: Option<String>,
    /// The unit of a Parquet file's time spans, such as pandas' `timedelta64`: `days`, `stored` for the unit that the file
    /// has, or `card` for each column's `unit` on the dataset card. A new dataset and a query use `card`, a new job `days`,
    /// and a prediction the unit of its model.
    #[arg(long, value_name = "UNIT")]
    pub timedeltas: Option<Timedeltas>,
    /// The worksheet to read, if an Excel workbook has several worksheets.
    #[arg(long, value_name = "NAME")]
    pub sheet: Option<String>,
    /// The file to read, if a zip archive contains several data files.
    #[arg(long, value_name = "NAME")]
    pub member: Option<String>,
    /// The name and position of each field of a fixed-width text file.
    #[arg(long, value_name = "LAYOUT.csv", value_parser = |path: &str| Layout::from_file(path), help = LAYOUT_HELP)]
    #[schemars(with = "Option<Vec<Field>>")]
    pub layout: Option<Layout>,
    /// Number of lines or worksheet rows to skip before the header, or before the first record of fixed-width text.
    #[arg(long, value_name = "N")]
    pub lines_above: Option<usize>,
    /// Whether the positions of the layout count `characters` or `bytes`. The two differ after a letter such as `ñ`. The
    /// unit is inferred if the lines show it.
    #[arg(long, value_name = "UNIT")]
    pub positions: Option<Positions>,
    /// The rows to skip because they are not records, such as `ward=Total`: a comma-separated list of `COLUMN=TEXT`,
    /// `totals`, `notes` and `headers`. A table with other rows of these kinds is refused, with a rule that skips them.
    /// Adding `no-others` confirms that all other rows are records, and `none` that all rows are.
    #[arg(long, value_name = "RULE,..")]
    #[schemars(with = "Option<String>")]
    pub skip_rows: Option<SkipRows>,
    /// The files of a folder that hold its records, such as `{person}/*.pdf`, `*/{label}/*.png` or `*.jsonl`. Add
    /// ` !NAME` for entries that are not records. By default, a pattern is proposed from the files' names.
    #[arg(long, value_name = "PATTERN")]
    #[schemars(with = "Option<String>")]
    pub pattern: Option<Pattern>,
    /// The size and number of colour channels to which the images of a folder are converted.
    #[arg(long, value_name = "SIZE", value_parser = parse_shape, help = PICTURE_HELP)]
    pub picture: Option<Shape>,
    /// States that equal rows in a folder's parts, and equal texts or pictures in its files, are separate records. They are
    /// then not reported as copies.
    #[arg(skip)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub equal_records_are_separate: bool,
    /// States that identifiers which differ in case, leading zeros, commas between thousands or a final `.0` name different
    /// persons or records. `dataset key --exact-identifiers` sets it, and a later mapping without it keeps it. It cannot change once
    /// a job has read the dataset in periods.
    #[arg(skip)]
    pub exact_identifiers: Option<bool>,
    /// The quoting convention of a CSV file; inferred if left out.
    #[arg(skip)]
    pub quoting: Option<Quoting>,
    /// The column names of a dataset that is a folder of Parquet files. By default, a column is included if, at
    /// registration, the files that have it hold more than half of all rows.
    #[arg(skip)]
    pub columns: Option<Vec<String>>,
    /// With `false`, no decimal marks, date patterns or boolean spellings are inferred: only declared ones apply.
    #[arg(skip)]
    pub infer_formats: Option<bool>,
}

const LAYOUT_HELP: &str = "Read fixed-width text with the field positions in this CSV file. The CSV file has the columns \
    `name`, `start`, either `end` or `width`, and optionally `decimals` (the number of implied decimal places)";

const PICTURE_HELP: &str = "For a folder of pictures, the size to which each is converted, such as `28x28` for greyscale or \
    `224x224x3` for colour [default: the size on the card or codebook. Without one, `new` takes the input size of \
    the model in --base or --network, or else the pictures' median size, limited to 256 pixels a side for your own network and to 96 for a \
    regression on the pixels]";

/// The options of a command that opens a table.
#[derive(Debug, Clone, Default, PartialEq, clap::Args)]
#[command(about = None, long_about = None)]
pub struct FormatOptions {
    /// The keys of a mapping's `[file]`.
    #[command(flatten)]
    pub file: FileSettings,
    /// Cell contents that are read as missing values: `-999` in every column, or `smoker=7,9` in one. Repeatable.
    #[arg(long, value_name = "[COLUMN=]TEXT,..", value_parser = MissingOption::parse, allow_hyphen_values = true)]
    pub missing: Vec<MissingOption>,
}

impl FileSettings {
    /// Returns the settings that are stated, as the keys of `[file]`.
    pub fn to_table(&self) -> toml::Table {
        // Every field has a form in TOML.
        toml::Table::try_from(self).unwrap_or_default()
    }

    /// Fills the settings that are not stated from `fallback`.
    #[must_use]
    pub fn or(&self, fallback: &Self) -> Self {
        let mut keys = fallback.to_table();
        keys.extend(self.to_table());
        // Both tables come from valid settings.
        keys.try_into().unwrap_or_else(|_| self.clone())
    }

    /// Returns the decimal mark and the date pattern that are stated for the whole file.
    pub fn stated_format(&self) -> ColumnFormat {
        ColumnFormat {
            decimal: self.decimal,
            date: self.date.clone(),
            first_year: self.first_year,
            truth: false,
        }
    }

    /// Returns the location of the table within the file.
    pub(super) fn part(&self) -> Part {
        let Self { sheet, member, layout, lines_above, positions, skip_rows, pattern, .. } =
            self.clone();
        Part { sheet, member, layout, lines_above, positions, skip_rows, pattern }
    }
}

impl FormatOptions {
    /// Adds the options to the keys of a mapping. They override its keys under `[file]`.
    pub fn add_to(&self, mapping: &mut toml::Table) {
        // Parsing the mapping reports a key of another type.
        if !self.missing.is_empty()
            && let Some(listed) =
                mapping.entry("missing").or_insert(toml::Value::Array(Vec::new())).as_array_mut()
        {
            listed.extend(MissingOption::entries(&self.missing).into_iter().map(toml::Value::from));
        }
        if self.file != FileSettings::default()
            && let Some(file) =
                mapping.entry("file").or_insert(toml::Table::new().into()).as_table_mut()
        {
            file.extend(self.file.to_table());
        }
    }

    /// Checks the options.
    ///
    /// # Errors
    /// If an option is invalid. The message names it.
    pub fn check(&self) -> Result<(), String> {
        match (&self.file.date, self.file.first_year) {
            (None, Some(_)) => return Err("--first-year requires --date".to_owned()),
            (Some(date), None) if calendar::Pattern::new(date, Some(1930)).is_ok() => {
                return Err(format!(
                    "--date {date:?}: YY may be in any century: --first-year 1930 means the years from 1930 to 2029"
                ));
            }
            (Some(date), first_year) => {
                calendar::Pattern::new(date, first_year)
                    .map_err(|why| format!("--date {date:?}: {why}"))?;
            }
            (None, None) => {}
        }
        let mut mapping = toml::Table::new();
        self.add_to(&mut mapping);
        let parsed = super::Mapping::parse(&mapping.to_string());
        parsed.map(drop).map_err(|error| {
            format!("--{}: {}", error.rule.trim_start_matches("file."), error.problem)
        })
    }
}

/// Parses `WIDTHxHEIGHT` or `WIDTHxHEIGHTxCHANNELS`.
fn parse_shape(text: &str) -> Result<Shape, String> {
    let sizes: Option<Vec<u32>> = text.split('x').map(|size| size.trim().parse().ok()).collect();
    let shape = match sizes.as_deref() {
        Some(&[width, height]) => Shape { width, height, channels: 1 },
        Some(&[width, height, channels]) => Shape { width, height, channels },
        _ => return Err("must be a size such as 28x28, or 224x224x3 for colour".into()),
    };
    shape.check().map(|()| shape)
}

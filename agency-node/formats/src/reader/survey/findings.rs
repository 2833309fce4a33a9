//! The result of a survey (a scan that infers a table's formats): the formats that it proposes, and the settings that
//! it leaves to the operator. Both are stored in the dataset's *mapping*, the TOML file that says how to read the
//! table.

use std::collections::{BTreeMap, BTreeSet};

use super::Notation;
use super::column_stats::ColumnStats;
use super::inference::{
    FileEvidence, Inferred, UnresolvedSetting, infer, is_format_sensitive, own_decimal_mark,
    unresolved_for_persons,
};
use crate::column_format::ColumnFormat;
use crate::{ColumnType, CsvDialect, Inventory, Positions, Structure, TextRule, column_key};

/// The detected formats of a table and its columns.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// The number of rows, if all were readable.
    pub rows: Option<u64>,
    /// The names of the surveyed columns.
    pub columns: BTreeSet<String>,
    /// Columns whose cells agree on a format that is not the default.
    pub column_formats: BTreeMap<String, ColumnFormat>,
    /// The columns of `column_formats` whose format need not be stored: few cells are evidence for it, and the stored
    /// column type suffices to read them.
    pub optional: BTreeSet<String>,
    /// Columns whose format the node's operator must declare in the mapping.
    pub ambiguous: Vec<Ambiguity>,
    /// Columns, in addition to those in `ambiguous`, whose format must be declared if the privacy unit is a person.
    pub ambiguous_for_persons: Vec<Ambiguity>,
    /// Columns in which a few cells do not follow the format of the others, each with a description.
    pub outliers: Vec<(String, String)>,
    /// The columns of `outliers` whose points may separate thousands, each with the warning up to its remedy.
    pub possible_thousands: BTreeMap<String, String>,
    /// The columns of `outliers` in which some numbers end in a minus sign.
    pub trailing_minus: BTreeSet<String>,
    /// The decimal mark of each column whose own cells determine it.
    pub decimals: BTreeMap<String, char>,
    /// Columns of timestamps in UTC or with a UTC offset, whose local time depends on the dataset's time zone.
    pub instants: Vec<String>,
    /// The dialect of a CSV file.
    pub dialect: Option<CsvDialect>,
    /// Other detected properties of the file's structure.
    pub structure: Structure,
    /// The type, such as numbers or dates, of each column whose values depend on the file's notation (for example its
    /// decimal mark).
    pub types: BTreeMap<String, ColumnType>,
    /// Columns whose entry in `types` comes from the file's schema.
    pub typed: BTreeSet<String>,
    /// Whether the table has more columns (such as keys of JSON objects) than a survey tracks, and an untracked column
    /// has a cell whose value depends on the column format.
    pub has_untracked_columns: bool,
    /// Columns of integers too large for floating point to represent exactly.
    pub long_numbers: Vec<String>,
    /// CSV rows with a multi-line cell whose lines cannot be distinguished from separate rows, as (number of such rows,
    /// line number of the first).
    pub misread_multiline_rows: Option<(u64, u64)>,
    /// The number of rows with text that is not UTF-8, and the line of the first.
    pub non_utf8_rows: Option<(u64, u64)>,
    /// Whether the non-UTF-8 text seems to use an MS-DOS code page.
    pub is_dos_text: bool,
    /// What becomes of a folder's entries.
    pub files: Inventory,
    /// The notation of the columns that were settled by an [`Expectation`](super::Expectation).
    pub notation: Notation,
}

/// A column whose format cannot be inferred from its cells.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ambiguity {
    /// The column, as the file names it.
    pub column: String,
    /// The setting that must be declared.
    pub setting: Setting,
    /// Whether `problem` ends with advice to declare `setting`. It is false, for example, if cells contradict each
    /// other.
    pub asks_for_setting: bool,
    /// Whether the cause is an [`Expectation`](super::Expectation) that the cells do not meet.
    pub is_unexpected: bool,
    /// The problem, as a phrase that follows the column's name.
    pub problem: String,
    /// The same for a command that takes options instead of a mapping.
    pub problem_with_options: String,
    /// TOML for the column's `[written]` section, which gives `setting` its likelier value.
    pub line: String,
}

/// A column setting that the operator must declare.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setting {
    /// The decimal mark.
    Decimal,
    /// The order of day and month.
    Date,
    /// The century of two-digit years. Until it is declared, the cells are read as texts, regardless of other rows.
    FirstYear,
    /// Whether the cell values `t` and `f` are booleans.
    BooleanLetters,
    /// Whether the cells are numbers, or codes that must be read as text.
    Type,
}

/// A name as a quoted TOML key. Names from spreadsheets may have line breaks; JSON's escapes are valid in TOML.
fn toml_key(name: &str) -> String {
    serde_json::Value::from(name).to_string()
}

impl Ambiguity {
    /// The advice to declare the decimal mark, by a setting and by an option.
    pub(super) const SET_DECIMAL: [&'static str; 2] =
        ["set decimal = \".\" or \",\"", "use --decimal \".\" or \",\""];

    /// The advice to declare the order of day and month, by a setting and by an option.
    pub(super) const SET_DATE_ORDER: [&'static str; 2] =
        ["set date = \"M/D/YYYY\" or \"D/M/YYYY\"", "use --date \"M/D/YYYY\" or \"D/M/YYYY\""];

    /// Whether the column holds dates that cannot be read yet.
    pub fn is_about_dates(&self) -> bool {
        matches!(self.setting, Setting::Date | Setting::FirstYear)
    }

    /// Returns a mapping section that resolves the ambiguity with the setting's likelier value.
    pub fn section(&self) -> String {
        format!("[written.{}]\n{}\n", toml_key(&self.column), self.line)
    }
}

impl Findings {
    /// The doubt about a column of `trailing_minus` and its remedy, as a phrase that follows the column's name.
    pub const TRAILING_MINUS: &'static str = "has numbers with a trailing minus, which can mean \"negative\" or \"or less\". \
        Declare the meaning on the table's card: for \"or less\", list the texts as in number.coded = { \"2,500-\" = 2500 }; \
        for \"negative\", give the column bounds that begin below zero";

    /// The problem of a column in a table of parts, as a phrase that follows the column's name.
    pub const PARTS_DIFFER: &'static str = "one of the folder's files seems to have another decimal mark than the \
        others, so that its 1.234 or 1,234 is read as 1234: export all files alike";

    /// Infers the formats of the columns.
    pub(super) fn from_columns(
        columns: &[ColumnStats],
        names: &[String],
        file: FileEvidence,
    ) -> Self {
        // Names that normalise to the same `column_key` share one stored format, so their columns must agree on it.
        let mut formats_by_key: BTreeMap<String, Vec<Option<Inferred>>> = BTreeMap::new();
        let results: Vec<_> = columns.iter().map(|stats| infer(&stats.counts, file)).collect();
        for ((stats, name), result) in columns.iter().zip(names).zip(&results) {
            if is_format_sensitive(&stats.counts) {
                let stored = result.ok().map(|inferred| inferred.stored(&stats.counts));
                formats_by_key.entry(column_key(name)).or_default().push(stored);
            }
        }
        let mut findings = Self { columns: names.iter().cloned().collect(), ..Self::default() };
        for ((stats, name), result) in columns.iter().zip(names).zip(results) {
            findings.instants.extend(stats.instants.then(|| name.clone()));
            findings.ambiguous.extend(stats.century_ambiguity(name));
            // Cells such as `12-` among words are codes.
            if stats.has_trailing_minus && 2 * stats.counts.numbers() > stats.counts.total() {
                findings.trailing_minus.insert(name.clone());
                findings.outliers.push((name.clone(), Self::TRAILING_MINUS.to_owned()));
            }
            let result = match (formats_by_key.get(&column_key(name)), result) {
                (Some(_), _) if !is_format_sensitive(&stats.counts) => continue,
                (Some(all), Ok(own_inference))
                    if all.iter().any(|other| Some(other) != all.first()) =>
                {
                    Err(match own_inference {
                        Inferred::Numbers(_) => UnresolvedSetting::Decimal,
                        Inferred::Dates(order) => UnresolvedSetting::DateOrder(
                            order.map_or(0, |(separator_index, _)| separator_index),
                        ),
                        Inferred::BooleanLetters => UnresolvedSetting::BooleanLetters,
                        Inferred::Text => UnresolvedSetting::Type,
                    })
                }
                _ => result,
            };
            match result {
                Ok(inferred) if stats.has_misread_part(inferred) => {
                    // A format that is stored already resolves the ambiguity, but may not suit a part that came later.
                    findings.outliers.push((name.clone(), Self::PARTS_DIFFER.to_owned()));
                    let [problem, problem_with_options] = Ambiguity::SET_DECIMAL.map(|advice| {
                        format!("{}. Only if 1234 is meant, {advice}", Self::PARTS_DIFFER)
                    });
                    let ambiguity =
                        stats.ambiguity(name, UnresolvedSetting::Decimal, file.suggests_comma());
                    findings.ambiguous.push(Ambiguity {
                        problem,
                        problem_with_options,
                        ..ambiguity
                    });
                }
                Ok(inferred) => {
                    findings.add(name, stats, inferred);
                    if let Some(doubt) = stats.possible_thousands(inferred, file) {
                        let remark = format!("{doubt}, set decimal = \",\" for this column");
                        findings.outliers.push((name.clone(), remark));
                        findings.possible_thousands.insert(name.clone(), doubt);
                    }
                    let unresolved = unresolved_for_persons(inferred, &stats.counts);
                    let unresolved = unresolved
                        .map(|unresolved| stats.ambiguity(name, unresolved, file.suggests_comma()));
                    findings.ambiguous_for_persons.extend(unresolved);
                }
                Err(unresolved) => findings.ambiguous.push(stats.ambiguity(
                    name,
                    unresolved,
                    file.suggests_comma(),
                )),
            }
        }
        findings
    }

    fn add(&mut self, name: &str, stats: &ColumnStats, inferred: Inferred) {
        let name = || name.to_owned();
        self.types.extend(stats.column_type(inferred).map(|kind| (name(), kind)));
        self.column_formats.extend(inferred.format().map(|format| (name(), format)));
        self.optional.extend((inferred.stored(&stats.counts) != inferred).then(name));
        self.outliers.extend(stats.outliers(inferred).map(|remark| (name(), remark)));
        if let Inferred::Numbers(_) = inferred {
            self.decimals.extend(own_decimal_mark(&stats.counts).map(|mark| (name(), mark)));
        }
    }

    /// Returns the mapping section `[found]`, which stores the detected file structure, or an empty string if nothing
    /// was detected.
    pub fn structure_toml(&self) -> String {
        let mut text = self.dialect.map(dialect_toml).unwrap_or_default();
        if let Some(encoding) = self.structure.encoding {
            text += &format!("encoding = \"{}\"\n", encoding.name());
        }
        if let Some(columns) = &self.structure.columns {
            text += &format!("columns = {}\n", serde_json::Value::from(columns.as_slice()));
        }
        if self.structure.is_json_array {
            text += "json_array = true\n";
        }
        if self.structure.skips_declared_rows {
            text += "skip_declared_rows = true\n";
        }
        if self.structure.positions == Some(Positions::Bytes) {
            text += "positions = \"bytes\"\n";
        }
        if text.is_empty() { text } else { format!("[found]\n{text}") }
    }

    /// Returns the mapping section `[found.types]`, which stores the column types, or an empty string if there are
    /// none.
    pub fn types_toml(&self) -> String {
        let header = if self.types.is_empty() { "" } else { "[found.types]\n" };
        let line = |(name, kind): (&String, &ColumnType)| {
            format!("{} = \"{}\"\n", toml_key(name), kind.name())
        };
        header.to_owned() + &self.types.iter().map(line).collect::<String>()
    }

    /// Returns the mapping sections `[written.NAME]`, which store the column formats.
    pub fn written_toml(&self) -> String {
        self.column_formats.iter().map(|(name, format)| format.to_section(name)).collect()
    }
}

impl ColumnFormat {
    /// Returns the mapping section that gives a column this format.
    pub fn to_section(&self, column: &str) -> String {
        let Self { decimal, date, first_year, truth } = self;
        let mut text = format!("[written.{}]\n", toml_key(column));
        decimal.iter().for_each(|mark| text += &format!("decimal = \"{mark}\"\n"));
        date.iter().for_each(|pattern| text += &format!("date = {}\n", toml_key(pattern)));
        first_year.iter().for_each(|year| text += &format!("first_year = {year}\n"));
        text += if *truth { "truth = true\n" } else { "" };
        text
    }
}

fn dialect_toml(
    CsvDialect {
        lines_above: above,
        header_lines: header,
        multiline,
        text_rule: texts,
        quoting,
        ..
    }: CsvDialect,
) -> String {
    let mut text = format!("lines_above = {}\n", above.unwrap_or(0));
    header.iter().for_each(|lines| text += &format!("header_lines = {lines}\n"));
    if let Some(quoting) = quoting {
        return text + &format!("quoting = \"{}\"\n", quoting.name());
    }
    text += &format!("multiline = {}\n", multiline.unwrap_or(true));
    if let Some(rule) = texts {
        let TextRule { whole_rows, quoted, lines, rows, loose_marks, open_ends, backslashes } =
            rule;
        let open_ends = open_ends.name();
        let rows = rows.map(|rows| format!("rows = {rows}, ")).unwrap_or_default();
        let quoted = if quoted { "quoted = true, " } else { "" };
        text += &format!(
            "texts = {{ whole_rows = {whole_rows}, {quoted}lines = {lines}, {rows}loose_marks = {loose_marks}, \
             open_ends = \"{open_ends}\", backslashes = {backslashes} }}\n"
        );
    }
    text
}

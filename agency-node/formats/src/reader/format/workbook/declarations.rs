//! What a workbook says about itself outside its cells' values: its tables, whether its formulas were calculated, and
//! which formulas are totals.

use std::io::{BufReader, Read as _};
use std::ops::RangeInclusive;

use quick_xml::events::{BytesStart, Event};
use quick_xml::{Reader, XmlVersion};

use crate::reader::format::container::archive::Archive;

/// Maximum number of bytes that are read of one part of the workbook.
const MAX_PART_BYTES: u64 = 32 << 20;

/// Maximum number of a sheet's tables that are read.
const MAX_TABLES: usize = 16;

/// The functions with which spreadsheets summarise a column. Lookups are absent, because records use them to
/// repeat a value from above.
const AGGREGATES: &[&str] = &[
    "SUM",
    "SUBTOTAL",
    "AGGREGATE",
    "AVERAGE",
    "MEDIAN",
    "COUNT",
    "COUNTA",
    "MIN",
    "MAX",
    "SUMIF",
    "SUMIFS",
    "SUMSQ",
    "SUMPRODUCT",
    "AVERAGEA",
    "AVERAGEIF",
    "AVERAGEIFS",
    "COUNTIF",
    "COUNTIFS",
    "COUNTBLANK",
    "MINIFS",
    "MAXIFS",
    "STDEV",
    "STDEVP",
    "VAR",
    "VARP",
    "MODE",
    "PERCENTILE",
    "QUARTILE",
    "LARGE",
    "SMALL",
    "GEOMEAN",
    "HARMEAN",
    "TRIMMEAN",
    "AVEDEV",
    "SKEW",
    "KURT",
];

/// The declarations that concern one worksheet.
#[derive(Debug, Default)]
pub(super) struct Declarations {
    /// Whether the program that wrote the workbook asks Excel to calculate all formulas on opening. Such a program may
    /// have stored 0 in place of each result.
    pub(super) needs_calculation: bool,
    pub(super) tables: Vec<DeclaredTable>,
    /// The worksheet's path in the archive.
    pub(super) part: String,
}

/// A range that is formatted as a table with a header row. Rows and columns are zero-based.
#[derive(Debug, Clone)]
pub(super) struct DeclaredTable {
    /// All rows, from the header to the totals row.
    pub(super) rows: RangeInclusive<u32>,
    pub(super) columns: RangeInclusive<u32>,
    pub(super) has_totals_row: bool,
}

impl Declarations {
    /// Reads the declarations of a worksheet. A part that is missing or invalid declares nothing.
    pub(super) fn read(archive: &mut Archive, sheet: &str) -> Self {
        let is_workbook = |kind: &str| kind.ends_with("/officeDocument");
        let workbook = related_parts(archive, "", "Type", &is_workbook).pop().unwrap_or_default();
        let (mut found, mut id) = (Self::default(), None);
        visit_elements(archive, &workbook, &mut |element| match element.local_name().as_ref() {
            "calcPr" => {
                let flag = attribute(element, "fullCalcOnLoad");
                found.needs_calculation = matches!(flag.as_deref(), Some("1" | "true"));
            }
            "sheet" if attribute(element, "name").as_deref() == Some(sheet) => {
                id = attribute(element, "id");
            }
            _ => {}
        });
        let is_sheet = |own: &str| Some(own) == id.as_deref();
        let Some(sheet) = related_parts(archive, &workbook, "Id", &is_sheet).pop() else {
            return found;
        };
        let tables = related_parts(archive, &sheet, "Type", &|kind| kind.ends_with("/table"));
        for part in tables.iter().take(MAX_TABLES) {
            visit_elements(archive, part, &mut |element| {
                if element.local_name().as_ref() == "table" && found.tables.len() < MAX_TABLES {
                    found.tables.extend(DeclaredTable::from_element(element));
                }
            });
        }
        Self { part: sheet, ..found }
    }
}

impl DeclaredTable {
    fn from_element(element: &BytesStart<'_>) -> Option<Self> {
        let is_zero = |name| attribute(element, name).map(|count| count == "0");
        let (rows, columns) = parse_range(&attribute(element, "ref")?)?;
        let has_totals_row = is_zero("totalsRowCount") == Some(false);
        (is_zero("headerRowCount") != Some(true)).then_some(Self { rows, columns, has_totals_row })
    }
}

/// The column that a formula summarises.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Summarised {
    /// A zero-based column of the sheet, as in `SUM(C2:C41)`.
    Position(u32),
    /// A column of a declared table, as in `SUBTOTAL(109,Stays[cost])`.
    Name(String),
}

/// Returns the column that a formula summarises, if it does nothing else. In that column the formula is a total,
/// whereas a running total and the sum of a row refer to other columns than their own.
pub(super) fn summarised_column(formula: &str) -> Option<Summarised> {
    let formula = formula.trim_start_matches(['=', '+']);
    let formula = formula.strip_prefix("ROUND(").unwrap_or(formula);
    let (function, arguments) = formula.trim_start_matches("_xlfn.").split_once('(')?;
    // `STDEV.S` and `QUARTILE.INC` are variants.
    let function = function.split('.').next().filter(|name| AGGREGATES.contains(name))?;
    // These two functions take the range of the condition first, and the summarised range last.
    let is_last = matches!(function, "SUMIF" | "AVERAGEIF");
    let named = arguments
        .strip_suffix("])")
        .and_then(|start| if is_last { start.rsplit_once('[') } else { start.split_once('[') });
    if let Some((_, name)) = named {
        // A condition on a cell, as in `SUMIF(Claims[id],[@id],Claims[cost])`, looks up a record's value in another table.
        let is_lookup = arguments.split(',').any(refers_to_a_cell);
        // An apostrophe escapes a special character of the name.
        return (!is_lookup).then(|| Summarised::Name(name.replace('\'', "")));
    }
    // More arithmetic after the call, as in `MAX(A$2:A9)+1`, computes a value of a record.
    let is_end = |(_, rest): &(&str, &str)| rest.is_empty() || rest.starts_with(',');
    let (arguments, _) = arguments.split_once(')').filter(is_end)?;
    let mut ranges = arguments.split(',').filter(|argument| argument.contains(':'));
    let range = if is_last { ranges.next_back() } else { ranges.next() };
    let (_, columns) = parse_range(range?)?;
    // A count over a range that grows when it is filled down, as in `COUNTA(A$1:A7)`, numbers the records.
    let (first, last) = range?.split_once(':')?;
    let is_row_fixed =
        |cell: &str| cell.trim_end_matches(|c: char| c.is_ascii_digit()).ends_with('$');
    let is_serial_number =
        function.starts_with("COUNT") && is_row_fixed(first) && !is_row_fixed(last);
    (columns.start() == columns.end() && !is_serial_number)
        .then(|| Summarised::Position(*columns.start()))
}

/// Whether a function's argument is one cell: `A2`, `[@id]`, or `Patients[[#This Row],[id]]` as files store it.
fn refers_to_a_cell(argument: &str) -> bool {
    let is_address = argument.starts_with(|c: char| c == '$' || c.is_ascii_uppercase())
        && argument.ends_with(|c: char| c.is_ascii_digit());
    is_address || argument.contains("[@") || argument.contains("[#This")
}

/// Parses a range such as `$C$2:C41` into its rows and columns.
pub(super) fn parse_range(text: &str) -> Option<(RangeInclusive<u32>, RangeInclusive<u32>)> {
    let parse_cell = |cell: &str| {
        let cell = cell.trim().replace('$', "");
        let (letters, digits) =
            cell.split_at_checked(cell.find(|c: char| !c.is_ascii_uppercase())?)?;
        let number = |number: u32, letter: u8| {
            number.checked_mul(26)?.checked_add(u32::from(letter - b'A') + 1)
        };
        let column = letters.bytes().try_fold(0, number)?.checked_sub(1)?;
        Some((digits.parse::<u32>().ok()?.checked_sub(1)?, column))
    };
    let (first, last) = text.split_once(':')?;
    let ((top, left), (bottom, right)) = (parse_cell(first)?, parse_cell(last)?);
    Some((top..=bottom, left..=right))
}

/// Returns the paths of the parts to which `part` has a relationship whose attribute `key` is wanted.
fn related_parts(
    archive: &mut Archive,
    part: &str,
    key: &str,
    is_wanted: &dyn Fn(&str) -> bool,
) -> Vec<String> {
    let (folder, name) = part.rsplit_once('/').unwrap_or(("", part));
    let mut parts = Vec::new();
    visit_elements(archive, &resolve(folder, &format!("_rels/{name}.rels")), &mut |element| {
        if attribute(element, key).is_some_and(|value| is_wanted(&value)) {
            parts.extend(attribute(element, "Target").map(|target| resolve(folder, &target)));
        }
    });
    parts
}

/// Resolves a path, which may be absolute or contain `..`, against a folder of the archive.
fn resolve(folder: &str, path: &str) -> String {
    let mut steps = Vec::new();
    for step in folder.split('/').filter(|_| !path.starts_with('/')).chain(path.split('/')) {
        match step {
            "" | "." => {}
            ".." => _ = steps.pop(),
            step => steps.push(step),
        }
    }
    steps.join("/")
}

fn visit_elements(archive: &mut Archive, part: &str, visit: &mut dyn FnMut(&BytesStart<'_>)) {
    let Ok(member) = archive.by_name(part) else { return };
    let mut reader = Reader::from_reader(BufReader::new(member.take(MAX_PART_BYTES)));
    let mut buffer = Vec::new();
    loop {
        match reader.read_event_into(&mut buffer) {
            Ok(Event::Start(element) | Event::Empty(element)) => visit(&element),
            Ok(Event::Eof) | Err(_) => return,
            Ok(_) => {}
        }
        buffer.clear();
    }
}

/// Returns the value of the attribute with this name in any namespace.
fn attribute(element: &BytesStart<'_>, name: &str) -> Option<String> {
    let mut attributes = element.attributes();
    let mut valid = attributes.with_checks(false).map_while(Result::ok);
    let found = valid.find(|attribute| attribute.key.local_name().as_ref() == name)?;
    found.normalized_value(XmlVersion::Implicit1_0).ok().map(Into::into)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_summary_of_one_column_can_be_a_total() {
        for total in ["SUM(C2:C41)", "SUBTOTAL(9,$C$2:$C$41)", "ROUND(AVERAGE(C2:C41),1)"] {
            assert_eq!(summarised_column(total), Some(Summarised::Position(2)), "{total}");
        }
        let name = Summarised::Name("cost (#)".to_owned());
        assert_eq!(summarised_column("SUBTOTAL(109,Stays[cost ('#)])"), Some(name));
        for other in [
            "SUM(A42:B42)",
            "MAX(C$2:C41)+1",
            "B42/SUM(B2:B99)",
            "SUM(Other!C2:C41)",
            "COUNTA(A$1:A7)",
            "SUMIF(Claims[id],A2,Claims[cost])",
            "SUMIF(Claims[id],Patients[[#This Row],[id]],Claims[cost])",
        ] {
            assert_eq!(summarised_column(other), None, "{other}");
        }
    }
}

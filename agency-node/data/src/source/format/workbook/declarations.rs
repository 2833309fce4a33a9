//! What a workbook says about itself outside its cells' values: its tables, whether its formulas were calculated, and
//! which formulas are totals.

use std::io::{BufReader, Read as _};
use std::ops::RangeInclusive;

use quick_xml::events::{BytesStart, Event};
use quick_xml::{Reader, XmlVersion};

use crate::source::format::container::archive::Archive;

/// Maximum number of bytes that are read of one part of the workbook.
const MAX_PART_BYTES: u64 = 32 << 20;

/// Maximum number of a sheet's tables that are read.
const MAX_TABLES: usize = 16;

/// The functions with which spreadsheets summarise a column, each with its opening parenthesis.
const AGGREGATES: [&str; 9] =
    ["SUM(", "SUBTOTAL(", "AGGREGATE(", "AVERAGE(", "MEDIAN(", "COUNT(", "COUNTA(", "MIN(", "MAX("];

/// The declarations that concern one worksheet.
#[derive(Debug, Default)]
pub(super) struct Declarations {
    /// Whether the program that wrote the workbook asks Excel to calculate all formulas on opening. Such a program may
    /// have stored 0 in place of each result.
    pub(super) needs_calculation: bool,
    pub(super) tables: Vec<DeclaredTable>,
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
        found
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

/// Returns whether the formula of a cell summarises other rows of the cell's own column, as AutoSum's does. A running
/// total and the sum of a row refer to other columns.
pub(super) fn summarises_own_column(formula: &str, row: u32, column: u32) -> bool {
    let formula = formula.trim_start_matches(['=', '+']);
    let formula = formula.strip_prefix("ROUND(").unwrap_or(formula);
    let Some(arguments) = AGGREGATES.iter().find_map(|name| formula.strip_prefix(name)) else {
        return false;
    };
    // More arithmetic after the call, as in `MAX(A$2:A9)+1`, computes a value of a record.
    let Some((arguments, rest)) = arguments.split_once(')') else { return false };
    let mut ranges = arguments.split(',').filter_map(parse_range);
    (rest.is_empty() || rest.starts_with(','))
        && ranges.any(|(rows, columns)| columns == (column..=column) && !rows.contains(&row))
}

/// Parses a range such as `$C$2:C41` into its rows and columns.
fn parse_range(text: &str) -> Option<(RangeInclusive<u32>, RangeInclusive<u32>)> {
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
    fn only_a_summary_of_the_cells_own_column_is_a_total() {
        let in_c42 = |formula| summarises_own_column(formula, 41, 2);
        for total in
            ["SUM(C2:C41)", "SUBTOTAL(9,$C$2:$C$41)", "ROUND(AVERAGE(C2:C41),1)", "SUM(C43:C50)"]
        {
            assert!(in_c42(total), "{total}");
        }
        for other in [
            "SUM(A42:B42)",
            "SUM(B$2:B42)",
            "MAX(C$2:C41)+1",
            "B42/SUM(B2:B99)",
            "SUM(Other!C2:C41)",
        ] {
            assert!(!in_c42(other), "{other}");
        }
    }
}

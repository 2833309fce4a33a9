//! Reads the labels of several targets from a row, and supplies empty cells for the columns that a table lacks.
//!
//! Each label depends on one cell. Whether a column is absent depends only on the header.

use tributary_job::account::Change;
use tributary_job::spec::{DataSpec, RowCause, RowOutcome, TargetSpec};
use tributary_value::matching::{ValueIndex, is_missing};

use crate::error::DataError;
use crate::source::names::{Names, push_column};
use crate::source::{Cell, Row, Table, column_key, list_of_field};
use crate::table::cells::TypedRow;
use crate::table::classes::{Classes, index_titles};

/// What a target's column is if it holds Parquet's lists of texts, with the remedy.
const TEXT_LISTS: &str = "a Parquet list of texts, which cannot be read: join each list into one text with \";\", and write \"none\" \
    for an empty list";

/// The columns of a label with several targets. There are none for any other label.
pub(crate) struct TargetColumns {
    /// Each target's position in a row, and its values.
    targets: Vec<(usize, Values)>,
}

enum Values {
    Classes(Classes),
    Codes(CodeIndex),
}

/// The codes of a target whose cells list any number of them.
struct CodeIndex {
    target: TargetSpec,
    codes: ValueIndex,
    titles: ValueIndex,
    /// Whether commas separate codes too: the target names no separator, and no code contains a comma.
    splits_at_commas: bool,
}

impl CodeIndex {
    fn new(target: &TargetSpec) -> Self {
        let has_comma = target.codes.iter().any(|code| code.contains(','));
        Self {
            target: target.clone(),
            codes: ValueIndex::new((0..).zip(target.codes.iter().map(String::as_str))),
            titles: index_titles(&target.titles),
            splits_at_commas: target.separator.is_none() && !has_comma,
        }
    }

    fn find(&self, text: &[u8]) -> Option<u32> {
        self.codes.find(text).or_else(|| self.titles.find(text))
    }

    /// Returns the index of each code in a cell, which is `None` for an unlisted one. A missing label has no list.
    fn read(&self, cell: &[u8]) -> Option<Vec<Option<u32>>> {
        // A card turns a cell with one code into its title, which may contain a separator.
        if let Some(code) = self.titles.find(cell).filter(|_| self.codes.find(cell).is_none()) {
            return Some(vec![Some(code)]);
        }
        let mut found = Vec::new();
        for part in split_codes(&self.target, cell)? {
            match self.find(part.as_bytes()) {
                None if self.splits_at_commas => {
                    found.extend(part.split(',').map(|code| self.find(code.trim().as_bytes())));
                }
                code => found.push(code),
            }
        }
        Some(found)
    }
}

impl TargetColumns {
    /// Appends the targets' columns to `selected`.
    pub(crate) fn new(spec: &DataSpec, selected: &mut Vec<String>) -> Self {
        let values = |target: &TargetSpec| match target.to_label() {
            Some(label) => {
                // No third value can be scored as a wrong answer to a yes-or-no question.
                let score_unlisted = spec.score_unlisted && !target.classes.is_empty();
                Values::Classes(Classes::from_label(&label, score_unlisted))
            }
            None => Values::Codes(CodeIndex::new(target)),
        };
        let targets = spec.label.targets();
        let targets = targets.iter().filter(|_| spec.label.has_targets());
        let locate = |target: &TargetSpec| (push_column(selected, &target.column), values(target));
        Self { targets: targets.map(locate).collect() }
    }

    /// Sets a row's label for each task, and notes the cells without any listed value. An unlisted class is a missing label,
    /// and an unlisted code is no task.
    pub(crate) fn fill(&self, row: &Row, out: &mut TypedRow) {
        let mut scratch = Vec::new();
        out.task_labels.clear();
        for (index, (at, values)) in (0..).zip(&self.targets) {
            let text = row.list(*at).unwrap_or_else(|| row.cell(*at).text(&mut scratch));
            let is_unlisted = match values {
                Values::Classes(classes) => {
                    let class = classes.find(text);
                    out.task_labels.push(class);
                    class.is_none() && classes.is_unlisted(text)
                }
                Values::Codes(codes) => {
                    let (listed, start) = (codes.read(text), out.task_labels.len());
                    let end = start + codes.target.codes.len();
                    out.task_labels.resize(end, listed.as_ref().map(|_| 0));
                    let listed = listed.unwrap_or_default();
                    for code in listed.iter().flatten() {
                        out.task_labels[start + *code as usize] = Some(1);
                    }
                    !listed.is_empty() && listed.iter().all(Option::is_none)
                }
            };
            if is_unlisted {
                out.changes.push(RowOutcome::changed(Change::Unlisted, RowCause::Target(index)));
            }
        }
    }
}

/// Returns the codes that a cell lists, or `None` if its label is missing. The cell is a list as JSON or Python writes it, or
/// codes between the target's separators.
#[must_use]
pub fn split_codes(target: &TargetSpec, cell: &[u8]) -> Option<Vec<String>> {
    if cell.is_empty() || (is_missing(cell) && !cell.eq_ignore_ascii_case(b"none")) {
        return None;
    }
    if is_missing(cell) {
        return Some(Vec::new());
    }
    let text = String::from_utf8_lossy(cell);
    let parts: Vec<String> = match text.strip_prefix('[').and_then(|text| text.strip_suffix(']')) {
        Some(list) => split_quoted(list, target),
        None => text.split(|character| target.is_separator(character)).map(str::to_owned).collect(),
    };
    let codes = parts.iter().map(|code| code.trim()).filter(|code| !code.is_empty());
    Some(codes.map(str::to_owned).collect())
}

/// Splits the inside of a list in brackets. NumPy separates its quoted elements only by spaces.
fn split_quoted(list: &str, target: &TargetSpec) -> Vec<String> {
    if let Ok(texts) = serde_json::from_str(&format!("[{list}]")) {
        return texts;
    }
    let (mut parts, mut part, mut quote) = (Vec::new(), String::new(), None);
    for character in list.chars() {
        let ends_part = match quote {
            Some(quote) => character == quote,
            None => character == ',' || target.is_separator(character),
        };
        if ends_part {
            quote = None;
            parts.push(std::mem::take(&mut part));
        } else if quote.is_none() && matches!(character, '\'' | '"') && part.trim().is_empty() {
            quote = Some(character);
        } else {
            part.push(character);
        }
    }
    parts.push(part);
    parts
}

/// A table in which the [optional columns](DataSpec::optional_columns) that it lacks have missing cells. So have the
/// [unoffered](DataSpec::is_unoffered) ones, which are never read.
pub(crate) struct OptionalColumnsTable<'a> {
    table: &'a mut dyn Table,
    spec: &'a DataSpec,
    /// The positions of the selected columns that are not read.
    absent: Vec<usize>,
}

impl<'a> OptionalColumnsTable<'a> {
    /// Wraps a table in which no columns are selected yet.
    pub(crate) fn new(table: &'a mut dyn Table, spec: &'a DataSpec) -> Self {
        Self { table, spec, absent: Vec::new() }
    }
}

impl Table for OptionalColumnsTable<'_> {
    fn wrapped(&self) -> Option<&dyn Table> {
        Some(&*self.table)
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let is_optional = |column: &str| self.spec.optional_columns().any(|name| name == column);
        // A format without fixed columns gives missing cells by itself.
        let has_optional = self.spec.optional_columns().next().is_some();
        let header = has_optional.then(|| self.table.names()).flatten();
        // Such a list has another name in the header, and would pass for an absent target.
        let mut lists = header.iter().flatten().filter_map(|name| list_of_field(name));
        let is_read = |list: &&str| {
            let is_list = |column: &&String| column_key(column) == column_key(list);
            columns
                .iter()
                .filter(is_list)
                .any(|column| is_optional(column) && !self.spec.is_unoffered(column))
        };
        if let Some(list) = lists.find(is_read) {
            return Err(DataError::ColumnType {
                column: list.to_owned(),
                found: TEXT_LISTS.to_owned(),
            });
        }
        let header = header.as_ref().map(|names| Names::new(names.iter().map(String::as_bytes)));
        let is_absent = |column: &str| {
            let lacks = |header: &Names<'_>| {
                matches!(header.find(column), Err(DataError::MissingColumn { .. }))
            };
            self.spec.is_unoffered(column)
                || (is_optional(column) && header.as_ref().is_some_and(lacks))
        };
        self.absent = (0..columns.len()).filter(|at| is_absent(&columns[*at])).collect();
        // Another selected column keeps the place of each absent one, and `next` empties its cells.
        let mut sources = columns.to_vec();
        if let Some(stand_in) = columns.iter().find(|column| !is_absent(column)) {
            self.absent.iter().for_each(|at| sources[*at].clone_from(stand_in));
        }
        self.table.select(&sources)
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let has_row = self.table.next(row)?;
        self.absent.iter().for_each(|at| row.set_cell(*at, Cell::Missing));
        Ok(has_row)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Dataset;

    fn spec() -> DataSpec {
        toml::from_str(
            "features = [{ kind = 'words', column = 'text', buckets = 64, max_words = 2 }]\n\
             label.targets = [{ column = 'a', positive = 'yes', negative = 'no' }, \
             { column = 'b', classes = ['x', 'y', 'z'] }, { column = 'c', codes = ['01', 'p, q'] }]",
        )
        .unwrap()
    }

    fn labels(data: &Dataset) -> Vec<Vec<Option<u32>>> {
        let known = |label: f32| (!label.is_nan()).then_some(label as u32);
        let row = |row| data.task_labels(&[row]).into_iter().map(known).collect();
        (0..data.len() as u32).map(row).collect()
    }

    #[test]
    fn a_row_keeps_the_labels_that_it_has() {
        let table = "text,a,b,c\nu,yes,z,01\nv,,w,\"p, q | 7;01\"\nw x y,NO,NA,\n,maybe,x,none\n";
        let data = Dataset::read_csv(table.as_bytes(), &spec()).unwrap();
        let expected = [
            [Some(1), Some(2), Some(1), Some(0)],
            [None, None, Some(1), Some(1)],
            [Some(0), None, None, None],
            [None, Some(0), Some(0), Some(0)],
        ];
        assert_eq!(labels(&data), expected);
        let counts = data.count_labels(&[0, 1, 2, 3], false).into_values();
        assert_eq!(counts, [1.0, 1.0, 0.0, 2.0, 1.5, 1.5]);
        let account = data.row_account(&spec(), false);
        let changed: Vec<_> =
            account.changed.iter().map(|entry| (entry.reason, entry.column.as_deref())).collect();
        for column in ["a", "b"] {
            assert!(changed.contains(&(Change::Unlisted, Some(column))), "{changed:?}");
        }
        assert!(changed.contains(&(Change::Cut, Some("text"))), "{changed:?}");
    }

    #[test]
    fn a_scored_table_has_no_third_answer_to_a_yes_or_no_question() {
        let table = "text,a\nu,maybe\nv,no\n";
        let data = Dataset::read_csv(table.as_bytes(), &spec().for_scoring()).unwrap();
        assert_eq!([labels(&data)[0][0], labels(&data)[1][0]], [None, Some(0)]);
    }

    #[test]
    fn commas_separate_codes_that_contain_none() {
        let target = "column = 'c'\ncodes = ['01', 'p', 'q']\ntitles = ['', 'pain, chest', '']";
        let targets = vec![toml::from_str(target).unwrap()];
        let spec = DataSpec { label: tributary_job::spec::LabelSpec::several(targets), ..spec() };
        let table = "text,c\nu,\"q, 7,01\"\nv,\"pain, chest;q\"\n";
        let data = Dataset::read_csv(table.as_bytes(), &spec).unwrap();
        assert_eq!(labels(&data), [[1, 0, 1].map(Some), [0, 1, 1].map(Some)]);
    }

    #[test]
    fn a_table_may_lack_targets_but_no_input() {
        let data = Dataset::read_csv("B,text\ny,yes\n".as_bytes(), &spec()).unwrap();
        assert_eq!(labels(&data), [[None, Some(1), None, None]]);
        let error = Dataset::read_csv("a,b,c\nyes,y,01\n".as_bytes(), &spec()).unwrap_err();
        assert!(error.to_string().contains("text"), "{error}");
        let error = Dataset::read_csv("text,c.list.element\nu,\n".as_bytes(), &spec()).unwrap_err();
        assert!(error.to_string().contains("join each list"), "{error}");
    }

    #[test]
    fn a_target_that_the_card_did_not_list_is_not_read_once_the_table_has_it() {
        let spec = DataSpec { absent_targets: [("va".into(), vec!["a".into()])].into(), ..spec() };
        let read = |agency| {
            let spec = spec.clone().at_agency(agency);
            labels(&Dataset::read_csv("text,a,b\nu,yes,y\n".as_bytes(), &spec).unwrap())
        };
        assert_eq!(read("va"), [[None, Some(1), None, None]]);
        assert_eq!(read("nih"), [[Some(1), Some(1), None, None]]);
    }

    #[test]
    fn a_table_of_texts_without_some_targets_has_a_preview() {
        let text =
            toml::from_str("column = 'text'\ncontext = 8\ntokenizer.kind = 'bytes'").unwrap();
        let spec = DataSpec { features: Vec::new(), text: Some(text), ..spec() };
        let mut table =
            crate::source::JsonLines::new(r#"{"text": "hello", "a": "yes"}"#.as_bytes());
        let preview = crate::language::preview::preview(&mut table, &spec, &crate::Assets::none());
        assert_eq!(preview.unwrap().unwrap().rows, 1);
    }

    #[test]
    fn absent_targets_of_a_network_have_missing_elements() {
        let mut spec: DataSpec = toml::from_str(
            "features = [{ kind = 'array', column = 'x', shape = [], min = 0, max = 9 }, \
             { kind = 'array', column = 'a', shape = [], min = 0, max = 1 }, \
             { kind = 'array', column = 'b', shape = [2], min = 0, max = 1 }]",
        )
        .unwrap();
        assert!(Dataset::read_csv("x\n7\n".as_bytes(), &spec).is_err());
        spec.optional_targets = vec!["a".into(), "b".into()];
        for table in ["x\n7\n", "x,a,b\n7,,\n"] {
            let (data, mut record) =
                (Dataset::read_csv(table.as_bytes(), &spec).unwrap(), Vec::new());
            data.features(&[0], &tributary_job::Normalisation::identity(0), &mut record);
            assert_eq!(format!("{record:?}"), "[7.0, NaN, NaN, NaN]");
        }
    }

    #[test]
    fn lists_are_read_as_programs_write_them() {
        let target = &spec().label.targets()[2].clone();
        for cell in ["01;p, q", r#"["01", "p, q"]"#, "['01', 'p, q']", "['01' 'p, q']"] {
            assert_eq!(split_codes(target, cell.as_bytes()).unwrap(), ["01", "p, q"], "{cell}");
        }
        assert_eq!(split_codes(target, b"[1, 2]").unwrap(), ["1", "2"]);
        assert_eq!(split_codes(target, b"[]"), Some(Vec::new()));
        assert_eq!([b"NA", &b"null"[..]].map(|cell| split_codes(target, cell)), [None, None]);
    }
}

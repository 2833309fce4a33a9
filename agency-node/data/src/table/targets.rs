//! Reads the labels of several targets from a row, and supplies empty cells for the columns that a table lacks.
//!
//! Each label depends on one cell. Whether a column is absent depends only on the header.

use tributary_job::account::{Change, Omission};
use tributary_job::spec::{CodeSet, DataSpec, ListedCodes, RowCause, RowOutcome, TargetSpec};
use tributary_value::matching::ValueIndex;

use crate::error::DataError;
use crate::source::names::{Names, push_column};
use crate::source::{Cell, Row, Table};
use crate::table::cells::TypedRow;
use crate::table::classes::{Classes, index_titles};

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
pub struct CodeIndex {
    count: usize,
    separator: Option<char>,
    has_flags: bool,
    codes: CodeSet,
    titles: ValueIndex,
    /// Whether a code contains a comma, so that commas separate no codes.
    has_commas: bool,
}

/// What a cell says about a target's codes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CodeLabel {
    /// The cell is empty, or marks a missing value.
    Missing,
    /// The cell is damaged, or has a code that the dataset's card or mapping does not know. It is a missing label too.
    Unreadable,
    /// The codes of the cell. All other codes of the target do not apply.
    Listed {
        /// The indices of the target's codes that apply.
        learned: Vec<u32>,
        /// The cell's other codes.
        others: Vec<String>,
    },
}

impl CodeIndex {
    /// Indexes a target's codes and titles.
    #[must_use]
    pub fn new(target: &TargetSpec) -> Self {
        Self {
            count: target.codes.len(),
            separator: target.separator.as_ref().and_then(|text| text.chars().next()),
            has_flags: target.flags,
            codes: CodeSet::new(&target.codes),
            titles: index_titles(&target.titles),
            has_commas: target.codes.iter().any(|code| code.contains(',')),
        }
    }

    /// Reads the cell `at` of a row.
    #[must_use]
    pub fn read(&self, row: &Row, at: usize) -> CodeLabel {
        let mut scratch = Vec::new();
        let cell = row.codes_text(at, &mut scratch);
        let Some(list) = ListedCodes::parse(cell, self.separator) else {
            return CodeLabel::Missing;
        };
        if self.has_flags && (!list.unread.is_empty() || !list.codes(|_| true).is_empty()) {
            let flags =
                list.flags().filter(|flags| flags.len() == self.count && list.unread.is_empty());
            let Some(flags) = flags else { return CodeLabel::Unreadable };
            let learned =
                (0..).zip(flags).filter(|(_, is_set)| *is_set).map(|(at, _)| at).collect();
            return CodeLabel::Listed { learned, others: Vec::new() };
        }
        // A card turns a cell with one code into its title, which may contain a separator or brackets.
        if let Some(code) = self.find(cell).filter(|_| !cell.eq_ignore_ascii_case(b"none")) {
            return CodeLabel::Listed { learned: vec![code], others: Vec::new() };
        }
        if !list.unread.is_empty() {
            return CodeLabel::Unreadable;
        }
        let (mut learned, mut others) = (Vec::new(), Vec::new());
        for code in list.codes(|text| self.has_commas || self.find(text.as_bytes()).is_some()) {
            match self.find(code.as_bytes()) {
                Some(index) => learned.push(index),
                None => others.push(code),
            }
        }
        CodeLabel::Listed { learned, others }
    }

    fn find(&self, text: &[u8]) -> Option<u32> {
        self.codes.find(&String::from_utf8_lossy(text)).or_else(|| self.titles.find(text))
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
    /// and an unlisted code is no task. A row without any label remains a record, which the account lists as left out.
    pub(crate) fn fill(&self, row: &Row, out: &mut TypedRow) {
        let mut scratch = Vec::new();
        let mut first_unusable = None;
        out.task_labels.clear();
        for (index, (at, values)) in (0..).zip(&self.targets) {
            let change = match values {
                Values::Classes(classes) => {
                    let text = row.list(*at).unwrap_or_else(|| row.cell(*at).text(&mut scratch));
                    let class = classes.find(text);
                    out.task_labels.push(class);
                    (class.is_none() && classes.is_unlisted(text)).then_some(Change::Unlisted)
                }
                Values::Codes(codes) => {
                    let (label, start) = (codes.read(row, *at), out.task_labels.len());
                    let is_known = matches!(label, CodeLabel::Listed { .. });
                    out.task_labels.resize(start + codes.count, is_known.then_some(0));
                    match label {
                        CodeLabel::Missing => None,
                        CodeLabel::Unreadable => Some(Change::Unparsable),
                        CodeLabel::Listed { learned, others } => {
                            learned
                                .iter()
                                .for_each(|code| out.task_labels[start + *code as usize] = Some(1));
                            (learned.is_empty() && !others.is_empty()).then_some(Change::Unlisted)
                        }
                    }
                }
            };
            if let Some(change) = change {
                out.changes.push(RowOutcome::changed(change, RowCause::Target(index)));
                first_unusable.get_or_insert(RowCause::Target(index));
            }
        }
        if !self.targets.is_empty() && out.task_labels.iter().all(Option::is_none) {
            let unusable = |cause| RowOutcome::left_out(Omission::UnusableLabel, cause);
            out.changes.push(first_unusable.map_or(RowOutcome::NO_LABEL, unusable));
        }
    }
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
    fn a_damaged_list_is_a_missing_label_and_no_empty_one() {
        let table = "text,c\nu,\"{01,7}\"\nu,{7}\nu,\"{01,\"\n";
        let data = Dataset::read_csv(table.as_bytes(), &spec()).unwrap();
        let of_first_code = Vec::from_iter(labels(&data).iter().map(|row| row[2]));
        assert_eq!(of_first_code, [Some(1), Some(0), None]);
    }

    /// Has no label, an unreadable list alone and beside a label, an unlisted class alone, and only an unlisted code.
    const AWKWARD: &str = "text,a,b,c\nw x y,,,\nu,,,\"{01,\"\nu,yes,,\"{01,\"\nu,,w,\nu,,,7\n";

    #[test]
    fn rows_without_a_label_remain_records_and_count_as_left_out() {
        for spec in [spec(), spec().for_scoring()] {
            assert_eq!(Dataset::read_csv(AWKWARD.as_bytes(), &spec).unwrap().len(), 5);
        }
        let data = Dataset::read_csv(AWKWARD.as_bytes(), &spec()).unwrap();
        assert_eq!(
            data.row_account(&spec(), false).summary(),
            "Rows: 5 read, 2 used; left out: 1 (no label), 1 (b unusable, and no other label), \
             1 (c unusable, and no other label); changed: 1 (c not listed), 1 (c unparsable)."
        );
    }

    #[test]
    fn each_row_adds_one_to_the_counts_of_new_and_older_jobs() {
        let data = Dataset::read_csv(AWKWARD.as_bytes(), &spec()).unwrap();
        let older = spec().counted_outcomes(true);
        let mut newer = [older.clone(), spec().target_outcomes()].concat();
        newer.sort_unstable();
        let outcome_of = |row: u32, counted: &[RowOutcome]| {
            let counts = data.count_units(counted, &[row], &[]).into_values();
            assert_eq!(counts.iter().sum::<f64>(), 1.0);
            counted[counts.iter().position(|count| *count == 1.0).unwrap()]
        };
        let changed = |change, target| RowOutcome::changed(change, RowCause::Target(target));
        let unusable =
            |target| RowOutcome::left_out(Omission::UnusableLabel, RowCause::Target(target));
        let [b, c] = [1, 2].map(|target| changed(Change::Unlisted, target));
        let cut = RowOutcome::changed(Change::Cut, RowCause::Feature(0));
        assert_eq!([0, 1, 2, 3, 4].map(|row| outcome_of(row, &older)), [cut, c, c, b, c]);
        assert_eq!(
            [0, 1, 2, 3, 4].map(|row| outcome_of(row, &newer)),
            [RowOutcome::NO_LABEL, unusable(2), changed(Change::Unparsable, 2), unusable(1), c]
        );
    }

    #[test]
    fn flags_are_a_label_only_if_there_is_one_for_each_code() {
        let target = toml::from_str("column = 'c'\ncodes = ['1', '2']\nflags = true").unwrap();
        let spec =
            DataSpec { label: tributary_job::spec::LabelSpec::several(vec![target]), ..spec() };
        let data =
            Dataset::read_csv("text,c\nu,0;1\nu,none\nu,1;9\nu,1\n".as_bytes(), &spec).unwrap();
        assert_eq!(labels(&data), [[Some(0), Some(1)], [Some(0); 2], [None; 2], [None; 2]]);
    }
}

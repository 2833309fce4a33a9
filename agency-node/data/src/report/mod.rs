//! The data quality report, which shows the data's owner how a table fits a job before the job runs.
//!
//! It reads every row, valid or not, and counts each column's cells: total, missing, non-numeric, out of bounds and
//! unlisted (a category value that the job does not list). The whole report is derived from the agency's private
//! records and must stay at the agency. The unlisted values themselves are kept in separate fields (`Codes`) and shown
//! only on request.

mod display;
mod groups;
mod query;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use tributary_job::JobSpec;
use tributary_job::plan::MAX_RECORDS_PER_NODE;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, LabelValues, Transform};

use crate::error::DataError;
use crate::persons::Grouping;
use crate::source::ArrayProblem;
use crate::source::{Cell, Number, Row, Table, UnmappedCodes};
use crate::table::bad_rows::{RowProblem, Skipped};
use crate::table::cells::TypedRow;
use crate::table::columns::Columns;
use crate::table::date_parts::DatePartsTable;
use crate::table::targets::OptionalColumnsTable;
use tributary_value::matching::{ValueIndex, is_missing};
use tributary_value::number::{NumberFormat, detect_format};

pub use self::groups::GroupReport;

/// Maximum distinct unlisted values that are recorded per column.
const MAX_RECORDED_CODES: usize = 200;

/// The counts from one pass over a table.
#[derive(Debug, Default)]
pub struct Report {
    /// Number of rows that pass the mapping's row filter.
    pub rows: u64,
    /// Number of rows that the mapping's row filter drops.
    pub filtered: u64,
    /// Number of rows that are skipped as totals, notes or headers.
    pub non_records: u64,
    /// The rows that a job would skip, by reason.
    pub skipped: Skipped,
    /// Rows that a job would train on.
    pub used: u64,
    /// Number of usable rows beyond the per-node record limit.
    pub over_record_limit: u64,
    /// Number of persons, if the job has a person column.
    pub persons: Option<u64>,
    /// The number of rows with each label value or, for several targets, with a label for each.
    pub labels: Vec<(String, u64)>,
    /// Labels that are not among the job's values.
    pub label_codes: Codes,
    /// A warning if all rows have the same label.
    pub single_label_warning: Option<String>,
    /// One entry per feature, and one for a label that is a number.
    pub columns: Vec<ColumnReport>,
    /// One entry per sensitive attribute.
    pub groups: Vec<GroupReport>,
    /// Codes that the mapping's code tables do not list.
    pub unmapped: Vec<UnmappedCodes>,
    /// The error that strict reading, which fails at the first unusable row instead of skipping it, would return.
    pub first_problem: Option<DataError>,
}

/// The cell counts of one feature.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ColumnReport {
    /// The column's name, or the first and last names of a block of numbered columns.
    pub column: String,
    /// Whether the feature is categorical.
    pub is_category: bool,
    /// Whether this is a feature column that the job's model predicts, in place of a label column.
    pub is_target: bool,
    /// Cells that were read.
    pub cells: u64,
    /// Missing cells.
    pub missing: u64,
    /// Cells that are not finite numbers.
    pub non_numeric: u64,
    /// Number of non-numeric cells that would be numbers if the comma were read as a decimal mark.
    pub decimal_commas: u64,
    /// Number of non-numeric or unlisted cells that derive from an invalid date.
    pub invalid_dates: u64,
    /// Number of cells below the job's lower bound, which are clamped.
    pub below: u64,
    /// Number of cells above the job's upper bound, which are clamped.
    pub above: u64,
    /// Number of cells whose value the job does not list. Such cells are encoded as all zeros.
    pub unlisted: u64,
    /// The unlisted values.
    pub codes: Codes,
}

impl ColumnReport {
    /// Returns the counts of non-numeric and of unlisted cells, excluding invalid dates.
    fn without_dates(&self) -> (u64, u64) {
        let Self { non_numeric, unlisted, invalid_dates, .. } = self;
        if self.is_category {
            (*non_numeric, unlisted.saturating_sub(*invalid_dates))
        } else {
            (non_numeric.saturating_sub(*invalid_dates), *unlisted)
        }
    }

    /// Returns whether the column has values and the job lists none of them.
    pub fn is_unmatched(&self) -> bool {
        self.unlisted > 0 && self.unlisted + self.missing == self.cells
    }
}

/// The frequencies of the first `MAX_RECORDED_CODES` distinct values that a job does not list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Codes(BTreeMap<String, u64>);

impl Codes {
    fn add(&mut self, text: &[u8]) {
        let Ok(text) = std::str::from_utf8(text) else { return };
        if let Some(count) = self.0.get_mut(text) {
            *count += 1;
        } else if self.0.len() < MAX_RECORDED_CODES {
            self.0.insert(text.to_owned(), 1);
        }
    }

    /// The unlisted values with their counts, most frequent first.
    pub fn most_frequent(&self) -> Vec<(&str, u64)> {
        let mut all: Vec<(&str, u64)> = self.0.iter().map(|(t, n)| (t.as_str(), *n)).collect();
        all.sort_by(|a, b| b.1.cmp(&a.1).then(a.0.cmp(b.0)));
        all
    }
}

impl Report {
    /// Scans a table and builds the report for a job's data specification.
    ///
    /// # Errors
    /// [`DataError`] if the file cannot be read or lacks a column; an invalid cell is never an error.
    pub fn from_table(table: &mut dyn Table, spec: &DataSpec) -> Result<Self, DataError> {
        let table = &mut OptionalColumnsTable::new(table, spec);
        let table = &mut DatePartsTable::new(table, spec);
        let columns = Columns::resolve(table, spec)?;
        let groups = GroupReport::for_all_attributes(columns.groups());
        let mut report = Self { labels: label_values(spec), groups, ..Self::default() };
        // Among the columns that are selected from the table, the label and the person identifier precede the features.
        let first_feature_position =
            usize::from(spec.has_single_label()) + usize::from(spec.person_column.is_some());
        let first_tasks = spec.label.first_tasks();
        // A numeric label has bounds, like a feature.
        let label = label_as_feature(&spec.label);
        let counted = with_classes_as_categories(spec);
        let mut features = feature_counters(&counted, first_feature_position);
        features.extend(feature_counters(label.as_slice(), 0));
        // A random sample of a person's rows has as many rows as the first ones, which are easier to count.
        let limit = spec.person_limit().unwrap_or(u32::MAX);
        let mut grouping =
            spec.person_column.as_ref().map(|_| Grouping::new(limit, table.identifier_rule()));
        let (mut row, mut cells, mut scratch) = (Row::default(), TypedRow::default(), Vec::new());
        while table.next(&mut row)? {
            report.rows += 1;
            let fill_result = columns.fill(&row, &mut cells);
            if report.first_problem.is_none() {
                report.first_problem = columns.error(&row, &fill_result);
            }
            if !fill_result.is_err_and(RowProblem::is_unreadable) {
                features.iter_mut().for_each(|feature| feature.add(&row, &mut scratch));
            }
            if let Err(problem) = fill_result {
                report.skipped.count(problem);
                if problem == RowProblem::UnknownLabel {
                    report.label_codes.add(row.cell(0).text(&mut scratch));
                }
                continue;
            }
            if grouping.as_mut().is_some_and(|persons| !persons.admit(&cells.person)) {
                report.skipped.over_person_limit += 1;
            } else if report.used >= MAX_RECORDS_PER_NODE {
                report.over_record_limit += 1;
            } else {
                report.used += 1;
            }
            if spec.label.has_targets() {
                let counts = report.labels.iter_mut().zip(&first_tasks);
                counts.for_each(|((_, count), at)| {
                    *count += u64::from(cells.task_labels[*at].is_some())
                });
            } else if let Some((_, count)) = report.labels.get_mut(cells.label as usize) {
                *count += 1;
            }
            let row_groups = columns.groups().iter().zip(&cells.groups);
            for (report, (column, group)) in report.groups.iter_mut().zip(row_groups) {
                report.add(column, *group, &row);
            }
        }
        let present = (0..).zip(&report.labels).filter(|(_, (_, count))| *count > 0);
        let missing_class =
            spec.label.describe_missing_class(&present.map(|(class, _)| class).collect());
        report.single_label_warning =
            missing_class.map(|missing_class| format!("{}: {missing_class}", spec.label.column));
        let notes = table.notes();
        report.non_records = notes.non_record_count();
        (report.filtered, report.unmapped) = (notes.filtered, notes.unmapped);
        report.persons = grouping.map(|persons| persons.len() as u64);
        report.columns = features.into_iter().map(|feature| feature.report).collect();
        Ok(report)
    }

    /// Marks the columns whose missing cells the job's model learns as imputed values.
    #[must_use]
    pub fn with_job_targets(mut self, spec: &JobSpec) -> Self {
        let columns = self.columns.iter_mut().zip(spec.imputed_target_mask());
        columns.for_each(|(column, is_target)| column.is_target = is_target);
        self
    }

    /// Checks whether strict reading would accept the table.
    ///
    /// # Errors
    /// The first problem, with its line, or an error if there is nothing to train on.
    pub fn verdict(self) -> Result<(), DataError> {
        let unmatched = self.columns.iter().find(|column| column.is_unmatched());
        let groups = self.groups.iter().find(|groups| groups.is_unmatched());
        let unmatched = unmatched.map(|column| &column.column);
        let unmatched = unmatched.or(groups.map(|groups| &groups.column)).cloned();
        match self.first_problem {
            Some(problem) => Err(problem),
            None if unmatched.is_some() => {
                Err(DataError::Unmatched { column: unmatched.unwrap_or_default() })
            }
            None if self.rows == 0 => Err(DataError::Empty),
            None if self.used == 0
                && self.skipped.missing_vectors + self.skipped.invalid_vectors > 0 =>
            {
                let problem = "no row has a vector of the length that the job states";
                Err(DataError::Unsupported(problem.to_owned()))
            }
            None if self.over_record_limit > 0 => {
                let limit = usize::try_from(MAX_RECORDS_PER_NODE).unwrap_or(usize::MAX);
                Err(DataError::TooManyRows { limit })
            }
            None => Ok(()),
        }
    }
}

/// Accumulates the cell counts of one feature.
struct FeatureCounter<'a> {
    spec: &'a FeatureSpec,
    /// The positions of the feature's cells in a row.
    positions: std::ops::Range<usize>,
    /// The category values that the job lists. It is empty for a numeric feature.
    listed: ValueIndex,
    report: ColumnReport,
}

/// Creates counters for features whose cells are consecutive, starting at position `next`.
fn feature_counters<'a>(specs: &'a [FeatureSpec], mut next: usize) -> Vec<FeatureCounter<'a>> {
    let feature = |spec: &'a FeatureSpec| {
        let (name, listed, count) = match spec {
            FeatureSpec::Numeric { column, .. }
            | FeatureSpec::Vector { column, .. }
            | FeatureSpec::Words { column, .. }
            | FeatureSpec::Array { column, .. } => (column.clone(), ValueIndex::default(), 1),
            FeatureSpec::Block { prefix, count, .. } => {
                let last = count.saturating_sub(1);
                (format!("{prefix}0..{prefix}{last}"), ValueIndex::default(), *count as usize)
            }
            FeatureSpec::Category { column, values } => {
                (column.clone(), ValueIndex::new((0..).zip(values.iter().map(String::as_str))), 1)
            }
        };
        let positions = next..next + count;
        next += count;
        let is_category = matches!(spec, FeatureSpec::Category { .. });
        let report = ColumnReport { column: name, is_category, ..ColumnReport::default() };
        FeatureCounter { spec, positions, listed, report }
    };
    specs.iter().map(feature).collect()
}

fn with_classes_as_categories(spec: &DataSpec) -> Vec<FeatureSpec> {
    let convert = |feature: &FeatureSpec| match spec.class_names.get(feature.name()) {
        Some(names) => {
            FeatureSpec::Category { column: feature.name().to_owned(), values: names.clone() }
        }
        None => feature.clone(),
    };
    spec.features.iter().map(convert).collect()
}

fn label_as_feature(label: &LabelSpec) -> Option<FeatureSpec> {
    let (min, max) = match label.values {
        LabelValues::Number { min, max } => (min, max),
        LabelValues::Count { max } => (0.0, max),
        _ => return None,
    };
    Some(FeatureSpec::numeric(label.column.as_str(), min, max, Transform::Identity))
}

fn label_values(spec: &DataSpec) -> Vec<(String, u64)> {
    match &spec.label.values {
        LabelValues::Binary { positive, negative } => {
            let others = || "(every other value)".to_owned();
            vec![(negative.clone().unwrap_or_else(others), 0), (positive.clone(), 0)]
        }
        LabelValues::Classes(classes) => classes.iter().map(|class| (class.clone(), 0)).collect(),
        LabelValues::Targets(_) => spec.label.columns().map(|name| (name.clone(), 0)).collect(),
        LabelValues::Number { .. } | LabelValues::Count { .. } | LabelValues::NextToken => {
            Vec::new()
        }
    }
}

impl FeatureCounter<'_> {
    fn add(&mut self, row: &Row, scratch: &mut Vec<u8>) {
        let report = &mut self.report;
        for at in self.positions.clone() {
            let cell = row.cell(at);
            report.cells += 1;
            report.invalid_dates += u64::from(row.is_invalid_date(at));
            match self.spec {
                FeatureSpec::Vector { .. } => match row.read_vector(at, &mut Vec::new()) {
                    Ok(length) if length == self.spec.width() => {}
                    Err(ArrayProblem::Missing) => report.missing += 1,
                    _ => report.non_numeric += 1,
                },
                FeatureSpec::Array { shape, min, max, .. } => {
                    let mut elements = Vec::new();
                    match row.read_shaped(at, shape, &mut elements) {
                        Err(ArrayProblem::Missing) => report.missing += 1,
                        Ok(()) if elements.iter().all(|v| v.is_nan()) => report.missing += 1,
                        Ok(()) if !elements.iter().any(|v| v.is_infinite()) => {
                            let is_below = elements.iter().any(|v| *v < *min as f32);
                            report.below += u64::from(is_below);
                            report.above +=
                                u64::from(!is_below && elements.iter().any(|v| *v > *max as f32));
                        }
                        _ => report.non_numeric += 1,
                    }
                }
                _ if cell == Cell::Missing => report.missing += 1,
                FeatureSpec::Words { .. } => {
                    report.missing += u64::from(is_missing(cell.text(scratch)))
                }
                FeatureSpec::Category { .. } => {
                    let text = cell.text(scratch);
                    if self.listed.find(text).is_some() {
                        continue;
                    }
                    if !cell.is_invalid() && is_missing(text) {
                        report.missing += 1;
                    } else {
                        report.unlisted += 1;
                        report.codes.add(text);
                    }
                }
                FeatureSpec::Numeric { min, max, .. } | FeatureSpec::Block { min, max, .. } => {
                    match row.number(at) {
                        Number::Missing => report.missing += 1,
                        Number::Invalid => {
                            let is_comma = detect_format(cell.text(scratch)) == NumberFormat::Comma;
                            report.decimal_commas += u64::from(is_comma);
                            report.non_numeric += 1;
                        }
                        Number::Finite(value) if value < *min => report.below += 1,
                        Number::Finite(value) if value > *max => report.above += 1,
                        Number::Finite(_) => {}
                    }
                }
            }
        }
    }
}

//! Settles what a table's cells leave ambiguous, by the user's options and by the notations of a model's training tables.
//!
//! For predictions, a cell's value must not depend on other rows. An unambiguous cell, such as `12,5` or `31/1/2024`, has
//! the same value under every format that can read it. An ambiguous one follows the options or the training tables, and
//! other rows can only cause a refusal. The rows decide only if neither source knows the column's format.

use std::collections::BTreeMap;

use super::classes::{Class, Counts, Order};
use super::column_stats::ColumnStats;
use super::inference::{FileEvidence, UnresolvedSetting, is_rare};
use super::{Ambiguity, Findings, Notation, Setting};
use crate::column_format::ColumnFormat;
use crate::{ColumnType, column_key};

/// What is known about a table's formats before its cells are read.
#[derive(Debug, Clone, Default)]
pub struct Expectation<'a> {
    /// The user's decimal mark and date pattern, for the columns whose cells do not show others.
    pub stated: ColumnFormat,
    /// The notations of the tables on which a model was trained, if they are known.
    pub trained: &'a [Notation],
    /// Whether a table that contradicts `trained` is refused, instead of being read as its cells suggest.
    pub isolates_rows: bool,
}

/// The decision about one setting of a column.
enum Choice<T> {
    /// The survey's own result stands, even if it is an ambiguity.
    AsInferred,
    Use(T),
    /// The user must state the setting, for this reason.
    Refuse(&'static str),
}

const OTHER_MARK: &str = "the table has another decimal mark than the model's training data, so 1.234 or 1,234 could be \
    misread";
const UNKNOWN_MARK: &str = "the model's training data do not settle whether the separator in 1.234 or 1,234 is a decimal mark";
const OTHER_ORDER: &str = "the table has another order of day and month than the model's training data, so 3/4/2024 could \
    be misread";
const UNKNOWN_ORDER: &str =
    "the model's training tables have different date formats, and these dates do not show theirs";

/// The numbers of a column's unambiguous cells that agree and disagree with a format.
#[derive(Clone, Copy)]
struct Votes {
    supporting: u64,
    contrary: u64,
}

impl Votes {
    fn on_mark(counts: &Counts, mark: char) -> Self {
        Self::new(mark == '.', counts.points(), counts.commas())
    }

    fn on_dates(counts: &Counts, format: &ColumnFormat) -> Self {
        let (days, months) = (counts.dates(Order::DayFirst), counts.dates(Order::MonthFirst));
        Self::new(is_day_first(format), days, months)
    }

    fn new(is_first: bool, first: u64, second: u64) -> Self {
        let (supporting, contrary) = if is_first { (first, second) } else { (second, first) };
        Self { supporting, contrary }
    }

    /// Whether the format is in doubt. Without cells of its own that support it, another column can raise the doubt.
    fn contradict(self, is_contradicted_elsewhere: bool) -> bool {
        !is_rare(self.contrary, self.supporting)
            || (is_contradicted_elsewhere && self.supporting == 0)
    }
}

/// A column, with what the survey and the training tables say about it.
struct Column<'a> {
    name: &'a str,
    stats: &'a ColumnStats,
    inferred: ColumnFormat,
    /// The decimal mark that the column's own cells determine.
    own_mark: Option<char>,
    /// The distinct decimal marks and date patterns of the column in the training tables.
    trained_marks: Vec<char>,
    trained_dates: Vec<ColumnFormat>,
    has_trained_truth: bool,
}

/// What applies to all columns of the table.
struct Context<'a> {
    expected: &'a Expectation<'a>,
    file: FileEvidence,
    /// Whether any column contradicts its decimal mark, or its order of day and month, in the training tables.
    has_other_marks: bool,
    has_other_orders: bool,
}

impl Findings {
    /// Settles the formats of `columns`, and records their notation.
    pub(super) fn settle<'a>(
        &mut self,
        columns: impl Iterator<Item = (&'a String, &'a ColumnStats)>,
        file: FileEvidence,
        expected: &Expectation<'_>,
    ) {
        let columns: Vec<Column<'_>> =
            columns.map(|(name, stats)| Column::new(name, stats, self, expected)).collect();
        let context = Context {
            expected,
            file,
            has_other_marks: columns.iter().any(Column::has_other_mark),
            has_other_orders: columns.iter().any(Column::has_other_order),
        };
        let mut notation = BTreeMap::new();
        for column in &columns {
            let format = self.settle_column(column, &context);
            let known = column.to_record(&format, expected);
            if known != ColumnFormat::default() {
                notation.insert(column_key(column.name), known);
            }
            if format != column.inferred {
                self.column_formats.insert(column.name.to_owned(), format);
            }
        }
        self.notation = Notation::new(notation);
    }

    /// Returns the format in which a column is read, and updates its ambiguities.
    fn settle_column(&mut self, column: &Column<'_>, context: &Context<'_>) -> ColumnFormat {
        let Column { name, stats, .. } = *column;
        let mut format = column.inferred.clone();
        let refusal = |unresolved, reason: &str, advice: [&str; 2]| {
            let [problem, problem_with_options] = advice.map(|text| format!("{reason}: {text}"));
            let ambiguity = stats.ambiguity(name, unresolved, context.file.suggests_comma());
            Ambiguity { problem, problem_with_options, is_unexpected: true, ..ambiguity }
        };
        match column.choose_mark(context) {
            Choice::AsInferred => {}
            Choice::Use(mark) => {
                // A table that needs no format can be read in place.
                let is_usual = mark == '.' && stats.counts[Class::AmbiguousComma] == 0;
                format.decimal = (!is_usual).then_some(mark);
                self.resolve(name, |found| found.setting == Setting::Decimal);
                self.possible_thousands.remove(name);
                if stats.counts.commas() > 0 {
                    self.types.entry(name.to_owned()).or_insert(ColumnType::Numbers);
                }
            }
            Choice::Refuse(reason) => {
                self.resolve(name, |found| found.setting == Setting::Decimal);
                let unresolved = UnresolvedSetting::Decimal;
                self.ambiguous.push(refusal(unresolved, reason, Ambiguity::SET_DECIMAL));
            }
        }
        match column.choose_dates(context) {
            Choice::AsInferred => {}
            Choice::Use(dates) => {
                (format.date, format.first_year) = (dates.date, dates.first_year);
                self.resolve(name, |found| found.is_about_dates() && found.asks_for_setting);
            }
            Choice::Refuse(reason) => {
                self.resolve(name, Ambiguity::is_about_dates);
                let unresolved = UnresolvedSetting::DateOrder(stats.counts.date_separator());
                self.ambiguous.push(refusal(unresolved, reason, Ambiguity::SET_DATE_ORDER));
            }
        }
        if column.has_trained_truth {
            format.truth = true;
            self.resolve(name, |found| found.setting == Setting::BooleanLetters);
        }
        format
    }

    /// Removes the ambiguities of a column that `is_resolved` selects. Its format is then no longer optional.
    fn resolve(&mut self, column: &str, is_resolved: impl Fn(&Ambiguity) -> bool) {
        self.ambiguous.retain(|found| found.column != column || !is_resolved(found));
        self.optional.remove(column);
    }
}

impl<'a> Column<'a> {
    fn new(
        name: &'a str,
        stats: &'a ColumnStats,
        found: &Findings,
        expected: &Expectation<'_>,
    ) -> Self {
        let trained: Vec<_> = expected.trained.iter().map(|table| table.format_of(name)).collect();
        Self {
            name,
            stats,
            inferred: found.column_formats.get(name).cloned().unwrap_or_default(),
            own_mark: found.decimals.get(name).copied(),
            trained_marks: distinct(trained.iter().filter_map(|format| format.decimal)),
            trained_dates: distinct(trained.iter().filter_map(only_dates)),
            has_trained_truth: trained.iter().any(|format| format.truth),
        }
    }

    fn has_other_mark(&self) -> bool {
        only(&self.trained_marks)
            .is_some_and(|mark| Votes::on_mark(&self.stats.counts, *mark).contradict(false))
    }

    fn has_other_order(&self) -> bool {
        only(&self.trained_dates)
            .is_some_and(|dates| Votes::on_dates(&self.stats.counts, dates).contradict(false))
    }

    fn choose_mark(&self, context: &Context<'_>) -> Choice<char> {
        let Context { expected, file, has_other_marks, .. } = *context;
        let counts = &self.stats.counts;
        if let Some(stated) = expected.stated.decimal
            && self.own_mark.is_none_or(|own| own == stated)
        {
            return Choice::Use(stated);
        }
        if expected.trained.is_empty() {
            return Choice::AsInferred;
        }
        if counts.ambiguous_numbers() == 0 {
            // This mark also reads the cells with a decimal point.
            return if counts.commas() > 0 { Choice::Use(',') } else { Choice::AsInferred };
        }
        let shown = self.own_mark.or(self.inferred.decimal);
        // Unless semicolons separate the cells, `1.234` in a row of its own is a decimal number.
        let needs_other_rows =
            shown == Some(',') && counts[Class::AmbiguousPoint] > 0 && !file.has_semicolons();
        match self.trained_marks[..] {
            [mark] if !Votes::on_mark(counts, mark).contradict(has_other_marks) => {
                Choice::Use(mark)
            }
            [_] if expected.isolates_rows => Choice::Refuse(OTHER_MARK),
            [] if expected.isolates_rows && needs_other_rows => Choice::Refuse(UNKNOWN_MARK),
            [] => Choice::AsInferred,
            _ => shown
                .or(file.has_only_points().then_some('.'))
                .map_or(Choice::Refuse(UNKNOWN_MARK), Choice::Use),
        }
    }

    fn choose_dates(&self, context: &Context<'_>) -> Choice<ColumnFormat> {
        let Context { expected, has_other_orders, .. } = *context;
        let counts = &self.stats.counts;
        let has_ambiguous = counts.dates(Order::Ambiguous) > 0;
        let (is_inferred, stated) = (self.inferred.date.is_some(), &expected.stated);
        // A pattern such as M.D.YYYY changes cells that have a usual reading, so other rows must not displace it.
        let is_fixed =
            |dates: &ColumnFormat| expected.isolates_rows && !dates.orders_day_and_month();
        if let Some(dates) = self.stats.fit_dates(stated)
            && (!is_inferred || is_fixed(&dates))
        {
            return Choice::Use(dates);
        }
        let fitting =
            distinct(self.trained_dates.iter().filter_map(|dates| self.stats.fit_dates(dates)));
        let may_infer = is_inferred && !fitting.iter().any(is_fixed);
        let is_stated =
            stated.date.is_some() && is_day_first(stated) == is_day_first(&self.inferred);
        if may_infer && (is_stated || !has_ambiguous || !expected.isolates_rows) {
            return Choice::AsInferred;
        }
        match &fitting[..] {
            [dates]
                if has_ambiguous && Votes::on_dates(counts, dates).contradict(has_other_orders) =>
            {
                Choice::Refuse(OTHER_ORDER)
            }
            [dates] => Choice::Use(dates.clone()),
            _ if may_infer || (has_ambiguous && self.trained_dates.len() < 2) => Choice::AsInferred,
            // Only some cells were tried, and the pattern may read others.
            [] => only(&self.trained_dates).cloned().map_or(Choice::AsInferred, Choice::Use),
            _ => Choice::Refuse(UNKNOWN_ORDER),
        }
    }

    /// Returns what later tables should assume about the column, which is read in `format`. A format that was chosen
    /// without evidence, because any would read these cells, says nothing about them.
    fn to_record(&self, format: &ColumnFormat, expected: &Expectation<'_>) -> ColumnFormat {
        let counts = &self.stats.counts;
        let needs_mark = counts.ambiguous_numbers() > 0 && 2 * counts.numbers() > counts.total();
        let used = needs_mark.then(|| format.decimal.unwrap_or('.'));
        let assumed = expected.stated.decimal.or(only(&self.trained_marks).copied());
        let is_arbitrary = self.inferred.date.is_some()
            && counts.dates(Order::DayFirst) + counts.dates(Order::MonthFirst) == 0;
        let dates =
            if is_arbitrary { self.stats.fit_dates(&expected.stated) } else { only_dates(format) };
        let dates = dates.or_else(|| only(&self.trained_dates).cloned()).unwrap_or_default();
        ColumnFormat { decimal: self.own_mark.or(used).or(assumed), truth: format.truth, ..dates }
    }
}

fn is_day_first(format: &ColumnFormat) -> bool {
    format.date.as_ref().is_some_and(|pattern| pattern.starts_with('D'))
}

/// Returns the part of a format that concerns dates, if it has one.
fn only_dates(format: &ColumnFormat) -> Option<ColumnFormat> {
    format.date.is_some().then(|| ColumnFormat { decimal: None, truth: false, ..format.clone() })
}

fn only<T>(items: &[T]) -> Option<&T> {
    items.first().filter(|_| items.len() == 1)
}

fn distinct<T: PartialEq>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut found = Vec::new();
    for item in items {
        if !found.contains(&item) {
            found.push(item);
        }
    }
    found
}

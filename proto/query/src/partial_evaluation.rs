//! Abstract evaluation of a condition on a row of which only some cells are known.
//!
//! Conditions compare cells with constants, so each column has only a few distinguishable classes of values: missing,
//! each mentioned text, any other text, each mentioned number and the gaps between them. An unknown cell may be in any
//! class, and subconditions are treated as independent. SQL's three truth values (true, false and `UNKNOWN`, the result
//! of comparing a missing value) are tracked separately, as `NOT` requires. The result is a set of possible truth
//! values that always contains the condition's actual truth value.

use std::collections::{BTreeMap, BTreeSet};

use super::filter::{Filter, SqlBool};

/// The constants that a column's cells are compared with.
#[derive(Default)]
struct Constants<'a> {
    texts: BTreeSet<&'a str>,
    /// The numeric constants, in ascending order.
    numbers: Vec<f64>,
}

/// For each column, the constants that it is compared with and each comparison's truth table.
#[derive(Default)]
pub(crate) struct Columns<'a> {
    constants: BTreeMap<&'a str, Constants<'a>>,
    truth_tables: BTreeMap<&'a str, Vec<Vec<SqlBool>>>,
}

impl<'a> Columns<'a> {
    /// Collects the columns and constants of the conditions.
    pub(crate) fn from_filters(filters: impl Iterator<Item = &'a Filter>) -> Self {
        let mut columns = Self::default();
        filters.for_each(|filter| columns.collect(filter));
        columns
    }

    fn collect(&mut self, filter: &'a Filter) {
        filter.parts().iter().for_each(|part| self.collect(part));
        match filter {
            Filter::All(_) | Filter::Any(_) | Filter::Not(_) => {}
            Filter::Missing { column } => _ = self.constants.entry(column).or_default(),
            Filter::In { column, values } => {
                let known = self.constants.entry(column).or_default();
                known.texts.extend(values.iter().map(String::as_str));
            }
            Filter::Compare { column, to, .. } => {
                let numbers = &mut self.constants.entry(column).or_default().numbers;
                let at = numbers.partition_point(|number| number < to);
                if numbers.get(at) != Some(to) {
                    numbers.insert(at, *to);
                }
            }
        }
    }

    /// Returns, for each column, the indices of the value classes that the compiled conditions distinguish. Of several
    /// classes with the same truth values, only the first is listed.
    pub(crate) fn value_classes(&self) -> Vec<Vec<usize>> {
        let classes_of_column = |column: &&str| {
            let truth_tables = self.truth_tables.get(column).map(Vec::as_slice).unwrap_or_default();
            let truths_of_class = |class: usize| -> Vec<Option<SqlBool>> {
                truth_tables.iter().map(|truths| truths.get(class).copied()).collect()
            };
            let mut seen = BTreeSet::new();
            let classes = 0..truth_tables.first().map_or(0, Vec::len);
            classes.filter(|class| seen.insert(truths_of_class(*class))).collect()
        };
        self.constants.keys().map(classes_of_column).collect()
    }
}

impl Constants<'_> {
    /// Returns a comparison's truth value for each class: missing, any other text, each mentioned text, and the numbers
    /// below, at and above each constant.
    fn truths(&self, filter: &Filter) -> Vec<SqlBool> {
        // Numeric classes alternate: even indices are the gaps between constants, and odd ones the constants.
        let position = |to: &f64| 2 * self.numbers.partition_point(|number| number < to) + 1;
        let numbers = 0..=2 * self.numbers.len();
        let texts = self.texts.iter();
        match filter {
            Filter::In { values, .. } => {
                let listed: BTreeSet<&str> = values.iter().map(String::as_str).collect();
                let texts = texts.map(|text| SqlBool::from_bool(listed.contains(text)));
                let others = [SqlBool::Unknown, SqlBool::No].into_iter();
                others.chain(texts).chain(numbers.map(|_| SqlBool::No)).collect()
            }
            Filter::Compare { is, to, .. } => {
                let constant = position(to) as f64;
                let numbers =
                    numbers.map(|number| SqlBool::from_bool(is.holds(number as f64, constant)));
                let others = [SqlBool::Unknown; 2].into_iter();
                others.chain(texts.map(|_| SqlBool::Unknown)).chain(numbers).collect()
            }
            // The only other test of a single column is `Filter::Missing`.
            _ => {
                let others = [SqlBool::Yes, SqlBool::No].into_iter();
                others
                    .chain(texts.map(|_| SqlBool::No))
                    .chain(numbers.map(|_| SqlBool::No))
                    .collect()
            }
        }
    }
}

/// Truth values that a condition may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PossibleTruths {
    no: bool,
    unknown: bool,
    /// Whether the condition may be true.
    pub(crate) yes: bool,
}

impl PossibleTruths {
    const NOTHING: Self = Self { no: false, unknown: false, yes: false };
    const YES: Self = Self { yes: true, ..Self::NOTHING };

    fn with(self, truth: SqlBool) -> Self {
        Self {
            no: self.no | (truth == SqlBool::No),
            unknown: self.unknown | (truth == SqlBool::Unknown),
            yes: self.yes | (truth == SqlBool::Yes),
        }
    }

    /// The conjunction of two independent conditions.
    fn and(self, other: Self) -> Self {
        let may_be_true_or_unknown = |one: Self| one.yes | one.unknown;
        Self {
            no: self.no | other.no,
            unknown: (self.unknown & may_be_true_or_unknown(other))
                | (other.unknown & may_be_true_or_unknown(self)),
            yes: self.yes & other.yes,
        }
    }

    fn not(self) -> Self {
        Self { no: self.yes, unknown: self.unknown, yes: self.no }
    }
}

/// A condition compiled to operate on value classes.
pub(crate) enum Condition {
    All(Vec<Condition>),
    Any(Vec<Condition>),
    Not(Box<Condition>),
    /// A test of one column: its index, its truth value per class, and the union of those values.
    Cell(usize, Vec<SqlBool>, PossibleTruths),
}

impl Condition {
    /// Compiles a filter whose constants are already in `columns`; a `filter` of `None` gives a condition that is
    /// always true.
    pub(crate) fn compile<'a>(filter: Option<&'a Filter>, columns: &mut Columns<'a>) -> Self {
        let mut all = |parts: &'a [Filter]| {
            parts.iter().map(|part| Self::compile(Some(part), columns)).collect::<Vec<_>>()
        };
        match filter {
            None => Self::All(Vec::new()),
            Some(Filter::All(parts)) => Self::All(all(parts)),
            Some(Filter::Any(parts)) => Self::Any(all(parts)),
            Some(Filter::Not(part)) => Self::Not(Box::new(Self::compile(Some(part), columns))),
            Some(
                filter @ (Filter::Compare { column, .. }
                | Filter::In { column, .. }
                | Filter::Missing { column }),
            ) => {
                let constants = &columns.constants;
                let position =
                    constants.keys().take_while(|known| *known < &column.as_str()).count();
                let truths = constants.get(column.as_str()).map(|known| known.truths(filter));
                let truths = truths.unwrap_or_default();
                columns.truth_tables.entry(column).or_default().push(truths.clone());
                let any =
                    truths.iter().copied().fold(PossibleTruths::NOTHING, PossibleTruths::with);
                Self::Cell(position, truths, any)
            }
        }
    }

    /// Returns the possible truth values for a partial row, given as an optional class per column.
    pub(crate) fn possible(&self, row: &[Option<usize>]) -> PossibleTruths {
        match self {
            Self::All(parts) => {
                parts.iter().fold(PossibleTruths::YES, |all, part| all.and(part.possible(row)))
            }
            // By De Morgan's law.
            Self::Any(parts) => {
                let none = |all: PossibleTruths, part: &Self| all.and(part.possible(row).not());
                parts.iter().fold(PossibleTruths::YES, none).not()
            }
            Self::Not(part) => part.possible(row).not(),
            Self::Cell(column, truths, any) => {
                let class = row.get(*column).copied().flatten();
                let truth = class.and_then(|class| truths.get(class));
                truth.map_or(*any, |truth| PossibleTruths::NOTHING.with(*truth))
            }
        }
    }
}

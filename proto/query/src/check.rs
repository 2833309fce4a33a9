//! Validates a query against all limits that are independent of the agencies.

use std::collections::{BTreeMap, BTreeSet};

use super::{Column, Filter, Formula, Having, Key, Layout, Moments, QuerySpec, Tally};
use crate::MAX_RECORDS_PER_PERSON;
use tributary_settings::validation::{ErrorCollector, SpecError, check_line, require};

/// Maximum length of a query's vector of sums.
pub const MAX_CELLS: usize = 1 << 18;

/// Maximum number of tables of sums. Such a table (a `Tally`) is a set of aggregates that share a filter.
pub const MAX_TABLES: usize = 16;

/// Maximum number of grouping keys.
pub const MAX_GROUPS: usize = 4;

/// Maximum number of output columns.
pub const MAX_OUTPUTS: usize = 64;

/// Maximum number of values that a query may list for one column or grouping key.
pub const MAX_VALUES: usize = 1000;

/// Maximum nesting depth of conditions and formulas.
pub const MAX_DEPTH: usize = 20;

/// Maximum number of columns that a query reads.
const MAX_COLUMNS: usize = 64;

/// Maximum total number of filter conditions. Agencies evaluate each for every row.
const MAX_CONDITIONS: usize = 1000;

/// Maximum number of sums that one row contributes to. Agencies compute each for every row.
const MAX_MEASURES: usize = 1000;

/// Maximum total number of expression-tree nodes in all formulas. The error message calls them steps.
const MAX_FORMULA_NODES: usize = 10_000;

/// Maximum length of a name or value, in bytes.
const MAX_TEXT_BYTES: usize = 256;

/// The exponent pairs `[a, b]` for which `x^a * y^b` can be summed.
const PRODUCTS: [[u8; 2]; 6] = [[0, 0], [1, 0], [0, 1], [2, 0], [0, 2], [1, 1]];

type Columns = BTreeMap<String, Column>;

impl QuerySpec {
    /// Checks all limits, and that every sum that the answer's formulas use is computed.
    ///
    /// # Errors
    /// Reports every invalid setting.
    pub fn validate(&self) -> Result<(), SpecError> {
        let mut errors = ErrorCollector::default();
        let noise_is_valid =
            (0.1..=1e6).contains(&self.noise_multiplier) || self.is_exact_analysis();
        errors.require(noise_is_valid, "noise_multiplier", "must be between 0.1 and 1e6");
        errors.require(
            self.columns.len() <= MAX_COLUMNS,
            "columns",
            "a query may read at most 64 columns",
        );
        for (name, column) in &self.columns {
            errors.check(column.validate(name));
        }
        if errors.is_empty() {
            errors.check(self.check_derived());
        }
        errors.require(
            self.complete_lists
                .iter()
                .all(|name| self.methods.has_row_account() && self.columns.contains_key(name)),
            "complete_lists",
            "needs the methods of version 14, and may name only the query's columns",
        );
        if let Some(person) = &self.person {
            errors.check(check_name("person.column", &person.column));
            let row_limit_is_valid = (1..=MAX_RECORDS_PER_PERSON).contains(&person.records)
                || (self.can_use_all_rows_of_a_person() && person.records == u32::MAX);
            errors.require(row_limit_is_valid, "person.records", "must be between 1 and 256");
        }
        let filters = self.tables.iter().filter_map(|tally| tally.filter.as_ref());
        let conditions: usize = self.filter.iter().chain(filters).map(Filter::size).sum();
        let measures: usize = self.tables.iter().map(|tally| tally.measures().count()).sum();
        // Stop here, because the remaining checks would be slow on so large a query.
        if conditions > MAX_CONDITIONS || measures > MAX_MEASURES {
            let problem =
                "the query has more than 1,000 conditions, or more than 1,000 sums per row";
            errors.report("tables", problem);
            return errors.into_result();
        }
        errors.check(check_filter("filter", self.filter.as_ref(), &self.columns));
        if let Some(analysis) = &self.analysis {
            errors.check(self.check_analysis(analysis));
            return errors.into_result();
        }
        errors.require(
            self.groups.len() <= MAX_GROUPS,
            "groups",
            "a query may have at most 4 grouping keys",
        );
        for (index, key) in self.groups.iter().enumerate() {
            errors.check(key.validate(&format!("groups.{index}"), &self.columns));
        }
        errors.require(
            (1..=MAX_TABLES).contains(&self.tables.len()),
            "tables",
            "a query must have between 1 and 16 tables of sums",
        );
        for (index, tally) in self.tables.iter().enumerate() {
            errors.check(tally.validate(&format!("tables.{index}"), self));
        }
        // Formulas can be resolved only if everything else is valid.
        if !errors.is_empty() {
            return errors.into_result();
        }
        match self.layout().filter(|layout| layout.len() <= MAX_CELLS) {
            Some(layout) => self.check_answer(&layout),
            None => {
                let problem = format!("more than {MAX_CELLS} sums: use fewer or wider groups");
                Err(SpecError::new("tables", problem))
            }
        }
    }

    fn check_answer(&self, layout: &Layout) -> Result<(), SpecError> {
        let (mut errors, answer) = (ErrorCollector::default(), &self.answer);
        let column_count_is_valid = (1..=MAX_OUTPUTS).contains(&answer.columns.len());
        errors.require(
            column_count_is_valid,
            "answer.columns",
            "an answer must have between 1 and 64 columns",
        );
        let formulas = answer.columns.iter().map(|output| &output.formula);
        let formulas = formulas.chain(answer.order.iter().map(|order| &order.formula));
        let formulas: Vec<&Formula> =
            formulas.chain(answer.having.iter().flat_map(Having::formulas)).collect();
        if formulas.iter().map(|formula| formula.size()).sum::<usize>() > MAX_FORMULA_NODES {
            errors.report("answer", "all formulas together may have at most 10,000 steps");
            return errors.into_result();
        }
        let mut names = BTreeSet::new();
        for output in &answer.columns {
            let name = &output.name;
            errors.check(check_line("answer.columns", name, MAX_TEXT_BYTES));
            // In file output, the ends of a confidence interval are separate columns, whose names must be unique too.
            let interval_names = [format!("{name}_low"), format!("{name}_high")];
            let [low, high] = interval_names.map(|name| names.insert(name));
            if !(names.insert(name.clone()) && low && high) {
                errors.report("answer.columns", format!("duplicate column name {name:?}"));
            }
        }
        let is_valid = |formula: &&Formula| {
            formula.depth() <= MAX_DEPTH
                && formula.is_finite()
                && formula.compile(self, layout).is_some()
        };
        if !formulas.iter().all(is_valid) {
            let problem =
                "a formula is nested too deeply, or refers to a sum that is not in `tables`";
            errors.report("answer", problem);
        }
        let depth_is_valid =
            answer.having.as_ref().is_none_or(|having| having.depth() <= MAX_DEPTH);
        errors.require(depth_is_valid, "answer.having", "may be nested at most 20 levels deep");
        errors.into_result()
    }
}

impl Column {
    fn validate(&self, name: &str) -> Result<(), SpecError> {
        // Check the name first, so that error messages never quote an invalid name.
        check_name("columns", name)?;
        let field = format!("columns.{name}");
        let mut errors = ErrorCollector::default();
        match self {
            Self::Number { min, max } => {
                let bounds = min < max && (max - min).is_finite();
                errors.require(bounds, &field, "needs finite bounds with min < max");
            }
            Self::Text { values } => {
                let distinct: BTreeSet<&str> = values.iter().map(|value| value.trim()).collect();
                let short = values.iter().all(|value| value.len() <= MAX_TEXT_BYTES);
                let is_valid =
                    values.len() <= MAX_VALUES && distinct.len() == values.len() && short;
                let problem = "may list at most 1,000 distinct values of at most 256 bytes";
                errors.require(is_valid, &field, problem);
            }
            Self::Time { column, min, max, .. } => {
                errors.check(check_name(&field, column));
                let bounds = min < max && (max - min).is_finite();
                errors.require(bounds, &field, "needs finite bounds with min < max");
            }
        }
        errors.into_result()
    }
}

impl Key {
    fn validate(&self, field: &str, columns: &Columns) -> Result<(), SpecError> {
        let is_number = is_number(field, self.column(), columns)?;
        let mut errors = ErrorCollector::default();
        match self {
            Self::Values { .. } => {
                errors.require(
                    !is_number,
                    field,
                    "cannot group a numeric column by text values: use numbers or bands",
                );
            }
            Self::Numbers { values, .. } => {
                errors.require(is_number, field, "needs a numeric column");
                let ascending = values.is_sorted_by(|a, b| a < b);
                let finite = values.iter().all(|value| value.is_finite());
                let is_valid = values.len() <= MAX_VALUES && ascending && finite;
                errors.require(is_valid, field, "must list at most 1,000 ascending numbers");
            }
            Self::Bands { width, first, count, times, .. } => {
                errors.require(is_number, field, "needs a numeric column");
                // `times` is the multiplier in SQL's `FLOOR(x / width) * times`.
                let positive = width.is_finite() && *width > 0.0 && times.is_finite();
                errors.require(positive, field, "needs a finite width above 0");
                let first_is_exact_in_f64 = first.unsigned_abs() < 1 << 52;
                let count = (1..=MAX_VALUES).contains(&(*count as usize));
                errors.require(
                    first_is_exact_in_f64 && count,
                    field,
                    "needs between 1 and 1,000 bands, with a first index below 2^52 in magnitude",
                );
            }
        }
        errors.into_result()
    }
}

impl Tally {
    fn validate(&self, field: &str, spec: &QuerySpec) -> Result<(), SpecError> {
        let mut errors = ErrorCollector::default();
        errors.check(check_filter(field, self.filter.as_ref(), &spec.columns));
        if let Some(bands) = &self.bands {
            errors.check(bands.validate(field, &spec.columns));
            let is_ordered = !matches!(bands, Key::Values { .. });
            errors.require(is_ordered, field, "text values have no order: use numbers or bands");
        }
        let only_counts_rows = self.rows && self.moments.is_empty();
        let allows_moments = self.bands.is_none() && !self.persons;
        errors.require(
            only_counts_rows || allows_moments,
            field,
            "a table with bands or person counts can contain only counts",
        );
        let known = !self.persons || spec.person.is_some();
        errors.require(known, field, "counts persons, but the query has no person column");
        let mut seen = BTreeSet::new();
        let mut has_count = self.rows;
        for moments in &self.moments {
            errors.check(moments.validate(field, &spec.columns));
            errors.require(seen.insert(&moments.columns), field, "lists the same columns twice");
            has_count |= moments.products.contains(&[0, 0]);
        }
        let all_have_counts =
            self.moments.iter().all(|m| self.rows || m.products.contains(&[0, 0]));
        errors.require(
            has_count && all_have_counts,
            field,
            "must include a row count, which is needed to interpret its sums",
        );
        errors.into_result()
    }
}

impl Moments {
    fn validate(&self, field: &str, columns: &Columns) -> Result<(), SpecError> {
        let mut errors = ErrorCollector::default();
        let ordered = self.columns.is_sorted_by(|a, b| a < b);
        let has_one_or_two = (1..=2).contains(&self.columns.len());
        errors.require(
            has_one_or_two && ordered,
            field,
            "moments need one column, or two different columns sorted by name",
        );
        let distinct: BTreeSet<_> = self.products.iter().collect();
        let known = self.products.iter().all(|powers| {
            PRODUCTS.contains(powers) && (self.columns.len() == 2 || powers.last() == Some(&0))
        });
        let is_valid = known && distinct.len() == self.products.len();
        errors.require(is_valid, field, "moments must be distinct products of at most two factors");
        let has_sums = self.products.iter().any(|powers| *powers != [0, 0]);
        for column in &self.columns {
            match is_number(field, column, columns) {
                Ok(is_number) => errors.require(
                    is_number || !has_sums,
                    field,
                    "only numeric columns can be summed",
                ),
                Err(error) => _ = errors.check(Err(error)),
            }
        }
        errors.into_result()
    }
}

/// Returns whether a column is numeric, or an error if the query does not list it.
fn is_number(field: &str, column: &str, columns: &Columns) -> Result<bool, SpecError> {
    match columns.get(column) {
        Some(column) => Ok(column.bounds().is_some()),
        None => {
            Err(SpecError::new(field, format!("reads {column:?}, which `columns` does not list")))
        }
    }
}

pub(crate) fn check_name(field: &str, name: &str) -> Result<(), SpecError> {
    check_line(field, name, MAX_TEXT_BYTES)?;
    let fits = !name.is_empty() && name.trim() == name && name.len() <= MAX_TEXT_BYTES;
    require(fits, field, "a name must have 1 to 256 bytes and no leading or trailing whitespace")
}

fn check_filter(field: &str, filter: Option<&Filter>, columns: &Columns) -> Result<(), SpecError> {
    let Some(filter) = filter else { return Ok(()) };
    require(filter.depth() <= MAX_DEPTH, field, "may have at most 20 levels of conditions")?;
    let (mut errors, mut pending) = (ErrorCollector::default(), vec![filter]);
    while let Some(part) = pending.pop() {
        pending.extend(part.parts());
        // The second value is whether the condition needs a numeric column; `None` if any column will do.
        let (column, needs_number) = match part {
            Filter::All(_) | Filter::Any(_) | Filter::Not(_) => continue,
            Filter::Missing { column } => (column, None),
            Filter::Compare { column, to, .. } => {
                errors.require(to.is_finite(), field, "compares with a non-finite number");
                (column, Some(true))
            }
            Filter::In { column, values } => {
                let listed = columns.get(column).map(Column::values).unwrap_or_default();
                let listed: BTreeSet<&String> = listed.iter().collect();
                let known = values.iter().all(|value| listed.contains(value));
                errors.require(
                    known,
                    field,
                    "refers to a value that is not among the column's listed values",
                );
                (column, Some(false))
            }
        };
        match is_number(field, column, columns) {
            Ok(is_number) => {
                let fits = needs_number.is_none_or(|needed| needed == is_number);
                errors.require(fits, field, "compares texts with numbers");
            }
            Err(error) => _ = errors.check(Err(error)),
        }
    }
    errors.into_result()
}

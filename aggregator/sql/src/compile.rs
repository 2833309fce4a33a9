//! Compiles a parsed query and a schema to the minimal set of sums that answers the query.
//!
//! A *tally*, or table of sums, holds the per-group counts and sums under one filter. A *product* `[i, j]` denotes the
//! sum of `x^i * y^j` over columns `x` and `y`. *Bands* are equal-width bins of a numeric column.

use sqlparser::tokenizer::Location;
use tributary_job::query::{
    self, Filter, Formula, Key, MAX_VALUES, Methods, Moments, Person, QuerySpec, Selection, Tally,
};

use crate::ast::{
    Aggregate, CappedColumn, ColumnRef, Condition, GroupKey, Having, Order, ParsedQuery, Value,
    same_name,
};
use crate::columns::Columns;
use crate::refusal::{Refusal, refuse};
use crate::schema::{Kind, Schema};

/// Number of histogram bins between a column's bounds for a quantile.
const QUANTILE_BINS: f64 = 128.0;

/// The exponent pairs that a weighted sum or mean needs: the sum of each column, and the sum of their product.
const WEIGHTED_PRODUCTS: [[u8; 2]; 3] = [[1, 0], [0, 1], [1, 1]];

/// Options for compiling a query.
#[derive(Debug, Clone, PartialEq)]
pub struct Options {
    /// Standard deviation of the noise divided by the sensitivity.
    pub noise_multiplier: f64,
    /// The person-level privacy unit, or `None` for record-level privacy.
    pub person: Option<Person>,
    /// Maximum groups per column, and maximum distinct values for a quantile. Agencies accept at most [`MAX_VALUES`]
    /// groups or values.
    pub max_values: usize,
    /// Whether a constant that no row can match gives a remark instead of an error. Callers set it for queries that
    /// cost no privacy budget.
    pub allows_unknown_values: bool,
}

impl Default for Options {
    fn default() -> Self {
        let max_values = MAX_VALUES;
        Self { noise_multiplier: 20.0, person: None, max_values, allows_unknown_values: false }
    }
}

/// Builder of the compiled query.
pub(crate) struct Builder<'a> {
    pub(crate) options: &'a Options,
    pub(crate) columns: Columns<'a>,
    /// Remarks to show with the answer.
    pub(crate) remarks: Vec<String>,
    /// The grouping keys, in parsed and compiled form.
    groups: Vec<(&'a GroupKey, Key)>,
    tables: Vec<Tally>,
}

impl ParsedQuery {
    /// Compiles the query against a schema.
    ///
    /// # Errors
    /// If the query does not fit the schema. The error has the location and a remedy.
    pub fn compile(&self, schema: &Schema, options: &Options) -> Result<QuerySpec, Refusal> {
        self.compile_with_remarks(schema, options).map(|(spec, _)| spec)
    }

    /// Compiles the query, and also returns one-line remarks to show with its answer.
    ///
    /// # Errors
    /// As [`ParsedQuery::compile`].
    pub fn compile_with_remarks(
        &self,
        schema: &Schema,
        options: &Options,
    ) -> Result<(QuerySpec, Vec<String>), Refusal> {
        let (columns, remarks) = (Columns::new(schema), Vec::new());
        let (groups, tables) = (Vec::new(), Vec::new());
        let mut builder = Builder { options, columns, remarks, groups, tables };
        let filter =
            self.filter.as_ref().map(|filter| builder.compile_filter(filter)).transpose()?;
        for group_key in &self.groups {
            let key = builder.compile_group_key(group_key)?;
            builder.groups.push((group_key, key));
        }
        let mut formulas = Vec::new();
        for output in &self.outputs {
            let formula = builder.compile_formula(&output.value, &formulas)?;
            formulas.push(formula);
        }
        let having = self.having.as_ref().map(|having| builder.compile_having(having, &formulas));
        let having = having.transpose()?;
        let order = |order: &Order| {
            let formula = builder.compile_formula(&order.value, &formulas)?;
            let (descending, missing_first) = (order.descending, order.missing_first);
            Ok::<_, Refusal>(query::Order { formula, descending, missing_first })
        };
        let order = self.order.iter().map(order).collect::<Result<_, _>>()?;
        if builder.tables.is_empty() && builder.groups.is_empty() {
            let location =
                self.outputs.first().map_or_else(Location::empty, |output| output.location);
            return refuse(
                location,
                "the query has no aggregate: use COUNT(*), or AVG of a column",
            );
        }
        if let Some(location) = self.filter.as_ref().and_then(Condition::location)
            && !options.allows_unknown_values
            && !query::is_possible(filter.as_ref())
        {
            return refuse(location, "no row can meet all of these conditions");
        }
        let names = self.outputs.iter().map(|output| output.name.clone());
        let outputs = names.zip(formulas).map(|(name, formula)| query::Output { name, formula });
        let (columns, limit, offset) = (outputs.collect(), self.limit, self.offset);
        let answer = Selection { columns, having, order, limit, offset };
        let remarks = std::mem::take(&mut builder.remarks);
        Ok((builder.finish(filter, answer), remarks))
    }
}

impl<'a> Builder<'a> {
    /// Builds the query, omitting redundant row counts.
    fn finish(mut self, filter: Option<Filter>, answer: Selection) -> QuerySpec {
        // Whether a group exists depends on its row count after `WHERE`, but before any aggregate's own filter.
        if !self.groups.is_empty() && self.tables.iter().all(|tally| tally.filter.is_some()) {
            self.tables.push(Tally { rows: true, ..Tally::default() });
        }
        for tally in &mut self.tables {
            // The product `[0, 0]` counts the non-missing values. If the tally covers one column, releasing this count
            // beside the count of missing values adds no sensitivity, and the two counts add up to the row count. With
            // several columns, or with `COUNT(*)` beside a sum or mean, counting rows directly gives less noise.
            match tally.moments.as_mut_slice() {
                [moments] if !tally.rows || moments.products.is_empty() => {
                    tally.rows = false;
                    moments.products.insert(0, [0, 0]);
                }
                _ => tally.rows = true,
            }
        }
        QuerySpec {
            columns: self.columns.used_columns,
            filter,
            groups: self.groups.into_iter().map(|(_, key)| key).collect(),
            tables: self.tables,
            answer,
            person: self.options.person.clone(),
            noise_multiplier: self.options.noise_multiplier,
            analysis: None,
            methods: Methods::default(),
            complete_lists: Default::default(),
            derived: Default::default(),
        }
        .with_current_methods()
        .with_complete_lists(self.columns.complete_lists)
    }

    /// Resolves a column that must be numeric.
    fn numeric_column(&mut self, name: &ColumnRef) -> Result<String, Refusal> {
        let (column, kind) = self.columns.resolve(name)?;
        let column_name = &name.text;
        let problem = match kind.as_ref() {
            Kind::Number { .. } => return Ok(column),
            Kind::Text { numbers: Some(bounds), .. } => {
                return self.columns.use_as_numbers(name, &column, *bounds).map(|()| column);
            }
            Kind::Boolean => {
                format!("{column} is a boolean column: count with COUNT(*) FILTER (WHERE {column})")
            }
            Kind::Time(_) => format!(
                "{column_name} holds dates, but numbers are needed: use EXTRACT(YEAR FROM {column_name}), or GROUP \
                 BY DATE_TRUNC('month', {column_name})"
            ),
            Kind::Text { .. } => format!(
                "{column} holds text, but numbers are needed: use COUNT({column}) or GROUP BY {column}"
            ),
        };
        refuse(name.location, problem)
    }

    /// Compiles a grouping key.
    fn compile_group_key(&mut self, group_key: &GroupKey) -> Result<Key, Refusal> {
        let (name, max_values) = (&group_key.column, self.options.max_values);
        let (column, kind) = self.columns.resolve(name)?;
        let column_name = &name.text;
        let Some(width) = group_key.width else {
            return match kind.as_ref() {
                Kind::Boolean => Ok(Key::Values { column }),
                Kind::Text { values: Some(values), .. } if values.len() <= max_values => {
                    self.columns.use_as_text(name, &column).map(|()| Key::Values { column })
                }
                Kind::Text { .. } => {
                    let problem = format!(
                        "{column} has more than {max_values} values, or its values are not listed, so it cannot be \
                         used in GROUP BY"
                    );
                    refuse(name.location, problem)
                }
                Kind::Time(days) => match days.unit_indices(max_values) {
                    Some(values) => Ok(Key::Numbers { column, values }),
                    None => {
                        let problem = format!(
                            "{column_name} has more than {max_values} periods: use wider ones, as in \
                             DATE_TRUNC('month', {column_name})"
                        );
                        refuse(name.location, problem)
                    }
                },
                Kind::Number { values: Some(values), .. } if values.len() <= max_values => {
                    Ok(Key::Numbers { column, values: values.clone() })
                }
                Kind::Number { min, max, .. } => {
                    // Suggest a width that gives at most about 20 bands.
                    let width = round_bin_width((max - min) / 20.0);
                    let bands = if width == 1.0 {
                        format!("FLOOR({column})")
                    } else {
                        format!("FLOOR({column} / {width}) * {width}")
                    };
                    refuse(
                        name.location,
                        format!("{column} has too many distinct values for GROUP BY: use {bands}"),
                    )
                }
            };
        };
        let Kind::Number { min, max, .. } = kind.as_ref() else {
            return refuse(
                name.location,
                format!("FLOOR needs a numeric column, but {column_name} is not numeric"),
            );
        };
        if !(width > 0.0 && group_key.multiplier.is_finite()) {
            return refuse(name.location, "the bin width in FLOOR must be above 0");
        }
        // An extra bin at each end collects out-of-bounds values, which belong to no group.
        match bin_range(*min, *max, width).filter(|(_, count)| *count as usize + 2 <= max_values) {
            Some((first, count)) => {
                let (first, count) = (first - 1, count + 2);
                Ok(Key::Bands { column, width, first, count, times: group_key.multiplier })
            }
            None => {
                // Suggest a width that gives at most about 20 bands.
                let suggested_width = round_bin_width((max - min) / 20.0);
                let problem = format!(
                    "more than {max_values} bins between {min} and {max}: use a larger bin width, such as \
                     {suggested_width}"
                );
                refuse(name.location, problem)
            }
        }
    }

    fn compile_formula(&mut self, value: &Value, outputs: &[Formula]) -> Result<Formula, Refusal> {
        match value {
            Value::Number(number) => Ok(Formula::Number(*number)),
            Value::Output(index) => {
                Ok(outputs.get(*index).cloned().unwrap_or(Formula::Number(0.0)))
            }
            Value::GroupKey(group_key) => self.resolve_group_key(group_key),
            Value::SquareRoot(operand) => {
                Ok(Formula::Root(Box::new(self.compile_formula(operand, outputs)?)))
            }
            Value::Binary(left, operator, right) => {
                let (left, right) =
                    (self.compile_formula(left, outputs)?, self.compile_formula(right, outputs)?);
                Ok(Formula::Combined {
                    left: Box::new(left),
                    by: *operator,
                    right: Box::new(right),
                })
            }
            Value::Aggregate(aggregate, filter, location) => {
                let filter =
                    filter.as_ref().map(|filter| self.compile_filter(filter)).transpose()?;
                self.compile_aggregate(aggregate, filter, *location)
            }
        }
    }

    fn compile_having(
        &mut self,
        having: &Having,
        outputs: &[Formula],
    ) -> Result<query::Having, Refusal> {
        Ok(match having {
            Having::All(parts) => query::Having::All(self.compile_having_parts(parts, outputs)?),
            Having::Any(parts) => query::Having::Any(self.compile_having_parts(parts, outputs)?),
            Having::Not(part) => query::Having::Not(Box::new(self.compile_having(part, outputs)?)),
            Having::Compare(left, comparison, right) => {
                let (left, right) =
                    (self.compile_formula(left, outputs)?, self.compile_formula(right, outputs)?);
                query::Having::Compare { left, is: *comparison, right }
            }
            Having::Missing(value) => query::Having::Missing(self.compile_formula(value, outputs)?),
        })
    }

    fn compile_having_parts(
        &mut self,
        parts: &[Having],
        outputs: &[Formula],
    ) -> Result<Vec<query::Having>, Refusal> {
        parts.iter().map(|part| self.compile_having(part, outputs)).collect()
    }

    /// Resolves a column or binned column to its `GROUP BY` key.
    fn resolve_group_key(&self, group_key: &GroupKey) -> Result<Formula, Refusal> {
        let is_same_key = |group: &GroupKey| {
            group.column.matches(&group_key.column) && group.width == group_key.width
        };
        let Some((index, (group, _))) =
            (0..).zip(&self.groups).find(|(_, (group, _))| is_same_key(group))
        else {
            let name = &group_key.column.text;
            let problem = format!(
                "{name}: single rows are never shown. Use an aggregate like AVG({name}), or GROUP BY {name}"
            );
            return refuse(group_key.column.location, problem);
        };
        if group.multiplier == group_key.multiplier {
            return Ok(Formula::Group(index));
        }
        let (left, right) =
            (Formula::Group(index), Formula::Number(group_key.multiplier / group.multiplier));
        let operator = query::Operator::Times;
        Ok(Formula::Combined { left: Box::new(left), by: operator, right: Box::new(right) })
    }

    /// Returns the index of the table of sums with this filter, adding it if needed.
    fn table_index(&mut self, filter: Option<Filter>) -> usize {
        let is_matching_tally =
            |tally: &Tally| tally.bands.is_none() && !tally.persons && tally.filter == filter;
        if let Some(existing) = self.tables.iter().position(is_matching_tally) {
            return existing;
        }
        self.tables.push(Tally { filter, ..Tally::default() });
        self.tables.len() - 1
    }

    /// Adds sums of products to the table with this filter, and returns the table's index.
    fn add_sums(
        &mut self,
        filter: Option<Filter>,
        columns: Vec<String>,
        products: &[[u8; 2]],
    ) -> u32 {
        let table = self.table_index(filter);
        if let Some(tally) = self.tables.get_mut(table) {
            let index = tally.moments.iter().position(|moments| moments.columns == columns);
            let index = index.unwrap_or_else(|| {
                tally.moments.push(Moments { columns, products: Vec::new() });
                tally.moments.len() - 1
            });
            if let Some(moments) = tally.moments.get_mut(index) {
                let new_products =
                    products.iter().filter(|product| !moments.products.contains(product));
                let new_products: Vec<[u8; 2]> = new_products.copied().collect();
                moments.products.extend(new_products);
            }
        }
        table as u32
    }

    /// Returns the index of a count-only table, adding it if needed.
    fn count_table(&mut self, tally: Tally) -> u32 {
        let existing = self.tables.iter().position(|existing| *existing == tally);
        let index = existing.unwrap_or_else(|| {
            self.tables.push(tally);
            self.tables.len() - 1
        });
        index as u32
    }

    fn compile_aggregate(
        &mut self,
        aggregate: &Aggregate,
        filter: Option<Filter>,
        location: Location,
    ) -> Result<Formula, Refusal> {
        Ok(match aggregate {
            Aggregate::CountRows => {
                let table = self.table_index(filter);
                self.tables.get_mut(table).into_iter().for_each(|tally| tally.rows = true);
                Formula::Rows { table: table as u32 }
            }
            Aggregate::CountPersons(name) => {
                let person = self.options.person.as_ref();
                if !person.is_some_and(|person| same_name(&person.column, &name.text)) {
                    let problem = "COUNT(DISTINCT ...) counts persons only, and only where the privacy unit is a person: other \
                     values cannot be deduplicated across agencies";
                    return refuse(location, problem);
                }
                let tally = Tally { filter, persons: true, rows: true, ..Tally::default() };
                Formula::Rows { table: self.count_table(tally) }
            }
            Aggregate::CountNonNull(name) => {
                let column = self.columns.resolve_counted(name)?;
                Formula::Present { table: self.add_sums(filter, vec![column.clone()], &[]), column }
            }
            Aggregate::Sum(name) => {
                let column = self.numeric_column(name)?;
                Formula::Sum {
                    table: self.add_sums(filter, vec![column.clone()], &[[1, 0]]),
                    column,
                }
            }
            Aggregate::Mean(name) => {
                let column = self.numeric_column(name)?;
                Formula::Mean {
                    table: self.add_sums(filter, vec![column.clone()], &[[1, 0]]),
                    column,
                }
            }
            Aggregate::Variance(name, sample) => {
                let column = self.numeric_column(name)?;
                let table = self.add_sums(filter, vec![column.clone()], &[[1, 0], [2, 0]]);
                Formula::Variance { table, column, sample: *sample }
            }
            Aggregate::Correlation(x, y) => {
                let (x, y) = (self.numeric_column(x)?, self.numeric_column(y)?);
                let products = [[1, 0], [0, 1], [2, 0], [0, 2], [1, 1]];
                let table = self.add_sums(filter, sorted_pair(&x, &y), &products);
                Formula::Correlation { table, columns: [x, y] }
            }
            Aggregate::Slope(y, x) => {
                let (y, x) = (self.numeric_column(y)?, self.numeric_column(x)?);
                // The slope needs the sum of squares of `x` only. The pair of columns is sorted by name, so `x` may be
                // either the first or the second.
                let square = if x < y { [2, 0] } else { [0, 2] };
                let table =
                    self.add_sums(filter, sorted_pair(&x, &y), &[[1, 0], [0, 1], square, [1, 1]]);
                Formula::Slope { table, y, x }
            }
            Aggregate::WeightedSum(column, weight) => {
                let (column, weight) = (self.numeric_column(column)?, self.numeric_column(weight)?);
                let table =
                    self.add_sums(filter, sorted_pair(&column, &weight), &WEIGHTED_PRODUCTS);
                Formula::WeightedSum { table, column, weight }
            }
            Aggregate::WeightedMean(column, name) => {
                let (column, weight) = (self.numeric_column(column)?, self.numeric_column(name)?);
                let bounds = self.columns.used_columns.get(&weight).and_then(query::Column::bounds);
                if bounds.is_some_and(|(min, _)| min < 0.0) {
                    let problem = format!(
                        "the bounds of {weight} allow negative weights: check that the weight is the second argument, or \
                         write SUM({weight} * {column}) / SUM({weight})"
                    );
                    return refuse(name.location, problem);
                }
                let table =
                    self.add_sums(filter, sorted_pair(&column, &weight), &WEIGHTED_PRODUCTS);
                Formula::WeightedMean { table, column, weight }
            }
            Aggregate::Quantile(CappedColumn { name, cap }, probability) => {
                let column = self.numeric_column(name)?;
                let bands = Some(self.quantile_key(name, column, *cap)?);
                let tally = Tally { filter, bands, rows: true, ..Tally::default() };
                Formula::Quantile { table: self.count_table(tally), at: *probability }
            }
        })
    }

    /// Returns a quantile's histogram key: the listed values if there are few, and bins otherwise.
    fn quantile_key(
        &mut self,
        name: &ColumnRef,
        column: String,
        cap: Option<f64>,
    ) -> Result<Key, Refusal> {
        let (_, kind) = self.columns.resolve(name)?;
        let (min, max, values) = match kind.as_ref() {
            Kind::Number { min, max, values } => (min, max, values),
            Kind::Text { numbers: Some((min, max)), .. } => (min, max, &None),
            Kind::Time(_) => {
                let problem = "a quantile needs numbers: GROUP BY DATE_TRUNC('month', ...) shows the distribution of dates";
                return refuse(name.location, problem);
            }
            _ => return refuse(name.location, "a quantile needs numbers"),
        };
        // Agencies count a larger value in the last bin.
        let (max, values) = match cap.filter(|cap| cap < max) {
            Some(cap) if cap <= *min => {
                return refuse(
                    name.location,
                    format!("LEAST needs a number above {min}, the lower bound of {column}"),
                );
            }
            Some(cap) => (cap, &None),
            None => (*max, values),
        };
        // If `max_values` exceeds the agencies' limit `MAX_VALUES`, quantiles are computed without binning for columns
        // that list at most `max_values` values.
        let exact = self.options.max_values > MAX_VALUES;
        let is_within_limit = |values: &&Vec<f64>| {
            values.len() <= if exact { self.options.max_values } else { QUANTILE_BINS as usize }
        };
        if let Some(values) = values.as_ref().filter(is_within_limit) {
            return Ok(Key::Numbers { column, values: values.clone() });
        }
        let width = (max - min) / QUANTILE_BINS;
        match bin_range(*min, max, width) {
            Some((first, count)) => Ok(Key::Bands { column, width, first, count, times: 1.0 }),
            None => refuse(
                name.location,
                format!("the bounds of {column} are too close for a quantile"),
            ),
        }
    }
}

fn sorted_pair(x: &str, y: &str) -> Vec<String> {
    let mut columns = vec![x.to_owned(), y.to_owned()];
    columns.sort();
    columns
}

/// Returns the index of the bin of this width that contains `min`, and the number of bins that cover `min` to `max`.
fn bin_range(min: f64, max: f64, width: f64) -> Option<(i64, u32)> {
    let (first, last) = ((min / width).floor(), (max / width).floor());
    let count = last - first + 1.0;
    // These limits keep the conversions to integers exact.
    let fits = first.abs() < 1e15 && (1.0..1e9).contains(&count);
    fits.then_some((first as i64, count as u32))
}

/// Rounds up to 1, 2 or 5 times a power of ten.
fn round_bin_width(width: f64) -> f64 {
    let power = 10.0_f64.powf(width.log10().floor());
    let leading_digit = [1.0, 2.0, 5.0, 10.0].into_iter().find(|step| step * power >= width);
    leading_digit.unwrap_or(10.0) * power
}

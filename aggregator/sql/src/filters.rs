//! Compiles row conditions to the filters that nodes evaluate.
//!
//! SQL has three-valued logic: an incomparable cell such as `K` (kindergarten) in a column of school grades is neither
//! above 6 nor at most 6. A filter that tests membership in a value list (`Filter::In`) has only two outcomes, so each
//! condition carries an explicit negation if SQL's `NOT condition` matches fewer rows than the complement of the
//! condition's filter.

use std::collections::BTreeMap;

use tributary_job::query::{Comparison, Filter};

use crate::ast::{ColumnRef, Condition, Constant};
use crate::compare::{CompiledComparison, Remark, compare};
use crate::compile::Builder;
use crate::refusal::{Refusal, refuse};
use crate::schema::Kind;

/// A filter, with an explicit negation if SQL's three-valued logic makes the condition unknown for some rows. Such rows
/// match neither filter.
struct FilterPair {
    positive: Filter,
    negation: Option<Filter>,
}

impl FilterPair {
    fn negated(&self) -> Filter {
        self.negation.clone().unwrap_or_else(|| Filter::Not(Box::new(self.positive.clone())))
    }
}

impl From<Filter> for FilterPair {
    fn from(positive: Filter) -> Self {
        Self { positive, negation: None }
    }
}

impl Builder<'_> {
    /// Compiles a row condition.
    pub(crate) fn compile_filter(&mut self, condition: &Condition) -> Result<Filter, Refusal> {
        self.filter_pair(condition).map(|pair| pair.positive)
    }

    fn filter_pair(&mut self, condition: &Condition) -> Result<FilterPair, Refusal> {
        Ok(match condition {
            Condition::All(parts) => self.combine(parts, Filter::All, disjunction)?,
            Condition::Any(parts) => self.combine(parts, disjunction, Filter::All)?,
            Condition::Not(part) => {
                let part = self.filter_pair(part)?;
                FilterPair {
                    positive: part.negated(),
                    negation: part.negation.map(|_| part.positive),
                }
            }
            Condition::Missing(name) => {
                Filter::Missing { column: self.columns.resolve(name)?.0 }.into()
            }
            Condition::BooleanColumn(name) => {
                let (column, kind) = self.columns.resolve(name)?;
                if *kind != Kind::Boolean {
                    let problem =
                        format!("{column} is not a boolean: compare it, as in {column} > 5");
                    return refuse(name.location, problem);
                }
                Filter::In { column, values: vec!["true".to_owned()] }.into()
            }
            Condition::Compare(name, comparison, constant) => {
                self.compare(name, *comparison, constant)?
            }
        })
    }

    /// Combines conditions with `combine_filters`, and their negations with `combine_negations`.
    fn combine(
        &mut self,
        parts: &[Condition],
        combine_filters: fn(Vec<Filter>) -> Filter,
        combine_negations: fn(Vec<Filter>) -> Filter,
    ) -> Result<FilterPair, Refusal> {
        let parts =
            parts.iter().map(|part| self.filter_pair(part)).collect::<Result<Vec<_>, _>>()?;
        let has_incomparable_rows = parts.iter().any(|part| part.negation.is_some());
        let negation = has_incomparable_rows
            .then(|| combine_negations(parts.iter().map(FilterPair::negated).collect()));
        Ok(FilterPair {
            positive: combine_filters(parts.into_iter().map(|part| part.positive).collect()),
            negation,
        })
    }

    /// Compiles a comparison. A constant that no row can match is an error. With `allows_unknown_values`, which is
    /// meant for queries that cost no budget, such a constant only adds a remark.
    fn compare(
        &mut self,
        name: &ColumnRef,
        comparison: Comparison,
        constant: &Constant,
    ) -> Result<FilterPair, Refusal> {
        let CompiledComparison { filter, negated_filter: negation, remark } =
            compare(&mut self.columns, name, comparison, constant)?;
        let remark = match remark {
            Some(Remark::LikelyMistake(problem)) if !self.options.allows_unknown_values => {
                return refuse(name.location, problem);
            }
            Some(Remark::LikelyMistake(text) | Remark::Note(text)) => text,
            None => return Ok(FilterPair { positive: filter, negation }),
        };
        if !self.remarks.contains(&remark) {
            self.remarks.push(remark);
        }
        Ok(FilterPair { positive: filter, negation })
    }
}

/// Builds a disjunction, in which all `Filter::In` parts on the same column are merged into one.
fn disjunction(parts: Vec<Filter>) -> Filter {
    let (mut alternatives, mut values_by_column): (Vec<Filter>, BTreeMap<String, Vec<String>>) =
        Default::default();
    for part in parts {
        match part {
            Filter::In { column, values } => {
                values_by_column.entry(column).or_default().extend(values)
            }
            other => alternatives.push(other),
        }
    }
    alternatives
        .extend(values_by_column.into_iter().map(|(column, values)| Filter::In { column, values }));
    match <[Filter; 1]>::try_from(alternatives) {
        Ok([only_filter]) => only_filter,
        Err(alternatives) => Filter::Any(alternatives),
    }
}

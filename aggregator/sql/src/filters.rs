//! Compiles row conditions to the filters that nodes evaluate.
//!
//! SQL has three-valued logic: an incomparable cell such as `K` is neither above 6 nor at most 6. Value lists are
//! two-valued, so each condition carries an explicit negation where that differs from its complement.

use std::collections::BTreeMap;

use tributary_job::query::{Comparison, Filter};

use crate::ast::{ColumnRef, Condition, Constant};
use crate::compare::{CompiledComparison, Remark, compare};
use crate::compile::Builder;
use crate::refusal::{Refusal, refuse};
use crate::schema::Kind;

/// A condition, and its opposite where some rows meet neither of them.
struct FilterPair {
    positive: Filter,
    negation: Option<Filter>,
}

impl FilterPair {
    fn opposite(&self) -> Filter {
        self.negation.clone().unwrap_or_else(|| Filter::Not(Box::new(self.positive.clone())))
    }
}

impl From<Filter> for FilterPair {
    fn from(is: Filter) -> Self {
        Self { positive: is, negation: None }
    }
}

impl Builder<'_> {
    /// Compiles a row condition.
    pub(crate) fn filter(&mut self, condition: &Condition) -> Result<Filter, Refusal> {
        self.filter_pair(condition).map(|both| both.positive)
    }

    fn filter_pair(&mut self, condition: &Condition) -> Result<FilterPair, Refusal> {
        Ok(match condition {
            Condition::All(parts) => self.combine(parts, Filter::All, any)?,
            Condition::Any(parts) => self.combine(parts, any, Filter::All)?,
            Condition::Not(part) => {
                let part = self.filter_pair(part)?;
                FilterPair {
                    positive: part.opposite(),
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
                    return refuse(name.at, problem);
                }
                Filter::In { column, values: vec!["true".to_owned()] }.into()
            }
            Condition::Compare(name, is, constant) => self.compare(name, *is, constant)?,
        })
    }

    /// Combines conditions with `by`, and their negations with `opposites_by`.
    fn combine(
        &mut self,
        parts: &[Condition],
        by: fn(Vec<Filter>) -> Filter,
        opposites_by: fn(Vec<Filter>) -> Filter,
    ) -> Result<FilterPair, Refusal> {
        let parts =
            parts.iter().map(|part| self.filter_pair(part)).collect::<Result<Vec<_>, _>>()?;
        let has_incomparable_rows = parts.iter().any(|part| part.negation.is_some());
        let is_not = has_incomparable_rows
            .then(|| opposites_by(parts.iter().map(FilterPair::opposite).collect()));
        Ok(FilterPair {
            positive: by(parts.into_iter().map(|part| part.positive).collect()),
            negation: is_not,
        })
    }

    /// Compiles a comparison. A constant that no row can match is an error, or a remark if the query costs no budget.
    fn compare(
        &mut self,
        name: &ColumnRef,
        is: Comparison,
        constant: &Constant,
    ) -> Result<FilterPair, Refusal> {
        let CompiledComparison { filter: is, opposite: is_not, remark } =
            compare(&mut self.columns, name, is, constant)?;
        let remark = match remark {
            Some(Remark::Unknown(problem)) if !self.options.allows_unknown_values => {
                return refuse(name.at, problem);
            }
            Some(Remark::Unknown(text) | Remark::Note(text)) => text,
            None => return Ok(FilterPair { positive: is, negation: is_not }),
        };
        if !self.remarks.contains(&remark) {
            self.remarks.push(remark);
        }
        Ok(FilterPair { positive: is, negation: is_not })
    }
}

/// Builds a disjunction, merging value lists on the same column.
fn any(parts: Vec<Filter>) -> Filter {
    let (mut all, mut listed): (Vec<Filter>, BTreeMap<String, Vec<String>>) = Default::default();
    for part in parts {
        match part {
            Filter::In { column, values } => listed.entry(column).or_default().extend(values),
            other => all.push(other),
        }
    }
    all.extend(listed.into_iter().map(|(column, values)| Filter::In { column, values }));
    match <[Filter; 1]>::try_from(all) {
        Ok([one]) => one,
        Err(all) => Filter::Any(all),
    }
}

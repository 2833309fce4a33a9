//! `tributary regress --by`: compiles the groups of a model that is fitted in each of them, and forecasts its precision.

mod group;
mod heterogeneity;
mod report;
#[cfg(test)]
mod tests;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tributary_analysis_rounds::descriptive::{Factor, count_groups};
use tributary_analysis_rounds::regression::{Quantity, Regression};
use tributary_analysis_rounds::subgroups::Subgroups;
use tributary_analysis_rounds::{Analysis, Method};

pub(crate) use self::report::report;
use super::{forecast, preflight};
use crate::descriptive::groups::{check_distinct, compile_groups};
use crate::expression::quantity::resolve_quantity;
use crate::expression::syntax::{self, Expression, FormulaPart as _, Node};
use crate::expression::text::split;
use crate::{Forecast, Report, Schema};

/// The options of `tributary regress` for subgroups.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct SubgroupArgs {
    /// Fit the model in each subgroup, at the privacy cost of one fit. GROUP is a column with few values, or an
    /// expression such as "age > 65". Several, separated by commas, give a subgroup for each combination.
    #[arg(long, value_name = "GROUP")]
    by: Vec<String>,
    /// The term whose estimates the forest plot of the subgroups shows, such as "arm=treated" [default: the first term].
    #[arg(long, value_name = "TERM", requires = "by")]
    pub(super) term: Option<String>,
}

impl SubgroupArgs {
    /// Appends the columns that define the groups.
    pub(super) fn collect_columns(&self, names: &mut Vec<String>) -> Result<()> {
        for group in self.parse()? {
            group.collect_columns(names);
        }
        Ok(())
    }

    /// Returns the columns that are constant within each group, which `.` in a formula excludes.
    pub(super) fn constant_columns(&self) -> Vec<String> {
        let name = |group: Expression| match group.node {
            Node::Name(name) => Some(name),
            _ => None,
        };
        self.parse().unwrap_or_default().into_iter().filter_map(name).collect()
    }

    /// Returns the analysis that fits `model`: once, or in each subgroup.
    pub(super) fn compile(&self, model: Regression, schema: &Schema) -> Result<Analysis> {
        if self.by.is_empty() {
            return Ok(Analysis::Regression(model));
        }
        let resolve = |mut group: Expression| {
            group.respell_columns(schema);
            resolve_quantity(&group, schema)
        };
        let groups = self.parse()?.into_iter().map(resolve).collect::<Result<Vec<_>>>();
        let groups = groups.context("--by")?;
        check_distinct(&groups.iter().map(Quantity::label).collect::<Vec<_>>(), "--by")?;
        for group in &groups {
            let is_constant = if group.operations.is_empty() {
                model.columns().contains(&group.column)
            } else {
                model.inputs.iter().any(|input| input.quantity == *group)
                    || model.response.quantities().0 == group
            };
            ensure!(
                !is_constant,
                "{} defines the subgroups (--by), so it is constant in each of them; remove it from the model",
                group.label()
            );
        }
        let subgroups = Subgroups { by: compile_groups(schema, &groups).context("--by")?.0, model };
        let context = preflight::context(&subgroups, schema)?;
        subgroups.shape(&context)?;
        if let Some(term) = &self.term {
            let terms = subgroups.model.forecast(&context, 1000.0, 1.0)?;
            let names: Vec<String> = terms.into_iter().map(|term| term.name).collect();
            ensure!(
                names.contains(term),
                "--term: the model has no term {term:?}; its terms are: {}",
                names.join(", ")
            );
        }
        Ok(Analysis::Subgroups(subgroups))
    }

    fn parse(&self) -> Result<Vec<Expression>> {
        let parse = |text: &str| {
            ensure!(!text.is_empty(), "a column's name is missing");
            // A plain name needs no backquotes, even if it has blanks.
            if text.contains(['(', '`', '<', '>', '=']) {
                syntax::parse_variable(text)
            } else {
                Ok(Expression {
                    position: 1,
                    span: 0..text.len(),
                    node: Node::Name(text.to_owned()),
                })
            }
        };
        let groups = self.by.iter().flat_map(|list| split(list, ",")).map(parse);
        groups.collect::<Result<_>>().context("--by")
    }
}

/// Forecasts the precision of one group, if all groups are equally large.
pub(super) fn forecast(subgroups: &Subgroups, forecast: &Forecast) -> Result<Report> {
    let count = count_groups(&subgroups.by, &forecast.context)?;
    let of_group = Forecast { rows: forecast.rows / count as u64, ..forecast.clone() };
    let mut report = forecast::report(&subgroups.model, &of_group)?;
    report.notes.push(format!("The widths are those of each of {count} equally large subgroups."));
    if forecast.context.records_per_person > Some(1) && !forecast.context.is_exact {
        report.notes.push(
            "If persons have rows in k subgroups, the noise in those subgroups is multiplied by the square root of k."
                .to_owned(),
        );
    }
    report.json.insert("analysis".to_owned(), json!("subgroups"));
    report.json.insert("by".to_owned(), json!(labels(subgroups)));
    Ok(report)
}

fn labels(subgroups: &Subgroups) -> Vec<String> {
    subgroups.by.iter().map(Factor::label).collect()
}

//! What every report says besides its estimates: what became of the rows, and which event a stored analysis assumes.

use serde_json::json;
use tributary_analysis_rounds::Analysis;
use tributary_analysis_rounds::account::{NOT_ACCOUNTED, RowAccount, unchecked_sampling};
use tributary_analysis_rounds::regression::{Family, Transformation};
use tributary_analysis_rounds::subgroups::Subgroups;
use tributary_drafting::columns::Columns;
use tributary_drafting::event::{FormulaEvent, Model};
use tributary_job::query::{MAX_VALUES, QuerySpec};
use tributary_value::terminal::printable;

use crate::expression::derivations::describe_variables;
use crate::stored_fit::propensity::{warn_about_subgroups, warn_about_withheld_levels};
use crate::{ColumnInfo, ColumnKind, Outcome, Report, Variables};

/// What the intervals of an analysis with overlap weights do and do not include.
const OVERLAP_NOTE: &str = "The result describes the overlap population: those who could plausibly have had either \
    treatment. Its intervals include sampling error with the weights taken as fixed, and any noise of this analysis. They \
    include neither the estimation of the propensity model, which usually makes them somewhat too wide, nor bias from \
    noise in that model or from confounders that it omits; check the balance table.";

impl Report {
    /// Adds the query's derived variables with their bounds or levels, and says what overlap weights mean.
    #[must_use]
    pub fn with_derived(mut self, query: &QuerySpec) -> Self {
        let overlap = &query.derived.overlap;
        self.notes.extend(describe_variables(query));
        Variables::from_query(query).add_to_json(&mut self.json);
        // The query has been validated, so its variables compile.
        let program = query.compile_derived().unwrap_or_default();
        self.notes.extend(program.notes.iter().map(|note| printable(note)));
        if let Some(formula) = overlap.as_ref().map(|overlap| printable(&overlap.model.formula())) {
            self.notes.push(format!(
                "Rows have overlap weights from the propensity model {formula}. {OVERLAP_NOTE}"
            ));
            self.json.insert("propensity_model".to_owned(), json!(formula));
        }
        // A stored fit needs its condition, because a propensity model holds only for those rows.
        if let (Some(filter), Some(Analysis::Regression(_))) = (&query.filter, &query.analysis) {
            self.json.insert("filter".to_owned(), json!(filter));
        }
        let withheld = overlap.as_deref().and_then(warn_about_withheld_levels);
        let imbalance = warn_about_subgroups(query);
        self.with_cautions(withheld.into_iter().chain(imbalance).collect())
    }
}

impl Outcome {
    /// Adds the row account and its warnings to a report of this outcome, unless the report has them already.
    #[must_use]
    pub fn account_for_rows(&self, mut report: Report) -> Report {
        if self.row_account.is_none() && !report.notes.iter().any(|note| note == NOT_ACCOUNTED) {
            report.notes.push(NOT_ACCOUNTED.to_owned());
            // A regression has a warning of its own.
            let is_regression = self.analysis.regression().is_some();
            let limit = self.context.records_per_person.filter(|_| !is_regression);
            report = report.with_cautions(limit.and_then(unchecked_sampling).into_iter().collect());
        }
        let (Some(account), None) = (&self.row_account, &report.row_account) else { return report };
        let mut limits = report.limits.clone();
        // Only an exact account counts the rows that a noisy regression clips.
        if self.analysis.regression().is_some() && !account.is_exact() {
            let unit = if self.context.records_per_person.is_some() { "person" } else { "record" };
            limits.insert(0, format!("the influence of each {unit}"));
        }
        Report { row_account: Some(RowAccount { limits, ..account.clone() }), ..report }
            .with_cautions(account.warnings())
    }

    /// Returns a warning if the analysis takes a value for the event that these columns make only a default. A job does
    /// not record whether its author named that value.
    pub fn default_event_warning(&self, columns: &Columns) -> Option<String> {
        let (name, model) = match &self.analysis {
            Analysis::Regression(regression)
            | Analysis::Subgroups(Subgroups { model: regression, .. }) => {
                let model = match regression.response.family() {
                    Family::Linear | Family::Poisson => Model::Mean,
                    Family::Logistic => Model::Logistic,
                    Family::Cox => Model::Cox,
                };
                (&regression.response.quantities().0.column, model)
            }
            Analysis::Rates(rates) => (&rates.event, Model::Curves),
            Analysis::Survival(survival) => (&survival.event, Model::Curves),
            Analysis::Summary(_) | Analysis::Marginals(_) => return None,
        };
        let column = ColumnInfo::from_card(name, columns.find(name)?.card(), false, MAX_VALUES)?;
        let rewrite = |literal: &str| format!("{name} == {literal}");
        let FormulaEvent { value, warning } =
            FormulaEvent::choose(&column, model, &rewrite).ok()??;
        let code = match &column.kind {
            ColumnKind::Category { .. } => self.position_of(name, &value),
            _ => value.parse().ok(),
        };
        let takes_default = match &self.analysis {
            Analysis::Regression(regression)
            | Analysis::Subgroups(Subgroups { model: regression, .. }) => {
                match regression.response.quantities().0.operations.as_slice() {
                    [] => code == Some(1.0),
                    [Transformation::Equals(number)] => code == Some(*number),
                    [Transformation::Is(text)] => *text == value,
                    _ => false,
                }
            }
            Analysis::Rates(rates) => code == Some(rates.event_value),
            Analysis::Survival(survival) => code == Some(survival.event_value),
            Analysis::Summary(_) | Analysis::Marginals(_) => false,
        };
        warning.filter(|_| takes_default).map(|warning| printable(&warning))
    }

    /// Returns the number by which the agencies encoded a value of a categorical column.
    fn position_of(&self, column: &str, value: &str) -> Option<f64> {
        let variable = self.context.variables.iter().find(|variable| variable.name == column)?;
        let tributary_analysis_rounds::VariableKind::Category { values } = &variable.kind else {
            return None;
        };
        values.iter().position(|listed| listed.trim() == value).map(|index| index as f64)
    }
}

//! `tributary regress`: compiles a formula into a regression model, and reports its estimates.

mod bias;
mod cox;
mod forecast;
mod inputs;
mod preflight;
mod report;
mod spline;
pub(crate) mod subgroups;
mod terms;
#[cfg(test)]
mod tests;

use anyhow::{Result, bail, ensure};
use tributary_analysis_rounds::Analysis;
use tributary_analysis_rounds::derived::Overlap;
use tributary_analysis_rounds::regression::{CoxOptions, Quantity, Regression, Response};
use tributary_drafting::event::Model;

pub(crate) use self::report::report;
use crate::expression::quantity::resolve_quantity;
use crate::expression::syntax::{self, Expression, FormulaPart as _};
use crate::request::overlap_weight;
use crate::unsupported::{self, Unsupported};
use crate::{Forecast, Outcome, Report, Request, Schema};

/// The options of `tributary regress`.
#[derive(Debug, Clone, clap::Args)]
pub struct RegressArgs {
    /// The model in R's notation, such as "rich ~ age + sex + age:sex" or "Surv(time, event) ~ C(stage, ref=2)". A Cox
    /// model may have entry times and strata: "Surv(start, stop, event) ~ age + strata(site)".
    #[arg(value_name = "FORMULA")]
    formula: String,
    /// The dataset's name in the catalogue or, for local files, the TABLE in DATADIR/AGENCY/TABLE.csv.
    #[arg(value_name = "TABLE")]
    table: String,
    /// The kind of model [default: cox if the formula's left side is Surv(time, event), otherwise linear].
    #[arg(long, value_enum)]
    family: Option<FamilyOption>,
    /// The column with each row's time at risk or population at risk. Its logarithm is the model's offset. Requires
    /// --family poisson.
    #[arg(long, value_name = "COLUMN")]
    exposure: Option<String>,
    /// A column of survey weights.
    #[arg(long, value_name = "COLUMN")]
    weight: Option<String>,
    /// Add an indicator term for every agency except the reference, which is the agency whose name sorts first. Each
    /// agency's policy must set `agency_effects = true`.
    #[arg(long)]
    agency_effects: bool,
    #[command(flatten)]
    subgroups: subgroups::SubgroupArgs,
    #[command(flatten)]
    cox: cox::CoxArgs,
    /// Multiple imputation, which is refused as unsupported.
    #[arg(long, hide = true, aliases = ["imputations", "mice"], num_args = 0..=1, default_missing_value = "")]
    impute: Option<String>,
    /// Random effects, which are refused as unsupported.
    #[arg(long, hide = true, aliases = ["random-effects", "frailty"], num_args = 0..=1, default_missing_value = "")]
    random: Option<String>,
    /// Competing risks, which are refused as unsupported.
    #[arg(long, hide = true, aliases = ["competing", "finegray"], num_args = 0..=1, default_missing_value = "")]
    competing_risks: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum FamilyOption {
    /// Least squares, for a numeric outcome.
    #[value(alias = "gaussian")]
    Linear,
    /// Odds ratios, for an outcome with two values.
    #[value(alias = "binomial")]
    Logistic,
    /// Rate ratios, for counts.
    Poisson,
    /// Hazard ratios, for Surv(time, event).
    Cox,
    /// A mixed model, which is refused as unsupported.
    #[value(hide = true, aliases = ["lmer", "glmer", "coxme", "frailty"])]
    Mixed,
    /// Competing risks, which are refused as unsupported.
    #[value(hide = true, aliases = ["finegray", "crr", "cuminc", "competing-risks"])]
    FineGray,
}

/// A parsed formula whose left side suits its family.
struct Formula {
    family: FamilyOption,
    outcome: Expression,
    time: Option<Expression>,
    entry: Option<Expression>,
    strata: Vec<Expression>,
    /// The right side without its strata.
    right_side: Expression,
}

impl RegressArgs {
    fn refuse_unsupported(&self) -> Result<()> {
        let requests = [
            (self.impute.is_some(), "--impute", Unsupported::Imputation),
            (self.random.is_some(), "--random", Unsupported::MixedModel),
            (self.competing_risks.is_some(), "--competing-risks", Unsupported::CompetingRisks),
            (self.family == Some(FamilyOption::Mixed), "--family", Unsupported::MixedModel),
            (self.family == Some(FamilyOption::FineGray), "--family", Unsupported::CompetingRisks),
        ];
        match requests.into_iter().find(|(is_requested, ..)| *is_requested) {
            Some((_, option, method)) => Err(method.refuse(option)),
            None => unsupported::check_formula(&self.formula),
        }
    }

    fn parse_formula(&self) -> Result<Formula> {
        self.refuse_unsupported()?;
        let (left, right) = syntax::parse(&self.formula)?;
        let (outcome, time, entry) = match cox::Surv::parse(&left)? {
            Some(cox::Surv { entry, time, event }) => (event, Some(time), entry),
            None => (left, None, None),
        };
        let mut strata = Vec::new();
        let right_side = cox::take_strata(right, &mut strata)?;
        let family = self.family.unwrap_or(if time.is_some() {
            FamilyOption::Cox
        } else {
            FamilyOption::Linear
        });
        ensure!(
            time.is_some() || family != FamilyOption::Cox,
            "--family cox needs Surv(time, event) to the left of ~"
        );
        ensure!(
            time.is_none() || family == FamilyOption::Cox,
            "Surv(time, event) needs --family cox"
        );
        Ok(Formula { family, outcome, time, entry, strata, right_side })
    }

    /// Resolves the formula against the schema. `cautions` receives the warnings about its meaning.
    fn resolve(&self, schema: &Schema, cautions: &mut Vec<String>) -> Result<Regression> {
        let mut formula = self.parse_formula()?;
        let optional = formula.time.iter_mut().chain(&mut formula.entry).chain(&mut formula.strata);
        for side in optional.chain([&mut formula.outcome, &mut formula.right_side]) {
            side.respell_columns(schema);
        }
        let model = match formula.family {
            FamilyOption::Logistic => Model::Logistic,
            FamilyOption::Cox => Model::Cox,
            _ => Model::Mean,
        };
        let rewrite = |literal: &str| {
            let (mut text, column) = (self.formula.clone(), formula.outcome.column_span());
            let test = format!("{} == {literal}", &text[column.clone()]);
            let test = if model == Model::Cox { test } else { format!("I({test})") };
            text.replace_range(column, &test);
            text
        };
        let outcome = inputs::resolve_outcome(&formula.outcome, schema, model, &rewrite, cautions)?;
        let reserved: Vec<String> =
            self.reserved_columns(&formula).iter().map(|name| schema.spelling(name)).collect();
        let time = formula.time.as_ref().map(|time| resolve_quantity(time, schema)).transpose()?;
        let right = terms::expand(&formula.right_side, schema, &reserved, time.is_some())?;
        cautions.extend(right.cautions);
        for response_column in time.iter().chain([&outcome]).map(|quantity| &quantity.column) {
            let is_input =
                right.inputs.iter().any(|input| input.quantity.column == *response_column);
            ensure!(
                !is_input,
                "{response_column} is on both sides of ~; remove it from the right side"
            );
        }
        ensure!(
            self.exposure.is_none() || right.exposure.is_none(),
            "give either --exposure or offset(), not both"
        );
        let exposure = right
            .exposure
            .or(self.exposure.as_ref().map(|name| Quantity::from_column(&schema.spelling(name))));
        ensure!(
            exposure.is_none() || formula.family == FamilyOption::Poisson,
            "an exposure or offset needs --family poisson"
        );
        let entry =
            formula.entry.as_ref().map(|entry| resolve_quantity(entry, schema)).transpose()?;
        let cox = CoxOptions {
            rejects_negative_times: entry.is_none()
                && time.as_ref().is_some_and(|time| cox::may_be_negative_duration(time, schema)),
            entry,
            strata: cox::resolve_strata(&formula.strata, schema, cautions)?,
            agency_strata: self.cox.agency_strata,
            ph_test: self.cox.ph_test,
            other_subgroups: 0,
        };
        let response = match (formula.family, time) {
            (_, Some(time)) => Response::Cox { time, event: outcome },
            (FamilyOption::Poisson, None) => Response::Poisson { outcome, exposure },
            (FamilyOption::Logistic, None) => Response::Logistic { outcome },
            (_, None) => Response::Linear { outcome },
        };
        Ok(Regression {
            response,
            inputs: right.inputs,
            terms: right.terms,
            intercept: right.intercept,
            weight: self.weight.as_ref().map(|name| schema.spelling(name)),
            agency_effects: self.agency_effects,
            cox,
        })
    }

    /// Returns the warnings about the meaning of a model that has been compiled.
    fn cautions(&self, model: &Regression, schema: &Schema) -> Vec<String> {
        let mut cautions = Vec::new();
        // The formula has already compiled, and a finished result must not be lost for the sake of its warnings.
        let _ = self.resolve(schema, &mut cautions);
        cautions.extend(preflight::warn_about_codes(model, schema));
        cautions
    }

    /// Returns the outcome, time, exposure, weight, stratifying and grouping columns, which `.` in a formula excludes.
    fn reserved_columns(&self, formula: &Formula) -> Vec<String> {
        let mut names: Vec<String> = self.exposure.iter().chain(&self.weight).cloned().collect();
        names.extend(self.subgroups.constant_columns());
        names.dedup();
        let optional = formula.time.iter().chain(&formula.entry).chain(&formula.strata);
        for side in optional.chain([&formula.outcome]) {
            side.collect_columns(&mut names);
        }
        names
    }
}

impl Request for RegressArgs {
    fn dataset(&self) -> &str {
        &self.table
    }

    fn columns(&self) -> Result<Option<Vec<String>>> {
        let formula = self.parse_formula()?;
        let mut names = self.reserved_columns(&formula);
        self.subgroups.collect_columns(&mut names)?;
        let uses_all_columns = formula.right_side.collect_columns(&mut names);
        Ok((!uses_all_columns).then_some(names))
    }

    fn compile(&self, schema: &Schema) -> Result<Analysis> {
        let model = self.resolve(schema, &mut Vec::new())?;
        cox::check_terms(&model)?;
        preflight::check(&model, schema)?;
        self.subgroups.compile(model, schema)
    }

    fn weighted_by(&self, _overlap: &Overlap) -> Result<Box<dyn Request>> {
        Ok(Box::new(Self { weight: overlap_weight(self.weight.as_deref())?, ..self.clone() }))
    }

    fn forecast(&self, schema: &Schema, forecast: &Forecast) -> Result<Report> {
        let model = as_regression(&forecast.analysis)?;
        let report = match &forecast.analysis {
            Analysis::Subgroups(groups) => subgroups::forecast(groups, forecast),
            _ => forecast::report(model, forecast),
        };
        let mut report = report?;
        cox::add_to_forecast(&mut report, model, forecast);
        Ok(report.with_cautions(self.cautions(model, schema)))
    }

    fn finish(&self, schema: &Schema, outcome: &Outcome) -> Result<Report> {
        let model = as_regression(&outcome.analysis)?;
        let report = match &outcome.analysis {
            Analysis::Subgroups(groups) => {
                subgroups::report(groups, outcome, self.subgroups.term.as_deref())
            }
            _ => report(model, outcome),
        };
        Ok(report?.with_cautions(self.cautions(model, schema)))
    }
}

fn as_regression(analysis: &Analysis) -> Result<&Regression> {
    let Some(model) = analysis.regression() else { bail!("this analysis is not a regression") };
    Ok(model)
}

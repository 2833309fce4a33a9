//! Detects mistakes in a regression model from the public schema alone, before any privacy budget is spent.

use anyhow::Result;
use tributary_analysis_rounds::regression::Regression;
use tributary_analysis_rounds::{Context, Method, Table, Variable, VariableKind};

use crate::expression::quantity::{column_kind, is_comparison};
use crate::{ColumnInfo, ColumnKind, Schema};

/// Number of randomly generated rows for the collinearity check. Even in the largest model, each combination of
/// category levels then has dozens of rows.
const RANDOM_ROWS: usize = 4000;

pub(super) fn context(model: &dyn Method, schema: &Schema) -> Result<Context> {
    let variable = |name: String| {
        let kind = match column_kind(schema, &name)? {
            ColumnKind::Number { min, max, .. } | ColumnKind::Date { min, max } => {
                VariableKind::Number { min: *min, max: *max }
            }
            ColumnKind::Category { values } => VariableKind::Category { values: values.clone() },
        };
        Ok(Variable { name, kind })
    };
    Ok(Context {
        variables: model.columns().into_iter().map(variable).collect::<Result<_>>()?,
        agencies: schema.agencies.iter().map(|(name, _)| name.clone()).collect(),
        records_per_person: None,
        is_exact: schema.is_exact,
        methods: tributary_analysis_rounds::Methods::NEWEST,
    })
}

/// Checks that the model is within the size limits, and looks for terms that are collinear regardless of the data.
pub(super) fn check(model: &Regression, schema: &Schema) -> Result<()> {
    let context = context(model, schema)?;
    model.shape(&context)?;
    let model = &super::spline::straighten(model)?;
    // Skip the collinearity check if a term contains a comparison, such as `age > 65`. Random rows can miss the narrow
    // range in which the comparison holds, and the term would then look constant.
    if model.inputs.iter().any(|input| input.quantity.operations.iter().any(is_comparison)) {
        return Ok(());
    }
    // The encoded levels that the model lists for a column. Random rows draw from them, if there are any.
    let choices = |variable: &Variable| -> Vec<f64> {
        let inputs = model.inputs.iter().filter(|input| input.quantity.column == variable.name);
        let levels = inputs.flat_map(|input| &input.levels);
        match &variable.kind {
            VariableKind::Number { .. } => levels.filter_map(|level| level.parse().ok()).collect(),
            VariableKind::Category { values } => levels
                .filter_map(|level| values.iter().position(|value| value == level))
                .map(|index| index as f64)
                .collect(),
        }
    };
    let choices: Vec<Vec<f64>> = context.variables.iter().map(choices).collect();
    let mut rng_state = 1_u64;
    let mut table = Table::new(0, choices.len());
    for _ in 0..RANDOM_ROWS {
        let cells = context.variables.iter().zip(&choices).map(|(variable, choices)| {
            // Knuth's linear congruential generator; the check must give the same answer every time.
            rng_state = rng_state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            let uniform = (rng_state >> 12) as f64 / (1_u64 << 52) as f64;
            match (choices.get((uniform * choices.len() as f64) as usize), &variable.kind) {
                (Some(choice), _) => *choice,
                (None, VariableKind::Number { min, max }) => min + uniform * (max - min),
                (None, VariableKind::Category { .. }) => 0.0,
            }
        });
        table.push_unit(&cells.collect::<Vec<f64>>());
    }
    Ok(model.check_terms(&context, &table)?)
}

/// Warns about columns that a dataset card lists as category codes but that the model uses as numbers.
pub(super) fn warn_about_codes(model: &Regression, schema: &Schema) -> Vec<String> {
    let numeric_inputs = model
        .inputs
        .iter()
        .filter(|input| input.levels.is_empty() && input.quantity.operations.is_empty());
    let has_codes = |name: &&String| schema.column(name).is_ok_and(ColumnInfo::holds_codes);
    let names = numeric_inputs.map(|input| &input.quantity.column).filter(has_codes);
    names.map(|name| format!("The dataset cards list {name} as codes, but the model uses it as a number. Write C({name}) for a category.")).collect()
}

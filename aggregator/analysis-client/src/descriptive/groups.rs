//! Compiles grouping and weight columns, and names the groups of a result.

use anyhow::{Result, bail, ensure};
use tributary_analysis_rounds::derived::OVERLAP_WEIGHT;
use tributary_analysis_rounds::descriptive::{Factor, MAX_GROUPS};
use tributary_analysis_rounds::regression::Quantity;
use tributary_analysis_rounds::{Context, VariableKind};

use crate::expression::quantity::is_comparison;
use crate::{ColumnKind, Schema};

/// Maximum number of factor levels that are inferred from the integers between a column's bounds in its dataset card.
const MAX_INTEGER_LEVELS: f64 = 30.0;

/// A group's machine-readable and human-readable names.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct GroupName {
    /// The factor levels alone, for JSON and CSV output, such as "1".
    pub(crate) levels: String,
    /// The display label, which includes the column names, such as "sex=1".
    pub(crate) label: String,
}

/// Returns a column as a factor, with its number of levels.
pub(super) fn compile_factor(schema: &Schema, name: &str) -> Result<(Factor, usize)> {
    let column = schema.column(name)?;
    let numbers = match &column.kind {
        ColumnKind::Category { values } => {
            ensure!(!values.is_empty(), "no values are listed for {name}; choose another column");
            return Ok((Factor::new(name, Vec::new()), values.len()));
        }
        ColumnKind::Number { values: Some(values), .. } => values.clone(),
        ColumnKind::Number { min, max, is_whole: None | Some(true), .. }
            if min.fract() == 0.0 && max.fract() == 0.0 && max - min < MAX_INTEGER_LEVELS =>
        {
            (0..=(max - min) as u32).map(|step| min + f64::from(step)).collect()
        }
        ColumnKind::Date { .. } => bail!(
            "{name} holds dates, which cannot be used as categories; turn it into a year or a period with --derive"
        ),
        _ => bail!(
            "{name} has too many values to be used as categories; choose a column with few values, or divide it \
             into bands, as in --derive \"band = cut({name}, c(-Inf, 10, 20, Inf))\""
        ),
    };
    let levels = numbers.len();
    Ok((Factor::new(name, numbers), levels))
}

/// Returns a column or a comparison as a factor, with its number of levels.
fn compile_group(schema: &Schema, quantity: &Quantity) -> Result<(Factor, usize)> {
    let Quantity { column, operations } = quantity;
    let Some(last) = operations.last() else { return compile_factor(schema, column) };
    ensure!(
        is_comparison(last),
        "{} does not define groups; write a column, or a comparison such as I({column} > 1)",
        quantity.label()
    );
    Ok((Factor { operations: operations.clone(), ..Factor::new(column, vec![0.0, 1.0]) }, 2))
}

/// Returns the grouping columns and comparisons as factors, with the number of groups.
pub(crate) fn compile_groups(schema: &Schema, groups: &[Quantity]) -> Result<(Vec<Factor>, usize)> {
    let (mut factors, mut count) = (Vec::new(), 1_usize);
    for group in groups {
        let (factor, levels) = compile_group(schema, group)?;
        count = count.saturating_mul(levels);
        factors.push(factor);
    }
    ensure!(
        count <= MAX_GROUPS,
        "grouping by {} makes {count} groups, and the limit is {MAX_GROUPS}; group by fewer columns or values",
        factors.iter().map(Factor::label).collect::<Vec<_>>().join(" and ")
    );
    Ok((factors, count.max(1)))
}

/// Refuses a column that is named twice in one list.
pub(crate) fn check_distinct(names: &[String], list_name: &str) -> Result<()> {
    let mut seen = std::collections::BTreeSet::new();
    match names.iter().find(|name| !seen.insert(*name)) {
        Some(name) => bail!("{name} appears twice in {list_name}; name it once"),
        None => Ok(()),
    }
}

/// Checks that a column can hold survey weights.
pub(super) fn check_weight(schema: &Schema, weight: Option<&str>) -> Result<()> {
    let Some(name) = weight else { return Ok(()) };
    match schema.column(name)?.kind {
        ColumnKind::Number { min, max, .. } if min >= 0.0 && max > 0.0 => Ok(()),
        ColumnKind::Number { min, max, .. } => {
            bail!(
                "{name} lies between {min} and {max}, but weights must be non-negative; choose another column for --weight"
            )
        }
        _ => bail!("--weight needs a numeric column, but {name} is not numeric"),
    }
}

/// Returns the names of a factor's levels.
pub(super) fn level_names(factor: &Factor, context: &Context) -> Vec<String> {
    match variable_kind(context, &factor.column) {
        _ if !factor.operations.is_empty() => {
            factor.numbers.iter().map(|number| (*number != 0.0).to_string()).collect()
        }
        Some(VariableKind::Category { values }) => values.clone(),
        _ => factor.numbers.iter().map(f64::to_string).collect(),
    }
}

/// Returns the kind of variable, such as a number or a category, as which the analysis reads a column.
pub(super) fn variable_kind<'a>(context: &'a Context, name: &str) -> Option<&'a VariableKind> {
    context.variables.iter().find(|variable| variable.name == name).map(|variable| &variable.kind)
}

/// Returns the names of all groups in the order of their cells in the summed vector. Without factors there is one
/// group, "Overall".
pub(crate) fn group_names(factors: &[Factor], context: &Context) -> Vec<GroupName> {
    let mut groups: Vec<Vec<(String, String)>> = vec![Vec::new()];
    for factor in factors {
        let levels = level_names(factor, context);
        let extend = |group: &Vec<_>, level: &String| {
            [group.clone(), vec![(factor.label(), level.clone())]].concat()
        };
        groups = groups
            .iter()
            .flat_map(|group| levels.iter().map(move |level| extend(group, level)))
            .collect();
    }
    let name = |group: Vec<(String, String)>| {
        if group.is_empty() {
            return GroupName::overall();
        }
        let levels: Vec<&str> = group.iter().map(|(_, level)| level.as_str()).collect();
        let labels: Vec<String> =
            group.iter().map(|(column, level)| format!("{column}={level}")).collect();
        GroupName { levels: levels.join(", "), label: labels.join(", ") }
    };
    groups.into_iter().map(name).collect()
}

impl GroupName {
    /// Returns the name of the group that contains all records.
    pub(super) fn overall() -> Self {
        Self { levels: "Overall".to_owned(), label: "Overall".to_owned() }
    }
}

/// Returns the note that the result describes persons, and not rows.
pub(super) fn describe_persons(context: &Context) -> Option<String> {
    let rows = match context.records_per_person? {
        u32::MAX => "several records of one person are averaged".to_owned(),
        1 => "one record of each person is drawn at random".to_owned(),
        limit => format!("up to {limit} records of each person are drawn at random and averaged"),
    };
    Some(format!("Counts are of persons; {rows}."))
}

/// Returns the report's note that its statistics are weighted.
pub(super) fn describe_weight(weight: Option<&str>) -> Option<String> {
    // Overlap weights have a note of their own.
    weight.filter(|name| *name != OVERLAP_WEIGHT).map(|name| {
        format!("All statistics are weighted by {name}. Intervals account for the weights, but not for the survey's strata or clusters.")
    })
}

/// Returns the survey weight that the precision forecasts of `--plan` assume for every record, which is half the weight
/// column's upper bound (1 without a weight column), and a note that states this assumption.
pub(super) fn assumed_weight(weight: Option<&str>, context: &Context) -> (f64, String) {
    match weight.and_then(|name| variable_kind(context, name)) {
        Some(VariableKind::Number { max, .. }) => (
            max / 2.0,
            format!(
                "Every weight is assumed to be {}; smaller weights give wider intervals.",
                max / 2.0
            ),
        ),
        _ => (1.0, String::new()),
    }
}

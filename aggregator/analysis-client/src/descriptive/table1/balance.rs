//! The balance table: the standardised differences of a weighted Table 1 beside those without the weights.

use anyhow::Result;
use serde_json::{Value, json};
use tributary_analysis_rounds::descriptive::Summary;
use tributary_render::{Section, Table};

use super::difference::{Difference, TOO_FEW_RECORDS};
use super::report::{format_difference, listed_differences};
use super::table::Table1Statistics;
use crate::descriptive::totals::Totals;
use crate::{Outcome, Report};

/// The customary limit on the standardised difference of a balanced covariate (Austin, Statistics in Medicine 2009).
const MAX_BALANCED: f64 = 0.1;

/// Adds the balance table to a report, if the sums have a block without weights.
pub(super) fn add_to(
    report: &mut Report,
    summary: &Summary,
    outcome: &Outcome,
    weighted: &Table1Statistics,
) -> Result<()> {
    let Some(totals) = Totals::decode_unweighted(&summary.encoding(&outcome.context)?, outcome)?
    else {
        return Ok(());
    };
    let unweighted = Table1Statistics::new(summary, outcome, &totals)?;
    let before = listed_differences(&unweighted);
    let (mut rows, mut json, mut unbalanced) = (Vec::new(), Vec::new(), Vec::new());
    for (block, reference, group, after) in listed_differences(weighted) {
        let before = before.iter().find(|(other, other_reference, other_group, _)| {
            other.column == block.column
                && other_reference.name == reference.name
                && other_group.name == group.name
        });
        let before: Difference = before.map_or(Err(TOO_FEW_RECORDS), |found| found.3);
        let groups = format!("{} vs {}", group.name.label, reference.name.label);
        rows.push([
            block.column.clone(),
            groups,
            format_difference(before),
            format_difference(after),
        ]);
        let [[smd, low, high], without] =
            [after, before].map(|found| found.map_or([None; 3], |values| values.map(Some)));
        json.push(json!({
            "column": block.column, "group": group.name.levels, "reference": reference.name.levels,
            "smd_unweighted": without[0], "low_unweighted": without[1], "high_unweighted": without[2],
            "smd": smd, "low": low, "high": high,
        }));
        // With noise, only an interval can show that a difference is large.
        let is_large = |[estimate, low, high]: [f64; 3]| {
            if outcome.context.is_exact {
                estimate.abs() > MAX_BALANCED
            } else {
                low > MAX_BALANCED || high < -MAX_BALANCED
            }
        };
        if after.is_ok_and(is_large) && !unbalanced.contains(&block.column) {
            unbalanced.push(block.column.clone());
        }
    }
    let headings =
        ["Characteristic", "Groups", "SMD without weights (95 % CI)", "SMD with weights (95 % CI)"];
    let table = Table { numeric_columns: 2..4, ..Table::new_text("Balance", headings).rows(rows) };
    if let Some(Value::String(markdown)) = report.json.get_mut("markdown") {
        *markdown += &format!("\n{}", table.markdown());
    }
    report.sections.push(Section::new("Balance").table(table));
    report.json.insert("balance".to_owned(), json.into());
    let sizes =
        unweighted.groups.iter().map(|group| json!({"group": group.name.levels, "n": group.size}));
    report.json.insert("groups_unweighted".to_owned(), sizes.collect());
    report.notes.push("In Table 1, n and the other counts are sums of weights. Balance between these groups does not imply balance \
         within a subgroup; to check that, give the treatment and the subgroup's column as --by."
            .to_owned());
    if !unbalanced.is_empty() {
        report.warnings.push(format!(
            "With the weights, the groups still differ by more than {MAX_BALANCED} standard deviations in {}. Add such \
             a column to the propensity model, or fit that model with a larger epsilon.",
            unbalanced.join(", ")
        ));
    }
    Ok(())
}

//! The part of a regression's report that compares a column's levels with its largest one. It appears if the reference
//! level is so poorly measured that it hides effects of the other levels.

use anyhow::Result;
use serde_json::Value;
use tributary_analysis_rounds::regression::Factor;
use tributary_render::{Section, Table};

use super::StoredFit;
use crate::estimates::{CSV_FIELDS, Estimate, to_csv};
use crate::{Figure, Report};

/// A coefficient of the model in which the largest level is the reference.
struct Relevelled {
    /// The index of the term that it replaces.
    term: usize,
    /// Its weight for each of the fit's terms.
    weights: Vec<f64>,
    estimate: Estimate,
}

/// Adds the JSON's `against_largest`, and its rows to the text, the CSV and the plot. `largest_levels` has the most
/// frequent level of each categorical input.
pub(crate) fn add_to_report(
    report: &mut Report,
    fit: &StoredFit,
    largest_levels: &[Option<usize>],
) -> Result<()> {
    let (predictor, mut rows, mut objects) = (fit.predictor()?, Vec::new(), Vec::new());
    for (input, level) in largest_levels.iter().enumerate().filter(|(_, level)| **level > Some(0)) {
        let (label, levels) = match fit.model()?.inputs.get(input) {
            Some(own) => (own.label(), &own.levels),
            None => ("agency".to_owned(), &fit.agencies),
        };
        let names: Vec<String> = levels.iter().map(|level| format!("{label}={level}")).collect();
        let own = compare(fit, predictor.terms(), Factor { input, level: *level }, &names);
        let is_hidden = |row: &Relevelled| fit.terms[row.term].estimate.is_none();
        if own.iter().any(|row| is_hidden(row) && row.estimate.result.is_ok()) {
            let (reference, largest) = (&names[0], &names[level.unwrap_or(0)]);
            report.warnings.push(format!(
                "Withheld: comparisons with the reference level {reference}, which has too few records or events. The \
                 levels are also shown against the largest one, {largest}."
            ));
            for Relevelled { weights, estimate, .. } in own {
                let mut object = estimate.to_json("term", fit.is_ratio());
                object.insert("weights".to_owned(), weights.into());
                objects.push(Value::Object(object));
                rows.push(estimate);
            }
        }
    }
    if !rows.is_empty() {
        let headings = ["term", fit.contrast_name(), "95 % interval", "p-value"];
        let table = Table::new_numeric("Against the largest level", headings)
            .rows(rows.iter().map(|row| row.cells(fit.is_ratio())));
        let title = "Against the largest level";
        report.sections.push(Section::new(title).with_subject(title).table(table));
        report.csv.extend(to_csv(&[&["term"], &CSV_FIELDS[..]].concat(), &objects).split_off(1));
        let figures = report.figure.take().into_iter().chain(super::command::plot(fit, &rows));
        report.figure = figures.reduce(Figure::above);
    }
    report.json.insert("against_largest".to_owned(), Value::Array(objects));
    Ok(())
}

/// Returns the coefficients that would change if the `largest` level were the reference, except for the intercept.
/// `names` has the name of each level of that input.
fn compare(
    fit: &StoredFit,
    terms: &[Vec<Factor>],
    largest: Factor,
    names: &[String],
) -> Vec<Relevelled> {
    let mut rows = Vec::new();
    for (index, factors) in terms.iter().enumerate().filter(|(_, own)| own.contains(&largest)) {
        // Finds the term that has another level in place of the largest, or no level of this input.
        let find = |level: Option<usize>| {
            let other = level.map(|_| Factor { level, ..largest });
            let replace = |own: &Factor| if *own == largest { other } else { Some(*own) };
            let factors: Vec<Factor> = factors.iter().filter_map(replace).collect();
            terms.iter().position(|term| *term == factors && !term.is_empty())
        };
        // Where the first level has a term, there is no reference level.
        if find(Some(0)).is_some() {
            continue;
        }
        let (name, level_name) = (&fit.terms[index].term, &names[largest.level.unwrap_or(0)]);
        let mut add = |name: String, other: Option<usize>, sign: f64| {
            let weight = |term| f64::from(Some(term) == other) + sign * f64::from(term == index);
            let weights: Vec<f64> = (0..terms.len()).map(weight).collect();
            let estimate = fit.combine(name, &weights);
            rows.push(Relevelled { term: other.unwrap_or(index), weights, estimate });
        };
        if let Some(base) = find(None) {
            add(format!("{}, at {level_name}", fit.terms[base].term), Some(base), 1.0);
        }
        add(format!("{} vs {name}", name.replace(level_name, &names[0])), None, -1.0);
        let others = (1..names.len()).filter_map(|level| find(Some(level)));
        for other in others.filter(|other| *other != index) {
            add(format!("{} vs {name}", fit.terms[other].term), Some(other), -1.0);
        }
    }
    rows
}

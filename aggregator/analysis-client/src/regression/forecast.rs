//! The expected widths of a regression's intervals, for `--plan`.

use anyhow::Result;
use serde_json::json;
use tributary_analysis_rounds::Method;
use tributary_analysis_rounds::distributions::Z_95;
use tributary_analysis_rounds::regression::{Precision, Regression};
use tributary_render::{Section, Table};

use crate::descriptive::display::{format_count, into_fields};
use crate::estimates::{format_number, to_csv};
use crate::{Forecast, Report};

pub(super) fn report(model: &Regression, forecast: &Forecast) -> Result<Report> {
    let terms = model.forecast(&forecast.context, forecast.rows as f64, forecast.noise)?;
    let total_error =
        |term: &Precision| (term.sampling_error.powi(2) + term.noise_error.powi(2)).sqrt();
    let rows = terms.iter().map(|term| {
        let widths = [Z_95 * total_error(term), Z_95 * term.sampling_error]
            .map(|width| format!("± {}", format_number(width, width)));
        [term.name.clone()]
            .into_iter()
            .chain(widths)
            .chain([format!("{:.2}", total_error(term) / term.sampling_error)])
    });
    let table = Table::new_numeric(
        "Expected 95 % intervals",
        ["term", "with noise", "without noise", "width ratio"],
    )
    .rows(rows);
    let assumptions = format!(
        "These widths are for coefficients (for odds, rate or hazard ratios: log ratios). They assume {} usable rows of \
         different persons, independent columns, a standard deviation of a sixth of each numeric column's range, \
         equally frequent levels, and events in a fifth of the rows or counts with a mean of 1. Skewed columns, rare \
         levels and rare events can make the intervals several times wider.",
        format_count(forecast.rows as f64)
    );
    let objects: Vec<_> = terms
        .iter()
        .map(|term| json!({"term": term.name, "half_width": Z_95 * total_error(term), "noise_half_width": Z_95 * term.noise_error}))
        .collect();
    let is_noisy = terms.iter().any(|term| term.noise_error > 3.0 * term.sampling_error);
    let warning = "Noise will far exceed the sampling error, and terms may be withheld. Use fewer terms or a larger epsilon.";
    Ok(Report {
        sections: vec![
            Section::new("Expected precision")
                .with_subject(&model.title())
                .table(table)
                .paragraph(assumptions),
        ],
        csv: to_csv(&["term", "half_width", "noise_half_width"], &objects),
        json: into_fields(json!({
            "analysis": "regression",
            "family": model.response.family().name(),
            "formula": model.formula(),
            "terms": objects,
        })),
        figure: None,
        warnings: is_noisy.then(|| warning.to_owned()).into_iter().collect(),
        ..Report::default()
    })
}

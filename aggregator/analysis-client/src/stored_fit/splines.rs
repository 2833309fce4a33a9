//! The part of a regression's report that shows its splines: knots, joint tests and curves. Their single coefficients
//! mean little.

use anyhow::Result;
use serde_json::{Value, json};
use tributary_analysis_rounds::regression::FittedSpline;
use tributary_render::Section;

use super::curve::{Curve, CurveOptions};
use super::{StoredFit, StoredSpline, wald};
use crate::{Figure, Report};

/// Adds a section, an object in the JSON's `splines` and a plot for each spline.
pub(crate) fn add_to_report(
    report: &mut Report,
    mut fit: StoredFit,
    splines: &[FittedSpline],
) -> Result<()> {
    let model = fit.model()?.clone();
    let stored = |spline: &FittedSpline| StoredSpline {
        term: model.inputs[spline.input].label(),
        percentiles: spline.percentiles,
    };
    fit.splines = splines.iter().map(stored).collect();
    let mut objects = Vec::new();
    for spline in splines {
        let input = &model.inputs[spline.input];
        let (label, column) = (input.label(), &input.quantity.column);
        let (test, nonlinearity) = (fit.test_named(&label)?, fit.test_nonlinearity(spline.input)?);
        let curve = Curve::new(&fit, column, &CurveOptions::default(), &[]);
        if let Err(error) = &curve {
            report.notes.push(format!(
                "The curve of {column} is not shown. Use `tributary contrast --curve` on the stored fit: {error}."
            ));
        }
        let curve = curve.ok();
        report.warnings.extend(curve.as_ref().and_then(Curve::describe_cut));
        if spline.has_moved_knots {
            report.notes.push(format!(
                "The knots of {label} are not at their usual quantiles, because many records have the same or nearly \
                 the same value."
            ));
        }
        if test.withheld.is_some() {
            report.warnings.push(format!(
                "The joint test of {label} is withheld, because the noise hides part of that spline. Use fewer knots, knots with \
                 more records and events between them, or a larger epsilon."
            ));
        }
        let section = Section::new("Spline")
            .with_subject(&format!("Spline: {}", input.call()))
            .table(wald::table([&test].into_iter().chain(&nonlinearity)));
        report.sections.push(curve.iter().map(Curve::table).fold(section, Section::table));
        let figures =
            report.figure.take().into_iter().chain(curve.as_ref().and_then(Curve::figure));
        report.figure = figures.reduce(Figure::above);
        objects.push(json!({
            "term": label,
            "column": column,
            "call": input.call(),
            "knots": spline.spline.knots(),
            "percentiles": spline.percentiles,
            "test": test,
            "nonlinearity": nonlinearity,
            "curve": curve.as_ref().map(Curve::to_json),
        }));
    }
    report.json.insert("splines".to_owned(), Value::Array(objects));
    Ok(())
}

//! Metrics of regression and count models, in the unit of the label column.

use tributary_job::evaluation::{EvaluationMetrics, Interval, RegressionMetrics};
use tributary_job::{JobSpec, LabelRange, ModelState};

use super::figures::{Figure, figure};

/// Converts an evaluation to the label's unit. Empty for other label types or if noise hides the result.
pub(super) fn figures(
    (spec, state): (&JobSpec, &ModelState),
    (pointwise, simultaneous): (&EvaluationMetrics, &EvaluationMetrics),
) -> Vec<Figure> {
    let Some(range) = LabelRange::from_label(&spec.data.label) else { return Vec::new() };
    let scale = range.scale(&state.normalisation);
    let (column, counts) = (&spec.data.label.column, matches!(range, LabelRange::Count { .. }));
    let [explained, loss, dispersion_name, unit] = if counts {
        ["explained_deviance", MEAN_DEVIANCE, "deviance", "nats, doubled"]
    } else {
        ["r_squared", "mean_squared_error", "variance", "squares of the label's unit"]
    };
    let misses = pointwise.misses.zip(simultaneous.misses);
    let intervals = misses
        .and_then(|(pointwise, simultaneous)| pointwise.explained.zip(simultaneous.explained));
    let share = intervals.map(|intervals| {
        figure(
            explained,
            &format!("share of the {dispersion_name}"),
            "largest variances of both errors with these means, as if they were off together, and the noise: wide",
            intervals,
        )
    });
    let absolute = |misses: RegressionMetrics| scale_interval(&misses.absolute, scale.deviation);
    let absolute = misses.map(|(pointwise, simultaneous)| {
        figure(
            "mean_absolute_error",
            &format!("unit of {column}, each counted up to 4 standard deviations"),
            "binomial with two records added each way (Agresti and Coull 1998), which is the widest, and the noise",
            (absolute(pointwise), absolute(simultaneous)),
        )
    });
    let in_unit =
        |measured: &EvaluationMetrics| scale_interval(&measured.log_loss, scale.loss_normaliser());
    let losses = (in_unit(pointwise), in_unit(simultaneous));
    let loss = figure(
        loss,
        &format!("{unit}, each counted up to 16 times what is usual"),
        "largest variance of an error with this mean (Bhatia and Davis 2000), and the noise: wide",
        losses,
    );
    [share, Some(loss), absolute].into_iter().flatten().collect()
}

pub(super) const MEAN_DEVIANCE: &str = "mean_poisson_deviance";

fn scale_interval(interval: &Interval, factor: f64) -> Interval {
    let Interval { value, low, high } = *interval;
    Interval { value: value * factor, low: low * factor, high: high * factor }
}

//! Metrics of regression and count models, in the unit of the label column.

use tributary_job::evaluation::{EvaluationMetrics, Interval, RegressionMetrics};
use tributary_job::{JobSpec, LabelRange, Normalisation, Wording};

use super::figure::{Figure, figure};
use crate::stored;

/// Converts an evaluation to the label's unit. Empty unless the label is a number or a count. A metric that the
/// evaluation lacks is omitted. `pointwise` and `simultaneous` hold the same metrics, with confidence intervals that
/// hold individually and jointly, respectively.
pub(super) fn figures(
    (spec, normalisation): (&JobSpec, &Normalisation),
    (pointwise, simultaneous): (&EvaluationMetrics, &EvaluationMetrics),
    wording: Wording,
) -> Vec<Figure> {
    let Some(range) = LabelRange::from_label(&spec.data.label) else { return Vec::new() };
    let scale = range.scale(normalisation);
    let (column, is_count) = (&spec.data.label.column, matches!(range, LabelRange::Count { .. }));
    let [explained_share_name, loss, dispersion_name, unit] = if is_count {
        [
            "explained_deviance",
            MEAN_DEVIANCE,
            "deviance",
            wording.pick("twice the log-likelihood ratio in nats", stored::DEVIANCE_UNIT),
        ]
    } else {
        [
            "r_squared",
            "mean_squared_error",
            "variance",
            wording.pick("squared units of the label", stored::SQUARED_ERROR_UNIT),
        ]
    };
    // `misses` contains the regression metrics: the mean absolute error, and R squared or (for counts) the explained
    // deviance.
    let errors = pointwise.misses.zip(simultaneous.misses);
    let intervals = errors
        .and_then(|(pointwise, simultaneous)| pointwise.explained.zip(simultaneous.explained));
    // The wording of model cards must not change. In the text below, "these means" are the measured mean errors of the
    // model and the baseline. The binomial interval is "the worst case" because a clipped error, scaled to `[0, 1]`,
    // has at most the variance of a Bernoulli variable with the same mean.
    let explained_share = intervals.map(|intervals| {
        figure(
            explained_share_name,
            &format!("share of the {dispersion_name}"),
            wording.pick(
                "maximum variances of the model's and the baseline's errors with these means, \
                 assuming worst-case correlation, plus the noise variance; conservative",
                stored::EXPLAINED_METHOD,
            ),
            intervals,
        )
    });
    let absolute = |errors: RegressionMetrics| scale_interval(&errors.absolute, scale.deviation);
    let absolute = errors.map(|(pointwise, simultaneous)| {
        figure(
            "mean_absolute_error",
            &wording.pick(
                format!("unit of {column}; each error is clipped at 4 standard deviations"),
                stored::absolute_error_unit(column),
            ),
            wording.pick(
                "adjusted binomial interval (Agresti and Coull 1998), which is the worst case, \
                 plus the noise variance",
                stored::ABSOLUTE_ERROR_METHOD,
            ),
            (absolute(pointwise), absolute(simultaneous)),
        )
    });
    // For these models, `log_loss` contains the normalised squared error or deviance.
    let loss_in_label_unit =
        |measured: &EvaluationMetrics| scale_interval(&measured.log_loss, scale.loss_normaliser());
    let losses = (loss_in_label_unit(pointwise), loss_in_label_unit(simultaneous));
    let reference = if is_count { "variance-to-mean ratio (at least 1)" } else { "variance" };
    let loss = figure(
        loss,
        &wording.pick(
            format!("{unit}; each loss is clipped at 16 times the label's {reference}"),
            stored::regression_loss_unit(unit),
        ),
        wording.pick(
            "maximum variance of an error with this mean (Bhatia and Davis 2000), plus the noise \
             variance; conservative",
            stored::REGRESSION_LOSS_METHOD,
        ),
        losses,
    );
    [explained_share, Some(loss), absolute].into_iter().flatten().collect()
}

pub(super) const MEAN_DEVIANCE: &str = "mean_poisson_deviance";

fn scale_interval(interval: &Interval, factor: f64) -> Interval {
    let Interval { value, low, high } = *interval;
    Interval { value: value * factor, low: low * factor, high: high * factor }
}

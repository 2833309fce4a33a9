//! Metrics of regression and count models, in the unit of the label column.

use tributary_job::evaluation::{Interval, Measured, Misses};
use tributary_job::{JobSpec, LabelRange, ModelState};

use super::figures::{Figure, figure};

/// Converts an evaluation to the label's unit. Empty for other label types or if noise hides the result.
pub(super) fn figures(
    (spec, state): (&JobSpec, &ModelState),
    (alone, among): (&Measured, &Measured),
) -> Vec<Figure> {
    let Some(range) = LabelRange::of(&spec.data.label) else { return Vec::new() };
    let scale = range.scale(&state.normalisation);
    let (column, counts) = (&spec.data.label.column, matches!(range, LabelRange::Count { .. }));
    let [explained, loss, of_what, unit] = match counts {
        true => ["explained_deviance", MEAN_DEVIANCE, "deviance", "nats, doubled"],
        false => ["r_squared", "mean_squared_error", "variance", "squares of the label's unit"],
    };
    let misses = alone.misses.zip(among.misses);
    let both = misses.and_then(|(alone, among)| alone.explained.zip(among.explained));
    let share = both.map(|both| {
        figure(
            explained,
            &format!("share of the {of_what}"),
            "largest variances of both errors with these means, as if they were off together, and the noise: wide",
            both,
        )
    });
    let absolute = |misses: Misses| times(&misses.absolute, scale.deviation);
    let absolute = misses.map(|(alone, among)| {
        figure(
            "mean_absolute_error",
            &format!("unit of {column}, each counted up to 4 standard deviations"),
            "binomial with two records added each way (Agresti and Coull 1998), which is the widest, and the noise",
            (absolute(alone), absolute(among)),
        )
    });
    let in_unit = |measured: &Measured| times(&measured.log_loss, scale.ordinary_loss());
    let losses = (in_unit(alone), in_unit(among));
    let loss = figure(
        loss,
        &format!("{unit}, each counted up to 16 times what is usual"),
        "largest variance of an error with this mean (Bhatia and Davis 2000), and the noise: wide",
        losses,
    );
    [share, Some(loss), absolute].into_iter().flatten().collect()
}

pub(super) const MEAN_DEVIANCE: &str = "mean_poisson_deviance";

fn times(interval: &Interval, by: f64) -> Interval {
    let Interval { value, low, high } = *interval;
    Interval { value: value * by, low: low * by, high: high * by }
}

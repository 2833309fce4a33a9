//! The figures of a custom network without a label: its loss, the loss of a constant prediction, and its own metrics.

use tributary_job::Job;
use tributary_job::evaluation::{Interval, OWN_LOSS, z_score};

use super::metrics::{Figure, MEAN_SQUARED_ERROR, figure};

const METHOD: &str = "maximum variance of a value within its bounds with this mean (Bhatia and Davis 2000), plus the noise \
    variance; conservative";

/// Returns the figures from an evaluation's packed sum; `None` for other jobs. `losses` has the model's pointwise and
/// simultaneous intervals.
pub(super) fn figures(job: &Job, sum: &[u8], losses: (Interval, Interval)) -> Option<Vec<Figure>> {
    let (min, max) = job.network_scoring()?.loss_bounds();
    let (name, unit) = if job.spec().model.has_own_loss() {
        (OWN_LOSS, "the network's own loss")
    } else {
        (MEAN_SQUARED_ERROR, "squared units of the scaled targets")
    };
    let unit = format!("{unit}; each record's value is clipped to between {min} and {max}");
    let mut figures = vec![figure(name, &unit, METHOD, losses)];
    let results = |readings| job.network_results(sum, z_score(readings));
    if let Some((pointwise, simultaneous)) =
        results(1).zip(results(job.plan().schedule.evaluations))
    {
        let constants = (pointwise.constant, simultaneous.constant);
        figures.push(figure(&format!("{name}_of_a_constant"), &unit, METHOD, constants));
        for ((name, one), (_, all)) in pointwise.metrics.into_iter().zip(simultaneous.metrics) {
            figures.push(figure(
                &name,
                "the network's own metric, as a mean over records",
                METHOD,
                (one, all),
            ));
        }
    }
    Some(figures)
}

//! Compares a model with the one that its training started from, on the common test table.

use serde::{Deserialize, Serialize};
use tributary_training::scoring::gain::{Gain, Verdict};

use super::Summary;

/// The scores of the model that a job started from, and what training has gained.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StartScores {
    /// Its [`Summary::test_log_loss`].
    pub loss: f64,
    /// By how much training has lowered that loss.
    pub loss_gain: Gain,
    /// Its [`Summary::metric_name`], unless that is the loss.
    pub quality: Option<f64>,
    /// By how much training has improved that metric.
    pub quality_gain: Option<Gain>,
}

impl Summary {
    /// Returns the sentence that the model is worse than its start, if chance does not explain that for one of the metrics.
    pub(crate) fn worse_than_start(&self) -> Option<String> {
        let metrics = self.describe_against_start(|gain| gain.verdict == Verdict::Worse)?;
        Some(format!("The model is worse than the model that it started from: {metrics}."))
    }

    /// Returns the summary's lines on the start, with the remedy if training did harm.
    pub(super) fn start_lines(&self) -> Vec<String> {
        let Some((start, metrics)) = self.start.as_ref().zip(self.describe_against_start(|_| true))
        else {
            return Vec::new();
        };
        let has = |verdict| {
            start.quality_gain.iter().chain([&start.loss_gain]).any(|gain| gain.verdict == verdict)
        };
        if has(Verdict::Worse) {
            let remedy = "keep the starting model, or try a lower training.learning_rate or a larger epsilon";
            return vec![format!("vs start   {metrics}"), format!("           {remedy}")];
        }
        let verdict = if has(Verdict::Better) {
            ""
        } else {
            "; not significantly better than before training"
        };
        vec![format!("vs start   {metrics}{verdict}")]
    }

    /// Lists the metrics whose gain is selected, each after and before training. Returns `None` if there are none.
    fn describe_against_start(&self, is_selected: impl Fn(&Gain) -> bool) -> Option<String> {
        let start = self.start.as_ref()?;
        let quality =
            start.quality.filter(|_| start.quality_gain.as_ref().is_some_and(&is_selected));
        let metrics = [
            quality.map(|before| (self.metric_name(), self.quality(), before)),
            is_selected(&start.loss_gain)
                .then(|| (self.loss_name(), self.test_log_loss, start.loss)),
        ];
        let describe = |(name, after, before): (&str, f64, f64)| {
            format!("{name} {after:.4} against {before:.4} before training")
        };
        let clauses: Vec<String> = metrics.into_iter().flatten().map(describe).collect();
        (!clauses.is_empty()).then(|| clauses.join(", and "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::headline;
    use crate::report::tests::example;

    #[test]
    fn only_a_model_that_is_worse_beyond_chance_says_so_first() {
        let summary = |interval| {
            let (loss_gain, quality_gain) = (Gain::new(-0.1, Some(interval)), Gain::new(0.0, None));
            let (quality, quality_gain) = (Some(0.9), Some(quality_gain));
            let start = StartScores { loss: 0.25, loss_gain, quality, quality_gain };
            Summary { start: Some(start), ..example() }
        };
        let (worse, undecided) = (summary([-0.15, -0.05]), summary([-0.3, 0.1]));
        let first = "The model is worse than the model that it started from: log loss";
        assert!(headline(&worse).starts_with(first), "{}", headline(&worse));
        assert_eq!(headline(&undecided), headline(&example()));
        assert!(
            undecided.lines()[0].contains("not significantly better"),
            "{:?}",
            undecided.lines()
        );
    }
}

//! Scores a language model on test texts, and compares it with another model on the same texts.
//!
//! This module reads no files.

use tributary_data::{Dataset, PADDING};
use tributary_job::Normalisation;
use tributary_model_files::adapted::{Effort, Ratio, Score};
use tributary_training::{MICROBATCH, Rows, TokenLosses, Trainer, TrainerError};

/// Minimum number of groups for a confidence interval.
const MIN_INTERVAL_GROUPS: usize = 30;

/// The 97.5 % quantile of Student's t, rounded. It is 2.05 at the minimum number of groups, and tends to 1.96.
const T_95: f64 = 2.0;

/// A model's losses on each group of test texts.
#[derive(Debug)]
pub(super) struct TestLosses(Vec<TokenLosses>);

impl TestLosses {
    /// Scores a model. `groups` has the dataset's rows of each group.
    pub fn measure(
        trainer: &mut dyn Trainer,
        parameters: &[f32],
        dataset: &Dataset,
        groups: &[Vec<u32>],
    ) -> Result<Self, TrainerError> {
        let (norm, mut windows) = (Normalisation::identity(0), Vec::new());
        let rows = groups.iter().enumerate();
        let mut rows: Vec<(usize, u32)> =
            rows.flat_map(|(group, rows)| rows.iter().map(move |row| (group, *row))).collect();
        // Batched windows are padded to the longest.
        rows.sort_by_cached_key(|(_, row)| {
            dataset.features(&[*row], &norm, &mut windows);
            windows.iter().filter(|value| **value != PADDING).count()
        });
        let mut totals = vec![TokenLosses::default(); groups.len()];
        for part in rows.chunks(MICROBATCH) {
            let (groups, rows): (Vec<usize>, Vec<u32>) = part.iter().copied().unzip();
            dataset.features(&rows, &norm, &mut windows);
            let view = Rows::new(&windows, dataset.input_width())?;
            let losses = trainer.batched_window_losses(parameters, view)?;
            for (group, TokenLosses { nats, tokens, correct }) in groups.into_iter().zip(losses) {
                totals[group].nats += nats;
                totals[group].tokens += tokens;
                totals[group].correct += correct;
            }
        }
        Ok(Self(totals))
    }

    /// Returns the mean loss in nats per token, which is NaN without tokens.
    pub fn mean(&self) -> f64 {
        self.0.iter().map(|group| group.nats).sum::<f64>() / self.count_tokens()
    }

    /// Returns the scores, with the ratio to the model `alone` if that is given.
    pub fn score(&self, alone: Option<&Self>, training: Option<Effort>) -> Score {
        let correct: u64 = self.0.iter().map(|group| group.correct).sum();
        Score {
            perplexity: self.mean().exp(),
            accuracy: correct as f64 / self.count_tokens(),
            ratio_to_alone: alone.map(|alone| self.ratio_to(alone)),
            training,
        }
    }

    /// Returns the ratio of perplexities. Its logarithm is the paired difference in loss divided by the number of tokens,
    /// so it has the standard error of a ratio estimator over independent groups.
    fn ratio_to(&self, other: &Self) -> Ratio {
        let (difference, count) = (self.mean() - other.mean(), self.0.len() as f64);
        let residual = |(own, other): (&TokenLosses, &TokenLosses)| {
            (own.nats - other.nats - difference * own.tokens as f64).powi(2)
        };
        let squares: f64 = self.0.iter().zip(&other.0).map(residual).sum();
        let margin = T_95 * (squares * count / (count - 1.0)).sqrt() / self.count_tokens();
        let interval = [difference - margin, difference + margin].map(f64::exp);
        Ratio {
            value: difference.exp(),
            interval: (self.0.len() >= MIN_INTERVAL_GROUPS).then_some(interval),
        }
    }

    fn count_tokens(&self) -> f64 {
        self.0.iter().map(|group| group.tokens).sum::<u64>() as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratio_has_the_interval_of_paired_differences() {
        // The groups differ much more than the models. Each has ten tokens.
        let losses = |count: u32, change: fn(u32) -> f64| {
            let nats = |group| 20.0 + f64::from(group) + change(group);
            let group = |group| TokenLosses { nats: nats(group), tokens: 10, correct: 4 };
            TestLosses((0..count).map(group).collect())
        };
        let better = |group| if group % 2 == 0 { -1.0 } else { -3.0 };
        let score = losses(50, better).score(Some(&losses(50, |_| 0.0)), None);
        assert!((score.perplexity.ln() - 4.25).abs() < 1e-12 && score.accuracy == 0.4);
        // The differences per token are -0.2 ± 0.1, so their mean has the standard error 0.1 / √49.
        let Ratio { value, interval } = score.ratio_to_alone.unwrap();
        let [low, high] = interval.unwrap();
        for (found, expected) in [(value, -0.2), (low, -0.2 - 0.2 / 7.0), (high, -0.2 + 0.2 / 7.0)]
        {
            assert!((found.ln() - expected).abs() < 1e-12, "{found} {expected}");
        }
        assert_eq!(losses(29, better).ratio_to(&losses(29, |_| 0.0)).interval, None);
    }
}

//! Weights each bucket of hashed words by its rarity, like an inverse document frequency.
//!
//! Without such weights, frequent words take most of a clipped gradient and limit the step. An agency's own frequencies would
//! let one text change the inputs of all others, so the weights come from the noisy sum of the statistics round, to which each
//! text adds its own inputs:
//!
//! ```text
//! moments of the numeric features and of the label | one total for each bucket of each text column
//! ```
//!
//! A [`Normalisation`] keeps the weights as `inverse_sd` with a mean of 0, between the numeric features and the label.

use std::f64::consts::LN_2;

use crate::arithmetic::ln_ratio;
use crate::data::DataSpec;
use crate::model::state::{Noise, Normalisation};

/// The squared L2 norm of one text in the statistics round. It equals that of one numeric feature.
pub const TEXT_SQUARED_NORM: f64 = 3.0;

/// All buckets whose total is below this many standard deviations of the noise count as equally rare.
const NOISE_DEVIATIONS: f64 = 3.0;

/// The same floor without noise, which is the total of a few texts.
const MIN_TOTAL: f64 = 1.0;

impl Normalisation {
    /// As [`Normalisation::from_sums`], for the whole sum of a statistics round, which may end with the totals of words.
    #[must_use]
    pub fn from_statistics(data: &DataSpec, sums: &[f64], noise: Noise) -> Self {
        let (moments, mut totals) = sums.split_at(sums.len().saturating_sub(data.bucket_count()));
        let mut all = Self::from_sums(moments, noise);
        let floor = match noise {
            Noise::InSums(deviation) => MIN_TOTAL.max(NOISE_DEVIATIONS * deviation),
            Noise::AsInVersion1 => MIN_TOTAL,
        };
        let mut weights = Vec::new();
        for (_, words) in data.words() {
            let totals = totals.split_off(..words.buckets as usize).unwrap_or_default();
            let largest = totals.iter().copied().fold(floor, f64::max);
            // `log2(1 + largest / total)` is 1 for the most frequent bucket.
            let weight = |total: f64| (ln_ratio(total + largest, total) / LN_2).max(1.0) as f32;
            weights.extend(totals.iter().map(|total| weight(total.max(floor))));
        }
        let at = all.mean.len().saturating_sub(data.label.standardised().count());
        all.mean.splice(at..at, vec![0.0; weights.len()]);
        all.inverse_sd.splice(at..at, weights);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_buckets_weigh_more_down_to_the_noise_and_the_label_stays_last() {
        let data: DataSpec = toml::from_str(
            "label = { column = 'y', min = 0, max = 1 }\n\
             features = [{ kind = 'words', column = 't', buckets = 16 }, { kind = 'numeric', column = 'x', min = 0, max = 1 }]",
        )
        .unwrap();
        let mut sums = vec![1e6, 2e5, 5e5, 1e6, -4e5, 5e5, 930.0, 310.0, 30.0, 5.0, -20.0];
        sums.resize(6 + 16, 0.0);
        let found = Normalisation::from_statistics(&data, &sums, Noise::InSums(10.0));
        assert_eq!(found.inverse_sd[1..6], [1.0, 2.0, 5.0, 5.0, 5.0]);
        assert_eq!((found.mean[0], found.mean[1], found.mean[17]), (0.2, 0.0, -0.4));
        assert!(found.is_in_range() && found.mean.len() == 18);
    }
}

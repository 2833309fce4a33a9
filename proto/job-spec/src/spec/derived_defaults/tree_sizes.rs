//! The default depth and number of trees, and the default noise of their statistics round.

use crate::family::trees::{Method, Trees, bins};
use crate::spec::{JobSpec, ModelSpec, PrivacySpec};

/// Minimum default number of histogram bins for a numeric column.
const MIN_HISTOGRAM_BINS: f64 = 6.0;

/// Returns the default noise multiplier of the statistics round. If that round needs all three of its allowed attempts,
/// it uses about a tenth of the job's privacy budget, or a thirtieth with method `random`. The budget is measured as
/// the square of its Gaussian DP parameter. The three attempts cost `3 * mu^2 / variance_factor`, where
/// `mu = epsilon / sqrt(2 ln(1 / delta))` underestimates the Gaussian DP parameter (by about a fifth at epsilon 1 and
/// delta 1e-6).
pub(super) fn default_statistics_noise(privacy: &PrivacySpec, method: Method) -> f64 {
    let epsilon = privacy.epsilon.unwrap_or(1.0);
    let mu = epsilon / (2.0 * (1.0 / privacy.delta).ln()).sqrt();
    let variance_factor: f64 = if method == Method::Centred { 22.0 } else { 60.0 };
    if mu.is_finite() && mu > 0.0 { (variance_factor.sqrt() / mu).clamp(1.0, 1000.0) } else { 20.0 }
}

/// Fills in the model settings that are 0 with defaults for the given number of records.
pub(super) fn fill_defaults(spec: &mut JobSpec, records: u64) {
    let ModelSpec::Trees(trees) = &mut spec.model else { return };
    if trees.columns.is_empty() {
        trees.columns = Trees::column_cardinalities(&spec.data);
    }
    let is_private = spec.privacy.mode.is_private();
    let columns = u32::try_from(trees.columns.len()).unwrap_or(u32::MAX);
    let (depth, trees_per_round) = match trees.method {
        Method::Random if is_private => (4, 20),
        Method::Random => (6, 8),
        // The number of trees per round grows with the numbers of columns and category values, so that enough random
        // splits fall on each of them.
        Method::Centred => {
            let inputs = u32::try_from(trees.inputs()).unwrap_or(u32::MAX);
            // With 16 leaves per tree, this keeps leaves times outputs within `MAX_LEAVES` of `spec/trees.rs` (2^18).
            let limit = (1 << 14) / spec.data.output_width().max(1) as u32;
            // If the job file sets the capacity `model.trees`, limit the default trees per round to
            // `model.trees / training.rounds`, but not below 20. The file's author may have assumed the 20 trees per
            // round of method `random`.
            let capacity_per_round =
                trees.trees.checked_div(spec.training.rounds).filter(|_| trees.trees > 0);
            let limit = limit.min(
                capacity_per_round
                    .map_or(u32::MAX, |capacity_per_round| capacity_per_round.max(20)),
            );
            (4, (columns / 4).max(inputs / 200).clamp(12, 48).min(limit.max(1)))
        }
        Method::Greedy => (6, 1),
    };
    let set_if_zero =
        |value: &mut u32, default: u32| *value = if *value == 0 { default } else { *value };
    set_if_zero(&mut trees.depth, depth);
    set_if_zero(&mut trees.trees_per_round, trees_per_round);
    let candidates = match trees.method {
        Method::Greedy => (columns / 32).clamp(16, 64).min(columns),
        // Every candidate tree increases the noise, so private modes draw only as many candidates as a round adds to
        // the model.
        _ if is_private => trees.trees_per_round,
        _ => trees.trees_per_round.max(40),
    };
    set_if_zero(&mut trees.candidates, candidates);
    set_if_zero(&mut trees.trees, spec.training.rounds.saturating_mul(trees.trees_per_round));
    if trees.method == Method::Centred {
        // Choose the number of bins so that an average bin's count is about the standard deviation of its noise.
        let noise = 1.5 * spec.privacy.statistics_noise_multiplier * f64::from(columns).sqrt();
        let bin_count = (records as f64 / noise).clamp(MIN_HISTOGRAM_BINS, (bins(0) - 1) as f64);
        set_if_zero(&mut trees.histogram_bins, bin_count as u32);
    }
}

//! Composes privacy-loss distributions on a grid by direct convolution, using only sums of products of non-negative
//! numbers.
//!
//! Such a sum of n terms has a relative rounding error of at most `n u` (u is the unit roundoff), however small the sum
//! is (Higham, "Accuracy and stability of numerical algorithms", 2002, section 3.1). Bounds therefore stay valid far
//! into the tail, where a fast Fourier transform leaves numerical noise.

use super::super::grid::LossGrid;
use super::super::mechanism::Direction;
use super::SampledNoise;
use super::normal::hockey_stick;
use crate::accountant::functions::{exp, exp_m1, ln, ln_1p, power_of_two_below};

/// The resolution at which loss distributions are discretised.
#[derive(Debug, Clone, Copy)]
pub(super) struct GridResolution {
    /// The grid size, in points, that limits how finely one release is discretised. [`self_compose`] coarsens the grid
    /// when a repeatedly squared distribution exceeds this size.
    points: f64,
    /// A sufficiently fine grid spacing, in standard deviations of the privacy loss. Discretisation adds a sixth of the
    /// squared spacing to the variance of each release's loss.
    step: f64,
}

/// The resolution for prices (the additive job costs that the parent module defines). It is coarse because many prices
/// are computed.
pub(super) const PRICE_RESOLUTION: GridResolution = GridResolution { points: 1024.0, step: 0.12 };

/// The resolution for the epsilon of a whole job.
pub(super) const JOB_RESOLUTION: GridResolution = GridResolution { points: 4096.0, step: 0.05 };

/// Larger losses are treated as infinite.
const MAX_FINITE_LOSS: f64 = 64.0;

/// Relative allowance for the effect of argument rounding on a hockey-stick divergence.
const ROUNDING_MARGIN: f64 = 1e-9;

/// Maximum relative increase of the infinite-loss mass from truncating a tail.
const TRUNCATION_SHARE: f64 = 0.01;

/// Discretises the loss of one release, with a spacing of `base_spacing` multiplied or divided by a power of two. The
/// highest-loss outputs, with a total probability of about `tail_mass`, count as infinite losses. `resolution` is
/// [`PRICE_RESOLUTION`] or [`JOB_RESOLUTION`].
///
/// For losses `l = ln(1-q + q exp(g))`, the release has the hockey-stick divergence `q G(g)`, where q is the sampling
/// rate, and g and G are the loss and the hockey-stick divergence of the same noise without sampling (Balle, Barthe,
/// Gaboardi, "Privacy amplification by subsampling", 2018, theorem 8). This curve is convex in `exp(l)`. The curve of
/// the discretised distribution consists of the chords between the grid points, and so lies on or above the exact curve
/// (Doroshenko and others, "Connect the dots", 2022).
pub(super) fn release_loss(
    noise: &SampledNoise,
    direction: Direction,
    (tail_mass, base_spacing): (f64, f64),
    resolution: GridResolution,
) -> LossGrid {
    let q = noise.sampling_rate;
    if q <= tail_mass {
        return LossGrid { step: base_spacing, first: 0, mass: vec![1.0], infinity: tail_mass };
    }
    let mu = 1.0 / noise.noise_multiplier;
    // The normal tail bound Q(x) <= exp(-x^2/2) / 2 bounds the first of the two terms of G.
    // Above g = 600, `loss` below uses an asymptotic form, because `exp(g)` approaches overflow.
    let max_unsampled_loss = mu * (mu / 2.0 + (2.0 * ln((q / tail_mass).max(1.0))).sqrt());
    let loss =
        |g: f64| if g > 600.0 { g + ln(q) } else { ln_1p(q * exp_m1(g)) }.min(MAX_FINITE_LOSS);
    let (low, high) = match direction {
        Direction::Remove => (loss(-max_unsampled_loss), loss(max_unsampled_loss)),
        Direction::Add => (-loss(max_unsampled_loss), -loss(-max_unsampled_loss)),
    };
    let (width, deviation) = (high - low, q * exp_m1(mu * mu).sqrt());
    let target_spacing =
        (resolution.step * deviation).clamp(width / resolution.points, width / 64.0);
    let step = base_spacing * power_of_two_below(target_spacing / base_spacing);
    // How far the release's hockey-stick curve lies above that of a zero-loss mechanism, at loss `l`. The formula is
    // for the remove direction; the add direction is its mirror image.
    let excess = |l: f64| -> f64 {
        let (removal_loss, factor) = match direction {
            Direction::Remove => (l, 1.0),
            Direction::Add => (-l, exp(l)),
        };
        let exp_m1_g = exp_m1(removal_loss) / q;
        if exp_m1_g <= -1.0 {
            return 0.0;
        }
        let g = if exp_m1_g < 1e200 { ln_1p(exp_m1_g) } else { removal_loss - ln(q) };
        factor * q * exp(g.min(0.0)) * hockey_stick(mu, g.abs()).high * (1.0 + ROUNDING_MARGIN)
    };
    let first = (low / step).floor() as i64 - 1;
    let last = (high / step).ceil() as i64 + 1;
    let heights: Vec<f64> = (first..=last).map(|index| excess(index as f64 * step)).collect();
    // The mass at a grid point `l` is the change in the curve's slope there, with both slopes multiplied by `exp(l)`.
    // `up` and `down` are the distances in `exp(l)` to the next and the previous point, divided by `exp(l)`.
    let (up, down) = (exp_m1(step), -exp_m1(-step));
    let mut mass = Vec::with_capacity(heights.len());
    let mut previous_height = None;
    for (index, (position, height)) in (first..).zip(heights.iter().enumerate()) {
        let right_slope = heights.get(position + 1).map_or(0.0, |next| (next - height) / up);
        // Below the first grid point, the chord ends at `exp(l) = 0`.
        let left_slope = previous_height
            .map_or(*height, |previous_height: f64| (height - previous_height) / down);
        // `heights` omits the curve of a zero-loss mechanism, which contributes a unit mass at loss 0.
        let kink = if index == 0 { 1.0 } else { 0.0 };
        mass.push((kink + right_slope - left_slope).max(0.0));
        previous_height = Some(*height);
    }
    LossGrid { step, first, mass, infinity: heights.last().map_or(1.0, |last| last.max(tail_mass)) }
}

/// Returns the loss distribution of `times` releases in total, each with the distribution `single_release`. The result
/// dominates the exact composition: mass is either moved towards higher loss, or split between two grid points so that
/// the total probability under each of the two neighbouring datasets is unchanged.
pub(super) fn self_compose(
    single_release: &LossGrid,
    times: u32,
    resolution: GridResolution,
) -> LossGrid {
    let mut power = truncate_tails(single_release.clone());
    let mut product: Option<LossGrid> = None;
    let (mut remaining, mut deviation) = (times.max(1), variance(&power).sqrt());
    loop {
        while power.mass.len() as f64 > resolution.points
            || 2.0 * power.step <= resolution.step * deviation
        {
            power = coarsen(&power);
            product = product.as_ref().map(coarsen);
        }
        if remaining % 2 == 1 {
            product = Some(match &product {
                Some(product) => compose_losses(product, &power),
                None => power.clone(),
            });
        }
        remaining /= 2;
        if remaining == 0 {
            return product.unwrap_or(power);
        }
        power = compose_losses(&power, &power);
        deviation *= std::f64::consts::SQRT_2;
    }
}

/// Returns the variance of the finite part of the loss.
pub(super) fn variance(pld: &LossGrid) -> f64 {
    let losses = || (pld.first..).map(|index| index as f64 * pld.step).zip(&pld.mass);
    let total_mass: f64 = pld.mass.iter().sum();
    let mean = losses().map(|(loss, mass)| mass * loss).sum::<f64>() / total_mass;
    losses().map(|(loss, mass)| mass * (loss - mean) * (loss - mean)).sum::<f64>() / total_mass
}

/// Doubles the grid spacing. The mass of each removed point is split between the two adjacent grid points.
pub(super) fn coarsen(pld: &LossGrid) -> LossGrid {
    let upper_share = 1.0 / (1.0 + exp(-pld.step));
    let first = pld.first.div_euclid(2);
    let mut mass = vec![0.0; pld.mass.len() / 2 + 2];
    for (index, m) in (pld.first..).zip(&pld.mass) {
        let position = (index.div_euclid(2) - first) as usize;
        if index.rem_euclid(2) == 0 {
            mass[position] += m;
        } else {
            mass[position] += m * (1.0 - upper_share);
            mass[position + 1] += m * upper_share;
        }
    }
    LossGrid { step: 2.0 * pld.step, first, mass, infinity: pld.infinity }
}

/// Returns the distribution of the summed loss of two independent releases, whose grids must have the same spacing.
pub(super) fn compose_losses(a: &LossGrid, b: &LossGrid) -> LossGrid {
    truncate_tails(LossGrid {
        step: a.step,
        first: a.first + b.first,
        mass: convolve(&a.mass, &b.mass),
        infinity: a.infinity + b.infinity,
    })
}

fn convolve(a: &[f64], b: &[f64]) -> Vec<f64> {
    let (short, long) = if a.len() < b.len() { (a, b) } else { (b, a) };
    let mut sums = vec![0.0; a.len() + b.len()];
    for (i, x) in short.iter().enumerate() {
        for (sum, y) in sums[i..].iter_mut().zip(long) {
            *sum += x * y;
        }
    }
    sums
}

/// Truncates both tails. The probability mass removed from each tail is at most [`TRUNCATION_SHARE`] times the mass at
/// infinity. The upper tail's mass becomes infinite loss, and the lower tail's mass moves to the lowest remaining
/// point.
fn truncate_tails(mut pld: LossGrid) -> LossGrid {
    let allowance = TRUNCATION_SHARE * pld.infinity;
    let mut upper_tail = 0.0;
    while let Some(last) = pld.mass.last().filter(|last| upper_tail + **last <= allowance) {
        upper_tail += last;
        pld.mass.pop();
    }
    pld.infinity += upper_tail;
    let (mut lower_tail, mut dropped) = (0.0, 0);
    while let Some(next) = pld.mass.get(dropped).filter(|next| lower_tail + **next <= allowance) {
        lower_tail += next;
        dropped += 1;
    }
    pld.mass.drain(..dropped);
    pld.first += dropped as i64;
    if let Some(lowest) = pld.mass.first_mut() {
        *lowest += lower_tail;
    }
    pld
}

#[cfg(test)]
mod tests {
    use super::super::super::losses::discretise;
    use super::super::super::mechanism::LossMechanism;
    use super::*;

    fn two_point_loss(step: f64) -> LossGrid {
        LossGrid { step, first: -1, mass: vec![0.25, 0.0, 0.75], infinity: 1e-12 }
    }

    /// Returns the total probability under the neighbouring dataset.
    fn neighbour_mass(pld: &LossGrid) -> f64 {
        let term = |(index, m): (i64, &f64)| m * (-(index as f64) * pld.step).exp();
        (pld.first..).zip(&pld.mass).map(term).sum()
    }

    /// Returns the hockey-stick divergence of a loss distribution.
    fn hockey_stick_divergence(pld: &LossGrid, epsilon: f64) -> f64 {
        let term =
            |(index, m): (i64, &f64)| m * -(epsilon - index as f64 * pld.step).min(0.0).exp_m1();
        pld.infinity + (pld.first..).zip(&pld.mass).map(term).sum::<f64>()
    }

    /// The reference is the same release, discretised by numerical integration on a finer grid.
    #[test]
    fn release_loss_matches_numerical_integration() {
        for (sampling_rate, noise_multiplier) in [(0.04, 2.0), (0.3, 0.9), (0.001, 0.7)] {
            let noise = SampledNoise { sampling_rate, noise_multiplier };
            let mechanism = LossMechanism::SampledGaussian { sampling_rate, noise_multiplier };
            for direction in [Direction::Remove, Direction::Add] {
                let pld = release_loss(&noise, direction, (1e-13, 1e-2), PRICE_RESOLUTION);
                let reference = discretise(&mechanism, direction, 1e-18, pld.step / 8.0);
                let mass: f64 = pld.mass.iter().sum();
                assert!((mass - 1.0).abs() < 1e-9 && neighbour_mass(&pld) < 1.0 + 1e-9);
                for epsilon in (-8..=40).map(|i| f64::from(i) * pld.step) {
                    let (found, exact) = (
                        hockey_stick_divergence(&pld, epsilon),
                        hockey_stick_divergence(&reference, epsilon),
                    );
                    let is_close = (found - exact).abs() < 0.02 * exact + 2e-13;
                    assert!(
                        found >= exact * 0.995 && is_close,
                        "{noise:?} {epsilon}: {found} {exact}"
                    );
                }
            }
        }
    }

    #[test]
    fn composing_a_two_point_loss_gives_binomial_masses() {
        let three = self_compose(&two_point_loss(1.0), 3, PRICE_RESOLUTION);
        let expected = [1.0, 0.0, 9.0, 0.0, 27.0, 0.0, 27.0].map(|m: f64| m / 64.0);
        assert_eq!((three.first, three.mass.len()), (-3, 7));
        for (found, expected) in three.mass.iter().zip(expected) {
            assert!((found - expected).abs() < 1e-15);
        }
        assert!((three.infinity - 3e-12).abs() < 1e-24);
    }

    #[test]
    fn coarser_grids_keep_the_mass_under_both_data_sets() {
        for first in [-4, -3, 0, 5] {
            let pld =
                LossGrid { first, ..self_compose(&two_point_loss(0.01), 5, PRICE_RESOLUTION) };
            let coarse = coarsen(&pld);
            let mass = |pld: &LossGrid| pld.mass.iter().sum::<f64>();
            assert_eq!(coarse.step, 0.02);
            assert!((mass(&coarse) - mass(&pld)).abs() < 1e-14, "{first}");
            assert!((neighbour_mass(&coarse) - neighbour_mass(&pld)).abs() < 1e-14, "{first}");
        }
    }

    #[test]
    fn many_releases_fit_the_grid_and_keep_their_moments() {
        let single_release = two_point_loss(1e-3);
        let composed = self_compose(&single_release, 100_000, PRICE_RESOLUTION);
        assert!(composed.mass.len() as f64 <= 2.0 * PRICE_RESOLUTION.points);
        let ([_, mean, variance], [_, single_mean, single_variance]) =
            (composed.cumulant(0.0), single_release.cumulant(0.0));
        assert!((mean / (1e5 * single_mean) - 1.0).abs() < 1e-3, "{mean}");
        assert!((variance / (1e5 * single_variance) - 1.0).abs() < 0.01, "{variance}");
    }
}

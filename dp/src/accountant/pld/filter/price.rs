//! Computes the price (the additive privacy cost in `mu^2`) of a series of releases, by the backward induction that the
//! parent module describes. That module also defines the curves F and W. A block is the loss distribution of the
//! releases in one payment step.

use std::ops::Range;

use super::super::grid::LossGrid;
use super::super::mechanism::Direction;
use super::convolution::{PRICE_RESOLUTION, coarsen, release_loss, self_compose};
use super::normal::{PrivacyProfile, hockey_stick};
use super::window::Window;
use super::{GaussianLimit, Price, SampledNoise};
use crate::accountant::functions::{exp, exp_m1};

/// Candidate numbers of payment steps for a series of releases; a series never has more steps than releases. All steps
/// are priced with the same number of releases, so the candidate with the smallest `steps * ceil(releases / steps)` is
/// chosen.
const STEPS: Range<u32> = 12..25;
/// Maximum share of a price that the per-step charges make up together (`steps * each`). Only these charges are
/// refunded for unused steps.
const MAX_REFUNDABLE_SHARE: f64 = 0.96;
/// Share of a price's infinite-loss probability that may be used up by truncating the tails of loss distributions.
const TRUNCATION_SHARE: f64 = 0.01;
/// Grid spacing of the induction, relative to the square root of the price. The grid adds a sixth of its squared
/// spacing to the price per step.
const RELATIVE_SPACING: f64 = 0.04;
/// Approximate maximum number of grid points in the induction.
const MAX_GRID_POINTS: f64 = 640.0;
/// The search for a price stops when its interval has this width relative to the price, and returns the interval's
/// upper end.
const PRECISION: f64 = 2e-3;
/// Bounds on a price, as multiples of the privacy budget's limit `mu_squared`. Smaller prices are raised to about the
/// minimum, and a series of releases that costs more than the maximum in total is unaffordable.
const MIN_PRICE_SHARE: f64 = 1e-6;
const MAX_PRICE_SHARE: f64 = 4.0;
/// Allowance for the relative floating-point error of sums over a loss distribution, per release.
const ROUNDING: f64 = 1e-11;

const DIRECTIONS: [Direction; 2] = [Direction::Remove, Direction::Add];

/// Computes `W_m = max(F_(m each), J * W_(m-1))` from zero steps up to all steps, and the least `first` with
/// `W_m <= F_(first + m each)` for every m. Here `m each` is m times the per-step charge, `first` is the one-time
/// charge, and `J *` is composition with the loss of one payment step. Returns `None` if the releases are unaffordable.
pub(super) fn compute_price(
    limit: &GaussianLimit,
    noise: &SampledNoise,
    releases: u32,
) -> Option<Price> {
    let padded_releases = |steps: &u32| u64::from(*steps) * u64::from(releases.div_ceil(*steps));
    let steps = STEPS.min_by_key(padded_releases)?.min(releases);
    let releases_per_step = releases.div_ceil(steps);
    let releases = f64::from(steps) * f64::from(releases_per_step);

    let SampledNoise { sampling_rate: q, noise_multiplier: z } = *noise;
    let loss_deviation = q * exp_m1(1.0 / (z * z)).sqrt();
    // Take the smaller of the loss's approximate variance and the price of fully disclosing every sampled unit.
    let estimate = (loss_deviation * loss_deviation * releases).min(q * releases / limit.failure);
    if estimate > 2.0 * MAX_PRICE_SHARE * limit.mu_squared {
        return None;
    }
    let scale = estimate.clamp(MIN_PRICE_SHARE * limit.mu_squared, limit.mu_squared);
    let tail_mass = TRUNCATION_SHARE * PrivacyProfile::new(limit, scale).infinite_mass / releases;
    let spacing = RELATIVE_SPACING * scale.sqrt();
    let blocks = DIRECTIONS.map(|direction| {
        self_compose(
            &release_loss(noise, direction, (tail_mass, spacing), PRICE_RESOLUTION),
            releases_per_step,
            PRICE_RESOLUTION,
        )
    });

    // Set the per-step charge `each` to the slope of the price between half of the job's steps and all of them, so
    // that the price of m steps lies below the line `first + m * each`.
    let full_price = estimate_price(limit, &blocks, steps)?;
    let half_price = if steps > 1 { estimate_price(limit, &blocks, steps / 2)? } else { 0.0 };
    let maximum = MAX_REFUNDABLE_SHARE * full_price / f64::from(steps);
    let each =
        ((full_price - half_price) / f64::from(steps - steps / 2)).clamp(maximum / 8.0, maximum);

    let (low, high) = (-3.0 * full_price.sqrt() - full_price, epsilon_cutoff(limit, full_price));
    let spacing = (RELATIVE_SPACING * full_price.sqrt()).max((high - low) / MAX_GRID_POINTS);
    let [removal, addition] = blocks.map(|block| coarsen_up_to(block, spacing));
    let spacing = removal.step.max(addition.step);
    let blocks = [removal, addition].map(|block| coarsen_up_to(block, spacing));
    let window = Window::new(spacing, low, high);
    let zero_loss_curve = window.curve(|epsilon| hockey_stick(0.0, epsilon).high);
    let mut guarantee = [zero_loss_curve.clone(), zero_loss_curve];
    let mut curves_by_step = Vec::new();
    for step_count in 1..=steps {
        let [removal, addition] = &guarantee;
        let next_curves = [
            window.prepend_release(&blocks[0], removal),
            window.prepend_release(&blocks[1], addition),
        ];
        guarantee = next_curves.clone();
        curves_by_step.push(next_curves);
        let refund_profile = PrivacyProfile::new(limit, f64::from(step_count) * each);
        let refunded = window.curve(|epsilon| refund_profile.at(epsilon).high);
        for direction in &mut guarantee {
            direction
                .iter_mut()
                .zip(&refunded)
                .for_each(|(value, other)| *value = value.max(*other));
        }
    }

    let rounding_factor = exp(ROUNDING * releases);
    curves_by_step.iter_mut().flatten().flatten().for_each(|value| *value *= rounding_factor);
    let (positive, start) = window.positive_part();
    let mut first = (full_price - f64::from(steps) * each).max(0.0);
    for (step_count, directions) in (1..steps + 1).zip(&curves_by_step).rev() {
        let is_covered = |first: f64| {
            let paid_profile = PrivacyProfile::new(limit, first + f64::from(step_count) * each);
            let maximum = positive.curve(|epsilon| paid_profile.at(epsilon));
            let below = |direction: &Vec<f64>| {
                positive.stays_below(&direction[start..], &maximum, paid_profile.infinite_mass)
            };
            directions.iter().all(below)
        };
        first = find_smallest(
            is_covered,
            first,
            PRECISION * full_price,
            MAX_PRICE_SHARE * limit.mu_squared,
        )?;
    }
    Some(Price { first, step: releases_per_step, each })
}

/// Finds the smallest value from `low` upwards that satisfies `is_sufficient`, to within `precision`. Returns `None`
/// once the search passes `maximum`.
fn find_smallest(
    is_sufficient: impl Fn(f64) -> bool,
    low: f64,
    precision: f64,
    maximum: f64,
) -> Option<f64> {
    if is_sufficient(low) {
        return Some(low);
    }
    let (mut low, mut increment) = (low, precision);
    while !is_sufficient(low + increment) {
        (low, increment) = (low + increment, 2.0 * increment);
        if low > maximum {
            return None;
        }
    }
    while increment > precision {
        increment /= 2.0;
        if !is_sufficient(low + increment) {
            low += increment;
        }
    }
    Some(low + increment)
}

/// Estimates the price of `times` payment steps for a job that does not stop early. `blocks` holds one step's loss in
/// each of the two `DIRECTIONS`.
fn estimate_price(limit: &GaussianLimit, blocks: &[LossGrid; 2], times: u32) -> Option<f64> {
    let points = blocks.each_ref().map(|block| {
        let pld = self_compose(block, times, PRICE_RESOLUTION);
        let highest = (pld.first + pld.mass.len() as i64) as f64 * pld.step;
        let window = Window::new(pld.step, 0.0, highest.max(0.0));
        let zero_loss_curve = window.curve(|epsilon| hockey_stick(0.0, epsilon).high);
        let curve = window
            .curve(|epsilon| epsilon)
            .into_iter()
            .zip(window.prepend_release(&pld, &zero_loss_curve));
        // Skip the window's two points at negative epsilons, and keep only a sample of the other points.
        curve.skip(2).step_by((pld.mass.len() / 32).max(1)).collect::<Vec<_>>()
    });
    let covers = |amount: f64| {
        let paid_profile = PrivacyProfile::new(limit, amount);
        points.iter().flatten().all(|(epsilon, value)| *value <= paid_profile.at(*epsilon).low)
    };
    let mut high = MIN_PRICE_SHARE * limit.mu_squared;
    while !covers(high) {
        high *= 2.0;
        if high > MAX_PRICE_SHARE * limit.mu_squared {
            return None;
        }
    }
    find_smallest(covers, high / 2.0, PRECISION * high, high)
}

/// Returns an epsilon beyond which the privacy profile for a price of `amount` barely exceeds its infinite-loss
/// probability.
fn epsilon_cutoff(limit: &GaussianLimit, amount: f64) -> f64 {
    let paid_profile = PrivacyProfile::new(limit, amount);
    let is_negligible = |epsilon: f64| {
        paid_profile.at(epsilon).high <= (1.0 + TRUNCATION_SHARE) * paid_profile.infinite_mass
    };
    let mut cutoff = amount.sqrt();
    while !is_negligible(cutoff) {
        cutoff *= 1.2;
    }
    cutoff
}

/// Coarsens a distribution as far as possible with a spacing of at most `maximum`. An already coarser grid is
/// unchanged.
fn coarsen_up_to(mut pld: LossGrid, maximum: f64) -> LossGrid {
    while pld.step * 2.0 <= maximum * 1.000_001 {
        pld = coarsen(&pld);
    }
    pld
}

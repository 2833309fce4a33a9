//! Tests of the step, the lane width and the distribution of rounded sums.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::budget::tests::example;
use crate::mechanism::{ReleaseParameters, sample_size_bound};
use crate::quantise::quantise;
use crate::rng::SecretRng;

fn wide(cohort: u16, dimension: usize, noise_multiplier: f64) -> ReleaseParameters {
    let parameters = example(cohort, cohort - 1, 1).main.release.parameters;
    ReleaseParameters { dimension, noise_multiplier, sampling_rate: 0.005, ..parameters }
        .for_whole_cohort()
}

fn compact(wide: &ReleaseParameters, declared: u64) -> Release {
    let rounding = Some(Rounding::new(None, wide.sampling_rate, declared));
    Release::derive(&ReleaseParameters { rounding, ..wide.clone() }).unwrap()
}

/// Returns the exact distribution of the sum of the nodes' rounded values, and that of its simulation from the unrounded
/// total with uniform residues.
fn real_and_simulated(values: &[i64], sigma: f64, step: i64) -> [BTreeMap<i64, f64>; 2] {
    let round = |value: i64| (value + step / 2).div_euclid(step);
    let radius = (14.0 * sigma) as i64;
    let density = |noise: i64| (-((noise * noise) as f64) / (2.0 * sigma * sigma)).exp();
    let mass: f64 = (-radius..=radius).map(density).sum();
    let sum_of = |map: &dyn Fn(i64) -> i64| {
        values.iter().fold(BTreeMap::from([(0, 1.0)]), |sums, value| {
            let mut next = BTreeMap::new();
            for (sum, probability) in sums {
                for noise in -radius..=radius {
                    *next.entry(sum + map(value + noise)).or_insert(0.0) +=
                        probability * density(noise) / mass;
                }
            }
            next
        })
    };
    // All nodes but the last get a residue, whose rounded value is 0. The last gets the rest of the total.
    let mut rests = sum_of(&|value| value);
    for _ in 1..values.len() {
        let mut next = BTreeMap::new();
        for (rest, probability) in rests {
            for residue in -(step / 2)..=step / 2 {
                *next.entry(rest - residue).or_insert(0.0) += probability / step as f64;
            }
        }
        rests = next;
    }
    let mut simulated = BTreeMap::new();
    for (rest, probability) in rests {
        *simulated.entry(round(rest)).or_insert(0.0) += probability;
    }
    [sum_of(&round), simulated]
}

/// The lemma of `docs/trust/rounding.md`, at steps so coarse that its error is large enough to compute.
#[test]
fn the_rounded_sum_is_a_function_of_the_total_within_tau() {
    for values in [&[0, 4][..], &[2, 2], &[0, 0, 4], &[1, 1, 2], &[3, 3, 3, -5]] {
        for (sigma, step) in [(4.5, 9), (6.0, 9), (7.0, 7), (9.0, 3)] {
            let [real, simulated] = real_and_simulated(values, sigma, step);
            let likely = real.iter().filter(|(_, probability)| **probability > 1e-20);
            let ratios = likely.map(|(sum, probability)| (probability / simulated[sum]).ln().abs());
            let largest = ratios.fold(0.0, f64::max);
            let tau = discrete_sum_tau(sigma / step as f64, values.len() as u16);
            assert!(largest <= tau + 1e-12, "{values:?}, {sigma}, {step}: {largest} > {tau}");
            // A step of two sigmas does reveal how the total is divided.
            assert!(sigma > 4.5 || largest > 1e-5, "{values:?}: {largest}");
        }
    }
}

#[test]
fn a_million_parameters_need_nine_bits_and_half_a_percent_more_noise() {
    let parameters = wide(5, 1_000_000, 0.8);
    let (wide, compact) = (Release::derive(&parameters).unwrap(), compact(&parameters, 20_000));
    assert_eq!((wide.lane_bits, compact.lane_bits), (32, 9));
    assert!((1.004..1.005).contains(&(compact.share_deviation() / wide.share_deviation())));
    assert!(compact.tau > wide.tau && compact.tau < 1e-37);
    let text = serde_json::to_string(&compact).unwrap();
    assert_eq!(serde_json::from_str::<Release>(&text).unwrap(), compact);
    let step = format!("\"step\":{}", compact.step.unwrap());
    assert!(serde_json::from_str::<Release>(&text.replace(&step, "\"step\":3")).is_err());
}

#[test]
fn the_size_of_a_table_adds_no_noise() {
    let parameters = wide(5, 1_000_000, 1.0);
    let (small, large) = (compact(&parameters, 1000), compact(&parameters, 50_000_000));
    assert_eq!(small.share_deviation(), large.share_deviation());
}

#[test]
fn noise_that_may_exceed_32_bits_is_not_rounded() {
    let parameters = ReleaseParameters { fallback_survivors: None, ..wide(3, 1 << 20, 1900.0) };
    let release = compact(&parameters, 1000);
    assert!(release.sigma_local > MAX_SIGMA && release.step.is_none(), "{release:?}");
}

#[test]
fn equal_gradients_of_twice_the_declared_records_are_not_clamped() {
    let release = compact(&wide(5, 6000, 1.0), 20_000);
    let length =
        release.parameters.clip_norm * release.parameters.rounding.unwrap().max_batch as f64;
    assert!(length > 2.0 * 0.005 * 20_000.0 * release.parameters.clip_norm);
    for (key, used) in (0..).zip([1, 2, 64, 6000]) {
        let mut sum = vec![0.0; 6000];
        sum[6000 - used..].fill(length / (used as f64).sqrt());
        Rotation::new(6000, [key; 32]).forward(&mut sum);
        let mut rng = SecretRng::danger_deterministic([key; 32]);
        let values = quantise(&sum, release.scale, release.clamp, &mut rng);
        assert!(values.iter().all(|value| value.abs() < release.clamp), "{used}");
    }
}

proptest! {
    #[test]
    fn every_attempt_has_three_steps_per_sigma_and_its_sum_fits(
        cohort in 4..300_u16, log_dimension in 0.0..27.0_f64, log_noise in -6.0..5.0_f64,
        log_records in 0.0..26.0_f64,
    ) {
        let parameters = wide(cohort, log_dimension.exp2() as usize, log_noise.exp2());
        let planned = compact(&parameters, log_records.exp2() as u64);
        prop_assume!(planned.step.is_some());
        for survivors in [cohort - 1, cohort] {
            let release = planned.for_survivors(survivors);
            let step = release.step.unwrap() as f64;
            prop_assert!(step % 2.0 == 1.0 && 3.0 * step <= release.sigma_local);
            prop_assert!(release.tau < 1e-37);
            let noise = kappa(parameters.dimension) * release.sigma_local * f64::from(cohort).sqrt();
            let largest = (f64::from(cohort) * (release.clamp as f64 + step / 2.0) + noise) / step;
            prop_assert!(largest < (1_u64 << (release.lane_bits - 1)) as f64);
        }
    }

    #[test]
    fn rounding_is_exact_beside_a_tie(half in 0..1_i64 << 25, near in -(1_i64 << 32)..1 << 32) {
        let step = 2 * half + 1;
        let release = Release { step: Some(step), ..compact(&wide(5, 10, 1.0), 10) };
        let steps = near / step;
        let mut values = [-half - 1, -half, 0, half, half + 1].map(|offset| steps * step + offset);
        release.round_to_steps(&mut values);
        prop_assert_eq!(values, [steps - 1, steps, steps, steps, steps + 1]);
    }
}

#[test]
fn sample_size_bound_satisfies_bernsteins_inequality() {
    assert_eq!(sample_size_bound(0.0), 24.0);
    assert_eq!(sample_size_bound(100.0), 204.0);
    for mean in (0..400).map(|i| 1.1_f64.powi(i - 100)) {
        let t = 8.0 * mean.sqrt() + 24.0;
        assert!(t * t / (2.0 * mean + 2.0 * t / 3.0) >= 32.0, "{mean}");
    }
}

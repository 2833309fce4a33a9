//! Tests that every operation keeps a true bound, and that noise refuses a sum beyond the plan's.

use rand_core::RngCore as _;

use super::*;
use crate::{DiscreteGaussian, DpError, Encoding, SecretRng};

const ENCODING: Encoding = Encoding {
    sampling_rate: 1.0,
    clip_norm: 5.0,
    scale: 10.0,
    count_scale: None,
    clamp: 1000,
    lane_bits: 32,
};

fn rng() -> SecretRng {
    SecretRng::danger_deterministic([1; 32])
}

fn sum(units: &[[f64; 3]], bound: Bound) -> BoundedSum {
    let mut sum = Accumulator::new(4, bound);
    for [dense, sparse, block] in units {
        sum.add(|out| {
            out.add_all(&[*dense, *dense]);
            [0, 3, 3].into_iter().for_each(|index| out.add(index, *sparse));
            out.write_block((1, 2), 3.0, 1, |out| out.add(1, *block));
        });
    }
    sum.finish()
}

#[test]
fn no_unit_moves_a_derived_sum_beyond_its_bound() {
    let (mut rng, mut largest) = (rng(), 0.0_f64);
    let values = [0.0, 0.0, 0.1, -0.7, 40.0, 1e300, f64::NAN, f64::INFINITY];
    let derived = |units: &[[f64; 3]]| {
        let scaled = sum(units, Bound::inclusive(2.0)).scaled(-2.0);
        sum(units, Bound::new(3.0)).followed_by(&scaled).padded_to(10)
    };
    for _ in 0..500 {
        let units =
            [(); 6].map(|()| [(); 3].map(|()| values[rng.next_u32() as usize % values.len()]));
        let (with, without) = (derived(&units), derived(&units[1..]));
        let shift: Vec<f64> =
            with.values().iter().zip(without.values()).map(|(a, b)| a - b).collect();
        let ratio = sum_squares(&shift).sqrt() / with.bound;
        assert!(ratio <= 1.0, "{units:?}");
        largest = largest.max(ratio);
    }
    assert!(largest > 0.999, "{largest}");
}

#[test]
fn noise_refuses_a_sum_whose_bound_exceeds_the_clip_norm() {
    let sampler = DiscreteGaussian::new(3.0).unwrap();
    let is_refused = |sum: BoundedSum, scale| {
        let noise = sampler.prepare(sum.values().len(), &mut rng());
        matches!(
            noise.add_to(sum.quantise(&ENCODING, scale, None, &mut rng())),
            Err(DpError::Unbounded)
        )
    };
    let clipped = |norm| sum(&[], Bound::inclusive(norm));
    assert!(!is_refused(clipped(3.0).followed_by(&clipped(4.0)), 10.0));
    assert!(!is_refused(clipped(10.0), 5.0));
    assert!(is_refused(clipped(3.0).followed_by(&clipped(4.001)), 10.0));
    assert!(is_refused(clipped(5.0), 10.001));
    assert!(is_refused(clipped(5.0).scaled(-1.001), 10.0));
    assert!(is_refused(sum(&[], Bound::NONE).scaled(0.0), 10.0));
    assert!(is_refused(BoundedSum::unbounded(vec![0.0]), 10.0));
}

#[test]
fn counts_stay_exact_and_an_agency_counts_once() {
    let mut counts = Accumulator::new(1, Bound::inclusive(1.0));
    (0..5000).for_each(|_| counts.add(|out| out.add(0, 1.0)));
    let counts = counts.finish();
    assert_eq!(counts.values(), [5000.0]);
    let direct = BoundedSum::count(&[(); 5000]);
    assert_eq!((direct.values(), direct.bound), (counts.values(), 1.0));
    assert_eq!(counts.clone().into_agency_mean(5000).values(), [1.0]);
    assert!(counts.into_agency_mean(2).values()[0] < 1.000_001);
}

#[test]
fn an_analysis_reports_the_largest_amount_that_was_capped() {
    let sum = BoundedSum::unbounded(vec![103.0, -107.0, 2.0, 0.0]);
    assert_eq!(
        sum.quantise_analysis(&ENCODING, true, &mut rng()).without_noise(),
        [1000, -1000, 20, 70]
    );
}

#[test]
fn a_rotated_count_keeps_its_scale_and_the_sensitivity_at_any_clip_norm() {
    let parameters = crate::ReleaseParameters {
        dimension: 300,
        count_noise: Some(2.0),
        noise_multiplier: 2.0,
        rounding: Some(crate::Rounding::new(None, 1.0, 100)),
        ..crate::budget::tests::example(5, 4, 1).main.release.parameters
    };
    let release = crate::Release::derive(&parameters).unwrap();
    let (encoding, rotation) =
        (crate::Mechanism::Private(release.clone()).encoding(), crate::Rotation::new(300, [5; 32]));
    for clip_factor in [0.01, 1.0, 70.0] {
        // Each unit has the full clip norm in the first coordinate, and adds a half to the count.
        let quantised = |units: f64| {
            let clip_norm = parameters.clip_norm * clip_factor;
            let mut values = vec![0.0; 299];
            values[0] = units * clip_norm;
            let sum = BoundedSum {
                centred_count: units / 2.0,
                bound: clip_norm,
                ..BoundedSum::unbounded(values)
            };
            sum.quantise(&encoding, release.scale / clip_factor, Some(rotation), &mut rng())
                .without_noise()
        };
        let (without, with) = (quantised(40.0), quantised(41.0));
        let shift: Vec<f64> = with.iter().zip(&without).map(|(a, b)| (a - b) as f64).collect();
        let ratio = sum_squares(&shift).sqrt() / release.sensitivity;
        assert!((0.98..=1.0).contains(&ratio), "{clip_factor}: {ratio}");
        let count = rotation.restore(0, with, 1)[299] as f64 / release.count_scale.unwrap();
        assert!((count - 20.5).abs() < 0.01, "{clip_factor}: {count}");
    }
}

//! Tests of exact encoding, in which each privacy unit contributes integers before the noise is added: rounding,
//! sensitivity and lane capacity. A `Release` with another encoding must serialise without the `exact` flag.

use proptest::prelude::*;

use super::*;
use crate::lanes::from_lanes;
use crate::mechanism::Compact;
use crate::rng::SecretRng;

/// Parameters for counts from ten agencies, where each row adds 1 to two coordinates.
fn parameters() -> ReleaseParameters {
    ReleaseParameters {
        clip_norm: 2.0_f64.sqrt().next_up(),
        dimension: 12,
        noise_multiplier: 20.0,
        sampling_rate: 1.0,
        cohort: 10,
        min_survivors: 8,
        colluders: 2,
        float_error: 0.0,
        max_units_per_node: 50_000,
        noise: Default::default(),
        count_noise: None,
        compact: None,
        rounding: None,
        exact: true,
        apart: false,
        fallback_survivors: None,
        room: None,
    }
}

fn derive_with(change: impl Fn(&mut ReleaseParameters)) -> Result<Release, DpError> {
    let mut p = parameters();
    change(&mut p);
    Release::derive(&p)
}

#[test]
fn exact_sensitivity_has_no_rounding_term() {
    let release = derive_with(|_| {}).unwrap();
    assert_eq!(release.scale, 4096.0, "expected the power of two below 2^31 / 500,000 rows");
    let norm = release.scale * 2.0_f64.sqrt();
    assert!(release.sensitivity >= norm && release.sensitivity < norm * (1.0 + 1e-12));
    // The design target: a count released together with a mean is accurate to plus or minus 72, with 95 % confidence.
    let sum_noise_sigma = release.sigma_local * 10.0_f64.sqrt() / release.scale;
    assert!((1.96 * sum_noise_sigma - 71.6).abs() < 0.2, "{sum_noise_sigma}");
    // The minimum of 8 survivors, less 2 colluders, leaves 6 honest noise shares.
    let z = release.noise_multiplier_with(6).unwrap();
    assert!((20.0..20.0 + 1e-9).contains(&(z + 1e-10)));
    assert_eq!((release.lane_bits, release.rounding_failure()), (32, 0.0));
}

#[test]
fn scale_is_the_finest_that_fits_the_lanes() {
    for rows in [1, 1000, 50_000, 10_000_000, 200_000_000] {
        let release = derive_with(|p| p.max_units_per_node = rows).unwrap();
        let max_sum =
            |steps: f64| 10.0 * steps * rows as f64 + release.noise_tail * steps / release.scale;
        assert!(max_sum(release.scale) <= LANE_LIMIT, "{rows}");
        assert!(
            release.scale == MAX_PRIVATE_STEPS || max_sum(2.0 * release.scale) > LANE_LIMIT,
            "{rows}"
        );
        assert!(
            release.clamp as f64 >= release.scale * rows as f64,
            "a count of all declared rows must not exceed the clamp"
        );
    }
    let error = derive_with(|p| p.max_units_per_node = 300_000_000).unwrap_err();
    assert!(matches!(error, DpError::LanesOverflow { .. }), "{error}");
    assert!(matches!(
        derive_with(|p| p.noise_multiplier = 1e9),
        Err(DpError::LanesOverflow { .. })
    ));
}

#[test]
fn exact_encoding_rejects_incompatible_parameters() {
    for refused in [
        derive_with(|p| p.compact = Some(Compact { resolution: 4.0 })),
        derive_with(|p| p.count_noise = Some(100.0)),
        derive_with(|p| p.sampling_rate = 0.5),
        derive_with(|p| p.max_units_per_node = 0),
        derive_with(|p| p.clip_norm = f64::NAN),
    ] {
        assert!(matches!(refused, Err(DpError::Parameter { .. })));
    }
    let release = derive_with(|_| {}).unwrap();
    let mut rng = SecretRng::danger_deterministic([1; 32]);
    assert!(release.noisy_sums(vec![0; 11], &mut rng).is_err());
    let wide = derive_with(|p| p.exact = false).unwrap();
    assert!(wide.noisy_sums(vec![0; 12], &mut rng).is_err() && wide.grid().is_none());
}

#[test]
fn exact_flag_is_serialised_only_when_set() {
    let wide = serde_json::to_string(&derive_with(|p| p.exact = false).unwrap()).unwrap();
    assert!(!wide.contains("exact"), "{wide}");
    let release = derive_with(|_| {}).unwrap();
    let text = serde_json::to_string(&release).unwrap();
    assert!(text.contains("\"exact\":true"));
    assert_eq!(serde_json::from_str::<Release>(&text).unwrap(), release);
    let edited = text.replacen("\"scale\":4096", "\"scale\":1024", 1);
    assert_ne!(edited, text);
    assert!(serde_json::from_str::<Release>(&edited).is_err());
}

#[test]
fn noisy_sums_are_unbiased_and_have_the_planned_deviation() {
    let release = derive_with(|p| p.dimension = 4000).unwrap();
    let (grid, count) = (release.grid().unwrap(), 1234);
    let mut rng = SecretRng::danger_deterministic([5; 32]);
    let lanes = release.noisy_sums(vec![count * grid.steps(); 4000], &mut rng).unwrap();
    let noise: Vec<f64> = from_lanes(&lanes, release.lane_bits)
        .into_iter()
        .map(|sum| (sum - count * grid.steps()) as f64)
        .collect();
    let mean = noise.iter().sum::<f64>() / 4000.0;
    let deviation = (noise.iter().map(|e| e * e).sum::<f64>() / 4000.0).sqrt();
    assert!(mean.abs() < 5.0 * release.sigma_local / 4000.0_f64.sqrt());
    assert!((deviation / release.sigma_local - 1.0).abs() < 0.06);
    let mut sums = [i64::MAX, i64::MIN, 7];
    release.clamp_sums(&mut sums);
    assert_eq!(sums, [release.clamp, -release.clamp, 7]);
}

#[test]
fn rounding_is_unbiased_and_preserves_grid_points() {
    let mut rng = SecretRng::danger_deterministic([2; 32]);
    let grid = Grid(8);
    for (value, expected_steps) in
        [(0.0, 0), (1.0, 8), (-1.0, -8), (0.25, 2), (-0.875, -7), (7.0, 8)]
    {
        assert!((0..50).all(|_| grid.round(value, &mut rng) == expected_steps), "{value}");
    }
    assert_eq!(grid.round(f64::NAN, &mut rng), 0);
    assert_eq!(grid.round(f64::NEG_INFINITY, &mut rng), -8);
    for value in [0.03, -0.4, 0.99, -0.999] {
        let rounded: Vec<i64> = (0..40_000).map(|_| grid.round(value, &mut rng)).collect();
        let mean = rounded.iter().sum::<i64>() as f64 / 40_000.0 / 8.0;
        // The tolerance is five standard errors: one rounding has a standard deviation of at most 0.5 / 8, and
        // `sqrt(40,000)` is 200.
        assert!((mean - value).abs() < 5.0 * 0.5 / 8.0 / 200.0, "{value}: {mean}");
        assert!(rounded.iter().all(|k| (*k as f64 - value * 8.0).abs() < 1.0));
    }
}

#[test]
fn a_sum_without_noise_never_overflows() {
    assert_eq!(Grid::finest(0).steps(), 1 << 48);
    assert_eq!(Grid::finest(1_000_000_000).steps(), 1 << 32);
    assert_eq!(Grid::finest(u64::MAX).steps(), 1);
    for values in [1, 3, 1 << 20, 10_000_000_000] {
        assert!(Grid::finest(values).steps().checked_mul(values as i64).is_some());
    }
}

proptest! {
    /// For any values and any rounding, the sums with and without a unit differ by at most the release's sensitivity.
    #[test]
    fn one_unit_moves_the_sums_by_no_more_than_the_sensitivity(
        seed: [u8; 32], values in prop::collection::vec(-2.0..2.0_f64, 1..12), rows in 1..1_000_000_u64,
    ) {
        let release = derive_with(|p| {
            p.clip_norm = (values.len() as f64).sqrt().next_up();
            p.max_units_per_node = rows;
        }).unwrap();
        let grid = release.grid().unwrap();
        let mut rng = SecretRng::danger_deterministic(seed);
        let square: f64 = values.iter().map(|v| (grid.round(*v, &mut rng) as f64).powi(2)).sum();
        prop_assert!(square.sqrt() <= release.sensitivity);
    }
}

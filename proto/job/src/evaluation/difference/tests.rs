//! Tests the bound on a unit's vector, and that no difference is clipped.

use tributary_dp::sum::sum_squares;

use super::*;

fn sum_of(differences: impl Iterator<Item = f64>) -> [f64; DIFFERENCE_LEN] {
    let mut sum = [0.0; DIFFERENCE_LEN];
    for vector in differences.map(difference_vector) {
        sum.iter_mut().zip(vector).for_each(|(total, value)| *total += value);
    }
    sum
}

#[test]
fn every_difference_has_a_norm_below_one_and_is_read_back_exactly() {
    for difference in (-800..=800).map(|step| f64::from(step) / 100.0) {
        let vector = difference_vector(difference);
        assert!(sum_squares(&vector) < 1.0, "{difference}");
        let read = mean_difference(&vector, 0.0, 1.0, 1.96).unwrap();
        assert!((read.value - difference).abs() < 1e-12, "{difference}: {read:?}");
    }
    assert!(sum_squares(&difference_vector(f64::INFINITY)) < 1.0);
}

#[test]
fn a_few_large_differences_move_the_estimate_and_widen_its_interval() {
    let read = |large: usize| {
        let differences = (0..3000).map(|unit| if unit < large { 7.0 } else { 0.0 });
        mean_difference(&sum_of(differences), 8.0, 1.0, 1.96).unwrap()
    };
    assert!(read(0).margin() < 0.016, "{:?}", read(0));
    // Clipping at the near limit would give 0.035.
    assert!((read(60).value - 0.14).abs() < 1e-12 && read(60).margin() > 0.07, "{:?}", read(60));
}

#[test]
fn large_differences_that_noise_hides_stay_in_the_interval_of_all_differences() {
    let sum = sum_of((0..4000).map(|unit| if unit < 50 { 7.9 } else { -0.06 }));
    assert!(mean_difference(&sum, 30.0, 1.0, 1.96).unwrap().high < 0.0);
    let all = mean_of_all_differences(&sum, 30.0, 1.0, 1.96).unwrap();
    assert!(all.low < 0.0 && (all.value - 0.0395).abs() < 1e-9, "{all:?}");
}

#[test]
fn the_interval_without_noise_is_that_of_a_paired_sample() {
    let sum = sum_of((0..10_000).map(|unit| if unit % 2 == 0 { 1.5 } else { -0.5 }));
    for clustering in [1.0_f64, 4.0] {
        let read = mean_difference(&sum, 0.0, clustering, 1.96).unwrap();
        assert!((read.margin() - 0.0196 * clustering.sqrt()).abs() < 1e-4, "{read:?}");
    }
}

#[test]
fn a_sum_that_noise_dominates_or_that_is_malformed_gives_no_difference() {
    let sum = sum_of(std::iter::repeat_n(0.1, 50));
    assert!(mean_difference(&sum, 8.0, 1.0, 1.96).is_none());
    assert!(mean_difference(&sum[..5], 0.0, 1.0, 1.96).is_none());
    assert!(mean_difference(&[30.0, f64::NAN, 0.0, 0.0, 0.0, 0.0], 0.0, 1.0, 1.96).is_none());
}

/// Each of 2,700 units has a difference of 0.3 in either direction, or with a small probability one of 5. The noise is that of
/// three agencies at epsilon 1.
#[test]
fn intervals_cover_unless_noise_hides_the_units_with_large_differences() {
    const UNITS: usize = 2700;
    let mut state = 7_u64;
    let mut uniform = move || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        ((state >> 11) as f64 + 0.5) / 9_007_199_254_740_992.0
    };
    for share in [0.0, 0.001, 0.003, 0.005, 0.01, 0.02, 0.1] {
        let (mut covered, mut margins) = (0, Vec::new());
        for _ in 0..200 {
            let mut sum =
                sum_of((0..UNITS).map(|_| {
                    if uniform() < share { 5.0 } else { 0.3_f64.copysign(uniform() - 0.5) }
                }));
            for value in &mut sum {
                let radius = (-2.0 * uniform().ln()).sqrt();
                *value += 8.0 * radius * (std::f64::consts::TAU * uniform()).cos();
            }
            let read = mean_difference(&sum, 8.0, 1.0, 1.96).unwrap();
            covered += u32::from((read.low..=read.high).contains(&(5.0 * share)));
            margins.push(read.margin());
        }
        margins.sort_by(f64::total_cmp);
        println!("share {share}: {covered} of 200 cover, median margin {:.3}", margins[100]);
        assert!(covered >= 180 || (0.001..0.015).contains(&share), "{share}: {covered}");
    }
}

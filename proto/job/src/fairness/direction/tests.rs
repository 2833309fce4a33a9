//! Tests the direction `H^-1 g` (see the parent module) against Gaussian elimination, and tests the sensitivity of a
//! record's contribution.

use super::*;
use crate::fairness::tests::job;

/// A deterministic generator of numbers in (0, 1).
fn uniform(mut state: u64) -> impl FnMut() -> f64 {
    move || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        ((state >> 11) as f64 + 0.5) / 9_007_199_254_740_992.0
    }
}

/// A direction round with three inputs and a bias (width 4), for positive records of the first two groups. `records`
/// holds the numbers of such held-out records in group 1 and group 0.
fn direction(records: [f64; 2]) -> Direction {
    let gap = Gap { column: 0, groups: [1, 0], label: Some(true), records };
    Direction { gap, width: 4, holdout: 0.25, clipping: None }
}

/// The clipping settings of a job whose attribution accounts for gradient clipping.
const CLIPPING: Option<Clipping> = Some(Clipping { norm: 1.0, features: 3 });

#[test]
fn record_contribution_stays_within_the_planned_clip_norm() {
    let planned = job("attribution = true\n").plan().clone();
    let round = planned.releases().find(|planned| planned.operation.name() == "direction");
    assert_eq!(round.unwrap().clip_norm(), 1.0);
    let unclipped = direction([300.0, 1000.0]);
    let clipped = Direction { clipping: CLIPPING, ..unclipped.clone() };
    for direction in [unclipped, clipped] {
        let largest = largest_norm(&direction);
        assert!(largest > 0.999 && largest <= 1.0 + 1e-12, "{direction:?}: {largest}");
    }
}

/// The largest L2 norm of one record's contribution, over random and extreme records, all groups and both labels.
fn largest_norm(direction: &Direction) -> f64 {
    let mut uniform = uniform(3);
    let extremes = [0.0, f32::MAX, -f32::MAX, 1e-30, f32::NAN, f32::INFINITY];
    let mut largest = 0.0_f64;
    for i in 0..2000 {
        let mut input = |index: usize| match i % 3 {
            0 => extremes[(i / 3 + index * (i / 18)) % extremes.len()],
            _ => (uniform() * 20.0 - 10.0) as f32,
        };
        let x = [0, 1, 2].map(&mut input);
        let p = [0.0, 0.5, 1.0, f64::NAN, 0.3][i % 5];
        let mut sum = vec![0.0; triangle_len(4) + 4];
        direction.add_to_hessian(i % 7 < 5, &x, p, &mut sum);
        direction.add_to_gradient(&[(i % 4) as u8], i % 7 < 5, &x, p, &mut sum);
        let norm = sum.iter().map(|v| v * v).sum::<f64>().sqrt();
        assert!(!norm.is_nan(), "{x:?} {p}");
        largest = largest.max(norm);
    }
    largest
}

/// The record's gradient has norm 1.6 with the label `false` and 0.4 with `true`, so it is clipped only with `false`.
#[test]
fn clipped_record_adds_to_the_gap_gradient_but_not_the_hessian() {
    let clipped = Direction { clipping: CLIPPING, ..direction([40.0, 60.0]) };
    let (x, p) = ([1.0, -1.0, 1.0], 0.8);
    for (label, is_left_out) in [(false, true), (true, false)] {
        let (mut sum, mut unclipped) =
            (vec![0.0; triangle_len(4) + 4], vec![0.0; triangle_len(4) + 4]);
        clipped.add_to_hessian(label, &x, p, &mut sum);
        direction([40.0, 60.0]).add_to_hessian(label, &x, p, &mut unclipped);
        assert!(unclipped.iter().any(|value| *value != 0.0));
        assert_eq!(sum.iter().all(|value| *value == 0.0), is_left_out, "{label}");
        assert!(is_left_out || sum == unclipped);
    }
    let mut sum = vec![0.0; triangle_len(4) + 4];
    let any_label = Direction { gap: Gap { label: None, ..clipped.gap }, ..clipped };
    any_label.add_to_gradient(&[1], false, &x, p, &mut sum);
    // The record is in the smaller group, so each input is multiplied by `SECONDARY_WEIGHT * 4 p (1 - p)` and divided
    // by the norm of the inputs, which is 2 including the bias input of 1.
    let expected = [0.192, -0.192, 0.192, 0.192];
    let gradient = sum.iter().skip(triangle_len(4));
    assert!(
        gradient.zip(expected).all(|(found, expected)| (found - expected).abs() < 1e-12),
        "{sum:?}"
    );
}

/// Gaussian elimination of the whole matrix.
fn plain_solve(mut matrix: Vec<Vec<f64>>, mut rhs: Vec<f64>) -> Vec<f64> {
    let n = rhs.len();
    for i in 0..n {
        let row = matrix[i].clone();
        for j in (0..n).filter(|j| *j != i) {
            let factor = matrix[j][i] / row[i];
            matrix[j]
                .iter_mut()
                .zip(&row)
                .for_each(|(target, pivot_entry)| *target -= factor * pivot_entry);
            rhs[j] -= factor * rhs[i];
        }
    }
    rhs.iter().enumerate().map(|(i, value)| value / matrix[i][i]).collect()
}

#[test]
fn direction_matches_gaussian_elimination() {
    let (direction, mut uniform) = (direction([40.0, 60.0]), uniform(5));
    let mut sum = vec![0.0; triangle_len(4) + 4];
    let (mut matrix, mut gradient) = (vec![vec![0.0; 4]; 4], vec![0.0; 4]);
    for i in 0..500 {
        let x = [0, 1, 2].map(|_| (uniform() * 4.0 - 1.0) as f32);
        let (p, group, label) = (uniform(), (i % 3) as u8, uniform() < 0.4);
        direction.add_to_hessian(label, &x, p, &mut sum);
        direction.add_to_gradient(&[group], label, &x, p, &mut sum);
        let x = [f64::from(x[0]), f64::from(x[1]), f64::from(x[2]), 1.0];
        let length = x.iter().map(|v| v * v).sum::<f64>().sqrt();
        let x = x.map(|v| v / length);
        // 75 % of the records are used for training, three times as many as are held out.
        let weight = match (group, label) {
            (1, true) => 1.0 / (40.0 * 3.0),
            (0, true) => -1.0 / (60.0 * 3.0),
            _ => 0.0,
        };
        for (a, row) in x.iter().zip(&mut matrix) {
            x.iter().zip(row).for_each(|(b, target)| *target += p * (1.0 - p) * a * b);
        }
        x.iter().zip(&mut gradient).for_each(|(a, target)| *target += weight * p * (1.0 - p) * a);
    }
    let found = direction.solve(&sum, 0.0).unwrap();
    let expected = plain_solve(matrix, gradient);
    for (found, expected) in found.direction.iter().zip(&expected) {
        assert!((found / expected - 1.0).abs() < 1e-6, "{found} {expected}");
    }
    // If `solve` is told that the same sum is noisy, it returns a valid direction with a smaller norm.
    let noisy = direction.solve(&sum, 50.0).unwrap();
    let length = |influence: &Influence| influence.direction.iter().map(|v| v * v).sum::<f64>();
    assert!(length(&noisy) < length(&found) && noisy.max_score > 0.0);
    // `max_score` is a multiple of the root mean square influence score: 1.5 without clipping, and
    // `2 * norm / sqrt(1 + features) = 1` with `CLIPPING`.
    let clipped = Direction { clipping: CLIPPING, ..direction.clone() }.solve(&sum, 0.0).unwrap();
    assert!(
        (clipped.max_score * 1.5 / found.max_score - 1.0).abs() < 1e-12
            && clipped.direction == found.direction
    );
    assert!(direction.solve(&vec![0.0; sum.len()], 1.0).is_none());
    assert!(direction.solve(&sum[1..], 1.0).is_none());
}

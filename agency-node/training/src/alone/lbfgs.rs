//! Minimises a smooth convex function by L-BFGS (Nocedal and Wright 2006, "Numerical Optimization", Algorithm 7.5).
//!
//! This module knows nothing of records or models.

use std::collections::VecDeque;

use crate::built_in::design::add_scaled;

/// Number of steps that estimate the curvature.
const MEMORY: usize = 5;
/// Number of steps whose joint gain is compared with the tolerance, because a single step can be short by accident.
const WINDOW: usize = 3;
const MAX_STEPS: usize = 500;
/// Maximum number of lengths that are tried for one step.
const MAX_TRIALS: i32 = 10;

/// A step, the change of the gradient along it, and their inner product.
type Secant = (Vec<f32>, Vec<f32>, f32);

/// Returns a positive value and its gradient at a point.
type Objective<'a> = dyn Fn(&[f32]) -> (f64, Vec<f32>) + 'a;

/// Moves `point` downhill until the value falls by less than the share `tolerance`.
pub(super) fn minimise(function: &Objective<'_>, point: &mut Vec<f32>, tolerance: f64) {
    let (mut value, mut gradient) = function(point);
    let (mut secants, mut earlier_values) = (VecDeque::new(), Vec::new());
    for _ in 0..MAX_STEPS {
        let direction = divide_by_curvature(&gradient, &secants);
        let try_length = |trial: i32| {
            let mut next = point.clone();
            add_scaled(&mut next, &direction, -(0.25_f32.powi(trial)));
            let found = function(&next);
            (found.0 < value).then_some((next, found))
        };
        let Some((next, (next_value, next_gradient))) = (0..MAX_TRIALS).find_map(try_length) else {
            return;
        };
        let (step, change) = (subtract(&next, point), subtract(&next_gradient, &gradient));
        let curvature = dot(&step, &change);
        if curvature > 0.0 {
            secants.push_front((step, change, curvature));
            secants.truncate(MEMORY);
        }
        earlier_values.push(value);
        (*point, value, gradient) = (next, next_value, next_gradient);
        if earlier_values
            .last_chunk::<WINDOW>()
            .is_some_and(|values| values[0] - value < tolerance * value)
        {
            return;
        }
    }
}

/// The two-loop recursion. The newest secant comes first.
fn divide_by_curvature(gradient: &[f32], secants: &VecDeque<Secant>) -> Vec<f32> {
    let (mut direction, mut factors) = (gradient.to_vec(), Vec::new());
    for (step, change, curvature) in secants {
        let factor = dot(step, &direction) / curvature;
        add_scaled(&mut direction, change, -factor);
        factors.push(factor);
    }
    let scale = match secants.front() {
        Some((_, change, curvature)) => curvature / dot(change, change),
        None => 1.0 / (1.0 + dot(gradient, gradient).sqrt()),
    };
    direction.iter_mut().for_each(|value| *value *= scale);
    for ((step, change, curvature), factor) in secants.iter().zip(factors).rev() {
        let factor = factor - dot(change, &direction) / curvature;
        add_scaled(&mut direction, step, factor);
    }
    direction
}

fn subtract(left: &[f32], right: &[f32]) -> Vec<f32> {
    left.iter().zip(right).map(|(left, right)| left - right).collect()
}

/// The inner product, in separate sums that the compiler can vectorise.
pub(super) fn dot(left: &[f32], right: &[f32]) -> f32 {
    const SUMS: usize = 16;
    let ((left, left_rest), (right, right_rest)) =
        (left.as_chunks::<SUMS>(), right.as_chunks::<SUMS>());
    let mut sums = [0.0_f32; SUMS];
    for (left, right) in left.iter().zip(right) {
        for at in 0..SUMS {
            sums[at] += left[at] * right[at];
        }
    }
    let rest = left_rest.iter().zip(right_rest).map(|(left, right)| left * right);
    sums.into_iter().chain(rest).sum()
}

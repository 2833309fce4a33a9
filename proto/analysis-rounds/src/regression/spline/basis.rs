//! The two bases in which a spline's coefficients are reported. A basis function is given by its values at the knots.

use super::cubic::Cubic;
use super::spec::{Basis, Spline};
use crate::linear_algebra::{add_scaled, dot};

impl Basis {
    /// Returns each basis function's values at the ascending `knots`.
    pub(super) fn values(self, knots: &[f64]) -> Vec<Vec<f64>> {
        match self {
            Self::Ns => projected_b_splines(knots),
            Self::Rcs => truncated_powers(knots),
        }
    }

    /// Returns the basis functions.
    pub(super) fn functions(self, knots: &[f64]) -> Vec<Cubic> {
        self.values(knots).iter().map(|values| Cubic::through(knots, values)).collect()
    }
}

impl Spline {
    /// Returns linear combinations of the spline's coefficients that are all 0 exactly if its curve is a straight line:
    /// the change of the chords' slope at each interior knot. Returns `None` unless valid knots are all given.
    pub fn bends(&self) -> Option<Vec<Vec<f64>>> {
        let knots = self.knots()?;
        self.check((*knots.first()?, *knots.last()?)).ok()?;
        let columns = self.basis.values(&knots);
        let slope = |values: &[f64], from: usize| {
            (values[from + 1] - values[from]) / (knots[from + 1] - knots[from])
        };
        let bend = |knot: usize| {
            columns.iter().map(|values| slope(values, knot) - slope(values, knot - 1)).collect()
        };
        Some((1..knots.len() - 1).map(bend).collect())
    }
}

/// Harrell, Regression Modeling Strategies, section 2.4.5. The cubes are divided by the squared distance between the
/// boundary knots, which gives every column the unit of the input. The cube of the last knot is 0 at all knots.
fn truncated_powers(knots: &[f64]) -> Vec<Vec<f64>> {
    let count = knots.len();
    let (first, second_last, last) = (knots[0], knots[count - 2], knots[count - 1]);
    let cube = |distance: f64| {
        let share = distance.max(0.0) / (last - first);
        share * share * distance
    };
    let column = |knot: &f64| {
        let weight = (last - knot) / (last - second_last);
        knots.iter().map(|value| cube(value - knot) - weight * cube(value - second_last)).collect()
    };
    [knots.to_vec()].into_iter().chain(knots[..count - 2].iter().map(column)).collect()
}

/// The cubic B-splines without the first, projected onto the functions whose second derivative is 0 at both boundary
/// knots. The projection consists of two Householder reflections with LINPACK's choice of signs, as R's does.
fn projected_b_splines(knots: &[f64]) -> Vec<Vec<f64>> {
    let last = knots.len() - 1;
    let size = last + 2;
    // The second derivatives of the three B-splines at a boundary knot, from the outermost inwards, up to a factor.
    let curvatures = |end: f64, next: f64, after_next: f64| {
        let ratio = (next - end) / (after_next - end);
        [1.0, -1.0 - ratio, ratio]
    };
    let (mut lower, mut upper) = (vec![0.0; size], vec![0.0; size]);
    lower[..2].copy_from_slice(&curvatures(knots[0], knots[1], knots[last.min(2)])[1..]);
    upper[size - 3..].copy_from_slice(&curvatures(
        knots[last],
        knots[last - 1],
        knots[last.saturating_sub(2)],
    ));
    upper[size - 3..].reverse();

    let first = Reflection::clearing(&lower, 0);
    first.apply(&mut upper);
    let second = Reflection::clearing(&upper, 1);
    let row = |value: &f64| {
        let mut row = b_splines(knots, *value).split_off(1);
        first.apply(&mut row);
        second.apply(&mut row);
        row
    };
    let rows: Vec<Vec<f64>> = knots.iter().map(row).collect();
    (2..size).map(|column| rows.iter().map(|row| row[column]).collect()).collect()
}

/// Evaluates all cubic B-splines with fourfold boundary knots, by the recursion of Cox and de Boor.
fn b_splines(knots: &[f64], value: f64) -> Vec<f64> {
    let last = knots.len() - 1;
    let knot = |index: usize| knots[index.saturating_sub(3).min(last)];
    // The last interval includes its upper end.
    let interval = knots[1..last].partition_point(|knot| *knot <= value) + 3;
    let mut splines: Vec<f64> = (0..last + 6).map(|index| f64::from(index == interval)).collect();
    for degree in 1..=3 {
        let rise = |index: usize| {
            let width = knot(index + degree) - knot(index);
            if width > 0.0 { (value - knot(index)) / width } else { 0.0 }
        };
        let combine = |(index, pair): (usize, &[f64])| {
            rise(index) * pair[0] + (1.0 - rise(index + 1)) * pair[1]
        };
        splines = splines.windows(2).enumerate().map(combine).collect();
    }
    splines
}

/// A Householder reflection of the elements from `start` on.
struct Reflection {
    start: usize,
    normal: Vec<f64>,
}

impl Reflection {
    /// Returns the reflection that clears the elements of `vector` after `start`.
    fn clearing(vector: &[f64], start: usize) -> Self {
        let tail = &vector[start..];
        let length = if tail[0] < 0.0 { -1.0 } else { 1.0 } * dot(tail, tail).sqrt();
        let mut normal: Vec<f64> = tail.iter().map(|value| value / length).collect();
        normal[0] += 1.0;
        Self { start, normal }
    }

    fn apply(&self, vector: &mut [f64]) {
        let tail = &mut vector[self.start..];
        let factor = -dot(&self.normal, tail) / self.normal[0];
        add_scaled(tail, factor, &self.normal);
    }
}

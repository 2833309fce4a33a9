//! A natural cubic spline as a function, which its values at the knots determine.

/// The number of points in each interval at which [`Cubic::range`] evaluates the function.
const RANGE_POINTS: usize = 8;

/// A piecewise cubic function that is linear before its first knot and after its last.
#[derive(Debug, Clone)]
pub(in crate::regression) struct Cubic {
    knots: Vec<f64>,
    /// One piece before the first knot, and one from each knot on.
    pieces: Vec<Piece>,
}

/// A polynomial in the distance from `origin`, with its coefficients in ascending order of power.
#[derive(Debug, Clone, Copy)]
struct Piece {
    origin: f64,
    coefficients: [f64; 4],
}

impl Cubic {
    /// Interpolates one value for each of at least two ascending knots (de Boor, A Practical Guide to Splines,
    /// chapter 4).
    pub fn through(knots: &[f64], values: &[f64]) -> Self {
        let last = knots.len() - 1;
        let widths: Vec<f64> = knots.windows(2).map(|pair| pair[1] - pair[0]).collect();
        let chords: Vec<f64> =
            (0..last).map(|index| (values[index + 1] - values[index]) / widths[index]).collect();
        // The second derivatives solve a tridiagonal system, and are 0 at both boundary knots.
        let (mut curvatures, mut ratios) = (vec![0.0; last + 1], vec![0.0; last + 1]);
        for index in 1..last {
            let (before, after) = (widths[index - 1], widths[index]);
            let pivot = 2.0 * (before + after) - before * ratios[index - 1];
            ratios[index] = after / pivot;
            curvatures[index] = (6.0 * (chords[index] - chords[index - 1])
                - before * curvatures[index - 1])
                / pivot;
        }
        for index in (1..last).rev() {
            curvatures[index] -= ratios[index] * curvatures[index + 1];
        }
        let cubic = |index: usize| {
            let (from, to, width) = (curvatures[index], curvatures[index + 1], widths[index]);
            let slope = chords[index] - width * (2.0 * from + to) / 6.0;
            let coefficients = [values[index], slope, from / 2.0, (to - from) / (6.0 * width)];
            Piece { origin: knots[index], coefficients }
        };
        let line = |index: usize, slope: f64| Piece {
            origin: knots[index],
            coefficients: [values[index], slope, 0.0, 0.0],
        };
        let before = line(0, cubic(0).coefficients[1]);
        let after = line(last, chords[last - 1] + widths[last - 1] * curvatures[last - 1] / 6.0);
        let pieces = [before].into_iter().chain((0..last).map(cubic)).chain([after]).collect();
        Self { knots: knots.to_vec(), pieces }
    }

    /// Evaluates the function. It compares the value with every knot, so that the time does not depend on the value.
    #[inline]
    pub fn at(&self, value: f64) -> f64 {
        let index: usize = self.knots.iter().map(|knot| usize::from(value >= *knot)).sum();
        let Piece { origin, coefficients: [constant, linear, square, cube] } = self.pieces[index];
        let distance = value - origin;
        constant + distance * (linear + distance * (square + distance * cube))
    }

    /// Returns the slopes before the first knot and after the last.
    pub fn outer_slopes(&self) -> [f64; 2] {
        [0, self.knots.len()].map(|index| self.pieces[index].coefficients[1])
    }

    /// Returns approximately the smallest and the largest value over a range that contains the knots, or `None` if the
    /// function overflows there.
    pub fn range(&self, (low, high): (f64, f64)) -> Option<(f64, f64)> {
        let inner = self.knots.windows(2).flat_map(|pair| {
            let step = (pair[1] - pair[0]) / RANGE_POINTS as f64;
            (0..=RANGE_POINTS).map(move |index| pair[0] + step * index as f64)
        });
        let mut values = inner.chain([low, high]).map(|point| self.at(point));
        values.try_fold((f64::MAX, f64::MIN), |(min, max), value| {
            value.is_finite().then(|| (min.min(value), max.max(value)))
        })
    }
}

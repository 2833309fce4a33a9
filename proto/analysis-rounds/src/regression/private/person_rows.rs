//! How many rows persons have, from a coarse histogram in the first round. Its precision is the same for persons with
//! one row and with thousands.

/// The histogram's knots. A person is divided between the two nearest, so that their mean is the number of rows.
const KNOTS: [f64; LENGTH] = [1.0, 4.0, 16.0, 64.0, 256.0, 1024.0, 4096.0];

/// The number of values in the histogram.
pub(super) const LENGTH: usize = 7;

/// The largest squared norm of one person's values.
pub(super) const SQUARED_NORM: f64 = 2.0;

/// A knot is ignored unless its share of the persons exceeds this multiple of the noise's standard deviation.
const MIN_DEVIATIONS: f64 = 3.0;

/// The distribution of the number of rows.
#[derive(Debug, Clone, Copy)]
pub(super) struct PersonRows {
    pub mean: f64,
    /// The mean square divided by the squared mean. The knots make it 1 to 1.6 if all persons have equally many rows.
    pub inequality: f64,
}

/// Returns the values that a person with this many rows adds.
pub(super) fn encode(rows: f64) -> [f64; LENGTH] {
    let upper = KNOTS.partition_point(|knot| *knot < rows).clamp(1, LENGTH - 1);
    let share = ((rows - KNOTS[upper - 1]) / (KNOTS[upper] - KNOTS[upper - 1])).clamp(0.0, 1.0);
    let mut values = [0.0; LENGTH];
    values[upper - 1] = SQUARED_NORM.sqrt() * (1.0 - share);
    values[upper] = SQUARED_NORM.sqrt() * share;
    values
}

/// Decodes the summed values, whose noise has the standard deviation `noise`. No person has more than `limit` rows.
pub(super) fn decode(values: &[f64], noise: f64, limit: f64) -> PersonRows {
    let moment = |power: fn(f64) -> f64| -> f64 {
        let visible = KNOTS
            .iter()
            .zip(values)
            .filter(|(knot, value)| **value > MIN_DEVIATIONS * noise && **knot < 4.0 * limit);
        visible.map(|(knot, value)| value * power(*knot)).sum()
    };
    let (persons, rows, squares) =
        (moment(|_| 1.0), moment(|rows| rows), moment(|rows| rows * rows));
    PersonRows {
        mean: (rows / persons).max(1.0).min(limit),
        inequality: (squares * persons / (rows * rows)).max(1.0),
    }
}

/// Like [`decode`], and also returns the number of persons. It uses only the first run of visible knots, since noise alone
/// can make a distant knot visible, which would then dominate the mean.
pub(super) fn decode_total(values: &[f64], noise: f64, limit: f64) -> (f64, PersonRows) {
    let is_visible = |value: &f64| *value > MIN_DEVIATIONS * noise;
    let first = values.iter().position(is_visible).unwrap_or(0);
    let length = 1 + values[first + 1..].iter().take_while(|value| is_visible(value)).count();
    let persons = values[first..][..length].iter().sum::<f64>() / SQUARED_NORM.sqrt();
    (persons, decode(&values[..first + length], noise, limit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mean_is_exact_without_noise_and_no_person_exceeds_the_norm() {
        let (sizes, mut sum) = ([1.0, 1.0, 3.0, 16.0, 700.0], [0.0; LENGTH]);
        for values in sizes.map(encode) {
            assert!(values.iter().map(|value| value * value).sum::<f64>() <= SQUARED_NORM + 1e-12);
            crate::linear_algebra::add_scaled(&mut sum, 1.0, &values);
        }
        assert!((decode(&sum, 0.0, 1e9).mean - 721.0 / 5.0).abs() < 1e-9);
        assert_eq!(encode(1e9), encode(4096.0));
    }
}

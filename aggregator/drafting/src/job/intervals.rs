//! Default time intervals for time-to-event models.

/// Quantiles of the event times that become interval ends. The last is 0.98, so that the latest 2 % of the events do
/// not stretch the last interval.
const QUANTILES: [f64; 10] = [0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8, 0.9, 0.98];

/// Returns interval ends at quantiles of the event times, which may be given in any order. Empty if no event has a
/// positive time.
#[must_use]
pub fn intervals_from_events(mut times: Vec<f64>) -> Vec<f64> {
    times.retain(|time| time.is_finite() && *time > 0.0);
    times.sort_unstable_by(f64::total_cmp);
    let quantile = |share: f64| times.get((share * times.len() as f64) as usize).copied();
    round_and_dedup(QUANTILES.into_iter().filter_map(quantile))
}

/// Returns interval ends up to the maximum duration. Later intervals are longer, because most events occur early.
#[must_use]
pub fn intervals_up_to(max_duration: f64) -> Vec<f64> {
    let ends = (1..=10).map(|index| max_duration * f64::from(index * index) / 100.0);
    round_and_dedup(ends.filter(|end| end.is_finite() && *end > 0.0))
}

/// Rounds each end upwards, keeping two significant digits, and removes duplicates.
fn round_and_dedup(ends: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut ends: Vec<f64> = ends.map(round_up).collect();
    ends.dedup();
    ends
}

fn round_up(end: f64) -> f64 {
    let precision = 10f64.powf(end.log10().floor() - 1.0);
    // Subtract a tolerance, so that floating-point error (7 * 0.1 is slightly above 0.7) does not round an end up by
    // one more unit of `precision`.
    let rounded = (end / precision - 1e-9).ceil() * precision;
    format!("{rounded:.1e}").parse().unwrap_or(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_ends_ascend_and_have_two_significant_digits() {
        let times = (1..=1000).map(|at| f64::from(at) / 7.0).collect();
        assert_eq!(
            intervals_from_events(times),
            [15.0, 29.0, 43.0, 58.0, 72.0, 86.0, 110.0, 120.0, 130.0, 150.0]
        );
        // Nearly all event times are tied, so the quantiles give only two distinct interval ends.
        assert_eq!(
            intervals_from_events([vec![4.0; 50], vec![0.0, 9.0, 9.0]].concat()),
            [4.0, 9.0]
        );
        assert_eq!(intervals_from_events(vec![0.0, -1.0, f64::NAN]), Vec::<f64>::new());
        assert_eq!(
            intervals_up_to(0.7),
            [0.007, 0.028, 0.063, 0.12, 0.18, 0.26, 0.35, 0.45, 0.57, 0.7]
        );
        assert_eq!(intervals_up_to(-1.0), Vec::<f64>::new());
    }
}

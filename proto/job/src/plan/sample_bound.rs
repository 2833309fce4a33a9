//! A number of rows that a Poisson sample practically never exceeds. It depends on no table, and on nothing else in the plan.

/// The highest probability with which a sample exceeds [`bound_sample`].
const MAX_PROBABILITY: f64 = 1e-9;

/// Covers the rounding of a probability's logarithm, which is below 1e-5 for any table that a node can hold.
const LOG_MARGIN: f64 = 1e-3;

/// Returns a number of rows that a sample exceeds with a probability of at most 1e-9. That holds for every table of at most
/// `rows` rows, whose units have at most `unit_rows` rows each and are sampled independently with a probability of at most `rate`.
pub(super) fn bound_sample(rows: u64, unit_rows: u32, rate: f64) -> u64 {
    // `high` is always a valid bound, at first because no sample exceeds its table.
    let (mut low, mut high) = (((rate * rows as f64) as u64).min(rows), rows);
    while high - low > 1 {
        let middle = low + (high - low) / 2;
        let log_tail = bound_log_tail((middle + 1) as f64, rows as f64, unit_rows, rate);
        if log_tail + LOG_MARGIN <= MAX_PROBABILITY.ln() {
            high = middle;
        } else {
            low = middle;
        }
    }
    high
}

/// Returns an upper bound on `ln P(S >= k)` for the sample's size S, where `q n < k <= n`.
///
/// # Derivation
/// A unit of w rows adds `f(w) = ln(1 - q + q e^(t w))` to `ln E e^(t S)`. As f is convex and `f(0) = 0`, that is at most
/// `f(r) w / r` for r = `unit_rows`, so all units add at most `f(r) n / r`. Chernoff's bound with the best t is then
/// `exp(-D / r)`, where `D = k ln(k / (q n)) + (n - k) ln((n - k) / (n - q n))` (Hoeffding 1963, theorem 1).
///
/// With r = 1, S is at most binomial. Then `P(S = k) <= exp(-D) / sqrt(2 pi k (n - k) / n)` by Stirling's formula (MacWilliams and
/// Sloane 1977, chapter 10, lemma 7). Each further term is at most `(n - k) q / ((k + 1) (1 - q))` times the one before it, so a
/// geometric series bounds the tail.
fn bound_log_tail(k: f64, n: f64, unit_rows: u32, q: f64) -> f64 {
    let (mean, r) = (q * n, f64::from(unit_rows.max(1)));
    if k >= n {
        return n * q.ln() / r;
    }
    let divergence = k * (k / mean).ln() + (n - k) * ((mean - k) / (n - mean)).ln_1p();
    if unit_rows > 1 {
        return -divergence / r;
    }
    let ratio = (n - k) * q / ((k + 1.0) * (1.0 - q));
    -divergence - 0.5 * (std::f64::consts::TAU * k * (n - k) / n).ln() - (-ratio).ln_1p()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the exact probability that a sample of units with these lengths has more than `bound` rows.
    fn exact_tail(lengths: impl Iterator<Item = u32>, rate: f64, bound: u64) -> f64 {
        let (mut sizes, mut tail) = (vec![0.0; bound as usize + 1], 0.0);
        sizes[0] = 1.0;
        for length in lengths {
            for size in (0..sizes.len()).rev() {
                let sampled = sizes[size] * rate;
                sizes[size] -= sampled;
                *sizes.get_mut(size + length as usize).unwrap_or(&mut tail) += sampled;
            }
        }
        tail
    }

    #[test]
    fn the_bound_for_records_is_within_one_row_of_the_exact_quantile() {
        for rows in [0, 1, 2, 9, 40, 200, 600, 2000] {
            for rate in [1e-4, 0.001, 0.01, 0.1, 0.5, 0.97, 1.0] {
                let bound = bound_sample(rows, 1, rate);
                let tail = |bound| exact_tail((0..rows).map(|_| 1), rate, bound);
                assert!(bound <= rows && tail(bound) <= 1e-9, "{rows} {rate}: {bound}");
                assert!(bound < 2 || tail(bound - 2) > 1e-9, "{rows} {rate}: {bound}");
            }
        }
    }

    #[test]
    fn the_bound_holds_for_persons_of_any_lengths() {
        for (rows, rate) in [(100, 0.02), (600, 0.1), (2000, 0.001), (2000, 0.03), (300, 0.6)] {
            for limit in [2, 3, 10, 256] {
                let bound = bound_sample(rows.into(), limit, rate);
                for pattern in [&[limit][..], &[1], &[limit, 1, 1, 1], &[limit - 1, limit / 2]] {
                    let lengths = pattern.iter().cycle().scan(rows, |left: &mut u32, length| {
                        let length = *length.min(left);
                        *left -= length;
                        (length > 0).then_some(length)
                    });
                    let tail = exact_tail(lengths, rate, bound);
                    assert!(tail <= 1e-9, "{rows} {rate} {pattern:?}: {bound} has {tail}");
                }
            }
        }
    }

    #[test]
    fn sixty_expected_records_need_less_than_half_a_microbatch() {
        assert_eq!(bound_sample(600, 1, 0.1), 108);
        assert_eq!(bound_sample(6_000_000, 1, 1e-5), 112);
        assert_eq!(bound_sample(u64::MAX, 256, 1.0), u64::MAX);
    }
}

//! An amount of privacy budget under both accounting methods, Renyi and Gaussian differential privacy. Sums are never
//! rounded down.

/// The value of `Spent::gaussian` for releases that have no known `mu^2` bound in Gaussian differential privacy. This
/// value exceeds every budget limit.
pub const UNPRICED: f64 = 1e9;

/// The actual or maximum privacy cost of a set of noisy releases.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Spent {
    /// Renyi divergence at the Renyi order of the privacy budget (account) to which this cost applies.
    pub rdp: f64,
    /// `mu^2` of Gaussian differential privacy. It is meaningless in accounts without a Gaussian limit.
    pub gaussian: f64,
}

impl Spent {
    /// Returns the sum, rounded upwards.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            rdp: add_rounding_up(self.rdp, other.rdp),
            gaussian: add_rounding_up(self.gaussian, other.gaussian),
        }
    }

    /// Returns the componentwise maximum.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self { rdp: self.rdp.max(other.rdp), gaussian: self.gaussian.max(other.gaussian) }
    }

    /// Returns an upper bound on the increase since an earlier amount of the same account. A difference within
    /// floating-point error counts as zero, because the order of summation alone can cause it.
    #[must_use]
    pub fn since(self, earlier: Self) -> Self {
        let increase = |now: f64, then: f64| {
            let tolerance = 16.0 * f64::EPSILON * now;
            if now - then > tolerance { now - then + tolerance } else { 0.0 }
        };
        Self {
            rdp: increase(self.rdp, earlier.rdp),
            gaussian: increase(self.gaussian, earlier.gaussian),
        }
    }
}

/// Returns the next floating-point number above a rounded sum of costs. Zero stays zero.
pub fn round_up(value: f64) -> f64 {
    if value == 0.0 { 0.0 } else { value.next_up() }
}

fn add_rounding_up(a: f64, b: f64) -> f64 {
    if b == 0.0 { a } else { round_up(a + b) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_round_up_and_adding_zero_is_exact() {
        let third = Spent { rdp: 1.0 / 3.0, gaussian: 0.1 };
        let three = third.plus(third).plus(third);
        assert!(three.rdp >= 1.0 && three.gaussian >= 0.3 && three.gaussian < 0.3 + 1e-12);
        assert_eq!(third.plus(Spent::default()), third);
        let other = Spent { rdp: 0.5, gaussian: 0.0 };
        assert_eq!(third.max(other), Spent { rdp: 0.5, gaussian: 0.1 });
    }

    #[test]
    fn since_never_underestimates_the_increase() {
        let (early, late) =
            (Spent { rdp: 0.1, gaussian: 0.7 }, Spent { rdp: 0.3, gaussian: UNPRICED });
        let total = early.plus(late);
        let increase = total.since(early);
        assert!(increase.rdp >= 0.3 && increase.rdp < 0.3 + 1e-14 && increase.gaussian >= UNPRICED);
        assert!(total.since(late).gaussian >= 0.7);
        assert_eq!(early.since(total), Spent::default());
        let one_ulp_higher = Spent { rdp: total.rdp.next_up(), ..total };
        assert_eq!(one_ulp_higher.since(total), Spent::default());
    }
}

//! An amount of privacy budget under both accounting methods. Sums are never rounded down.

/// The cost of releases that have no price in Gaussian differential privacy. It exceeds every limit.
pub const UNPRICED: f64 = 1e9;

/// The actual or maximum cost of some releases.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Spent {
    /// Renyi divergence at the account's order.
    pub rdp: f64,
    /// `mu^2` of Gaussian differential privacy. It is meaningless in accounts without a Gaussian limit.
    pub gaussian: f64,
}

impl Spent {
    /// Returns the sum, rounded upwards.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self { rdp: add(self.rdp, other.rdp), gaussian: add(self.gaussian, other.gaussian) }
    }

    /// Returns the componentwise maximum.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self { rdp: self.rdp.max(other.rdp), gaussian: self.gaussian.max(other.gaussian) }
    }

    /// Returns an upper bound on the increase since an earlier amount of the same account. A difference in only the
    /// last bits, which depend on summation order, counts as zero.
    #[must_use]
    pub fn since(self, earlier: Self) -> Self {
        let more = |now: f64, then: f64| {
            let bits = 16.0 * f64::EPSILON * now;
            if now - then > bits { now - then + bits } else { 0.0 }
        };
        Self { rdp: more(self.rdp, earlier.rdp), gaussian: more(self.gaussian, earlier.gaussian) }
    }
}

/// Returns the next floating-point number above a rounded sum of costs. Zero stays zero.
pub fn round_up(value: f64) -> f64 {
    if value == 0.0 { 0.0 } else { value.next_up() }
}

fn add(a: f64, b: f64) -> f64 {
    if b == 0.0 { a } else { round_up(a + b) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_are_rounded_up_and_nothing_adds_nothing() {
        let third = Spent { rdp: 1.0 / 3.0, gaussian: 0.1 };
        let three = third.plus(third).plus(third);
        assert!(three.rdp >= 1.0 && three.gaussian >= 0.3 && three.gaussian < 0.3 + 1e-12);
        assert_eq!(third.plus(Spent::default()), third);
        let other = Spent { rdp: 0.5, gaussian: 0.0 };
        assert_eq!(third.max(other), Spent { rdp: 0.5, gaussian: 0.1 });
    }

    #[test]
    fn what_came_later_is_never_too_little() {
        let (early, late) =
            (Spent { rdp: 0.1, gaussian: 0.7 }, Spent { rdp: 0.3, gaussian: UNPRICED });
        let both = early.plus(late);
        let more = both.since(early);
        assert!(more.rdp >= 0.3 && more.rdp < 0.3 + 1e-14 && more.gaussian >= UNPRICED);
        assert!(both.since(late).gaussian >= 0.7);
        assert_eq!(early.since(both), Spent::default());
        let again = Spent { rdp: both.rdp.next_up(), ..both };
        assert_eq!(again.since(both), Spent::default());
    }
}

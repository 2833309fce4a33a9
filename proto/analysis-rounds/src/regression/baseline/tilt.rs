//! The rise or fall of the hazard within a bin of time of a noisy stratified Cox model.
//!
//! Few events allow only a few wide bins. A constant hazard within them would leave every term that is correlated with time
//! confounded by it, most of all with age as the time. The logarithm of the hazard is therefore linear within a bin, with a
//! slope that follows from the neighbouring bins and needs no further sums.

/// The logarithm of the hazard changes by at most this much over one bin.
const MAX_SLOPE: f64 = 6.0;

/// A smaller slope is replaced by this one, which avoids a division by 0.
const MIN_SLOPE: f64 = 1e-6;

/// Rows are placed no nearer to a bin's start than this, because arithmetic on subnormal numbers is slow.
const MIN_POSITION: f64 = 1e-30;

/// The number of squarings in [`growth`].
const SQUARINGS: u32 = 6;

/// The logarithm of the hazard per unit of time, at one time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Level {
    pub time: f64,
    pub log_rate: f64,
}

/// The course of the hazard within one bin, whose positions run from 0 to 1.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tilt {
    slope: f64,
    /// The reciprocal of the growth over the whole bin.
    factor: f64,
}

impl Tilt {
    /// Creates the course along which the logarithm of the hazard changes by `slope` over the bin.
    pub fn new(slope: f64) -> Self {
        let slope =
            if slope.abs() > MIN_SLOPE { slope.clamp(-MAX_SLOPE, MAX_SLOPE) } else { MIN_SLOPE };
        Self { slope, factor: 1.0 / growth(slope) }
    }

    /// Returns the course of a bin with this `width` and level. Between two neighbours, its slope is the harmonic mean of
    /// the slopes towards them, and 0 at a peak or a trough (van Leer's limiter), so one outlying level has little effect.
    pub fn between(before: Option<Level>, own: Level, after: Option<Level>, width: f64) -> Self {
        let towards = |other: Level| (other.log_rate - own.log_rate) / (other.time - own.time);
        let slope = match (before.map(towards), after.map(towards)) {
            (Some(left), Some(right)) if left * right > 0.0 => 2.0 * left * right / (left + right),
            (Some(only), None) | (None, Some(only)) => only,
            _ => 0.0,
        };
        Self::new(slope * width)
    }

    /// Returns the share of the bin's hazard that precedes a position.
    #[inline]
    pub fn share(self, position: f64) -> f64 {
        growth(self.slope * position.max(MIN_POSITION)) * self.factor
    }

    /// Returns the bin's mean hazard divided by its hazard at a position.
    pub fn mean_over(self, position: f64) -> f64 {
        let exponent = self.slope * position;
        let derivative = (1.0 + growth(exponent)) / (1.0 + exponent / f64::from(1 << SQUARINGS));
        1.0 / (self.factor * self.slope * derivative)
    }
}

/// Returns `(1 + x / 64)^64 - 1`. It is near `exp(x) - 1`, but takes the same time for every `x`.
#[inline]
fn growth(x: f64) -> f64 {
    (0..SQUARINGS).fold(x / f64::from(1 << SQUARINGS), |growth, _| growth * (2.0 + growth))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_is_the_integral_of_an_exponential_hazard() {
        for slope in [-2.0, 0.0, 0.5, 2.0] {
            let tilt = Tilt::new(slope);
            assert!(tilt.share(0.0) < 1e-20 && (tilt.share(1.0) - 1.0).abs() < 1e-12);
            assert!((tilt.share(0.5) - 1.0 / (1.0 + libm::exp(slope / 2.0))).abs() < 0.01);
            let density = (tilt.share(0.8001) - tilt.share(0.7999)) / 0.0002;
            assert!((density * tilt.mean_over(0.8) - 1.0).abs() < 1e-6, "{slope}");
        }
    }

    #[test]
    fn the_slope_follows_the_neighbours_and_vanishes_at_a_peak() {
        let level = |time, log_rate| Level { time, log_rate };
        let slope =
            |after| Tilt::between(Some(level(0.0, 0.0)), level(10.0, 1.0), after, 5.0).slope;
        assert!((slope(None) - 0.5).abs() < 1e-12);
        assert!((slope(Some(level(20.0, 4.0))) - 0.75).abs() < 1e-12);
        assert!(slope(Some(level(20.0, 0.0))).abs() < 1e-5);
    }
}

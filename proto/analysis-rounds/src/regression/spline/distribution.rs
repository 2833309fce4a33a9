//! The distribution of a spline's input, as a histogram whose records are spread evenly within each bin.

/// The number of bins of an assumed distribution.
const ASSUMED_BINS: usize = 24;

/// A tail is extrapolated from a quantile that has `TAIL_DEVIATIONS` standard deviations of the noise beyond it. That
/// must be a share of the records within `TAIL_SHARES`, which is raised to the lower one.
const TAIL_DEVIATIONS: f64 = 6.0;
const TAIL_SHARES: (f64, f64) = (0.01, 0.025);

/// Each step of the extrapolation divides the number of records beyond it by this factor.
const TAIL_STEP: f64 = 5.0;

/// The measured growth of the steps' lengths is raised by this factor, which is about two standard deviations of its noise.
const TAIL_MARGIN: f64 = 1.2;

/// A cumulative histogram with at least one bin. A bin includes its lower edge.
#[derive(Debug, Clone)]
pub(super) struct Distribution {
    /// Ascending.
    pub edges: Vec<f64>,
    /// The number of records below each edge.
    pub below: Vec<f64>,
}

impl Distribution {
    /// Creates a distribution from a count for each bin between the `edges`. No count is negative.
    pub fn from_counts(edges: Vec<f64>, counts: impl IntoIterator<Item = f64>) -> Self {
        let mut below = vec![0.0];
        for count in counts.into_iter().take(edges.len() - 1) {
            below.push(below[below.len() - 1] + count);
        }
        Self { edges, below }
    }

    /// Returns a normal distribution that has three standard deviations on each side of the middle of a range.
    pub fn assume((low, high): (f64, f64)) -> Self {
        let density = |bin: usize| {
            let deviations = 6.0 * ((bin as f64 + 0.5) / ASSUMED_BINS as f64 - 0.5);
            libm::exp(-deviations * deviations / 2.0)
        };
        Self::from_counts(divide(low, high, ASSUMED_BINS).collect(), (0..ASSUMED_BINS).map(density))
    }

    pub fn total(&self) -> f64 {
        self.below[self.below.len() - 1]
    }

    pub fn counts(&self) -> impl Iterator<Item = f64> {
        self.below.windows(2).map(|pair| pair[1] - pair[0])
    }

    /// Returns the bin of a value.
    pub fn bin_of(&self, value: f64) -> usize {
        bin_of(&self.edges, value)
    }

    /// Returns the bin of the record that has `rank` records below it. The bin is not empty unless all are.
    pub fn bin_at_rank(&self, rank: f64) -> usize {
        let is_passed = |below: &f64| *below <= rank && *below < self.total();
        self.below.partition_point(is_passed).clamp(1, self.edges.len() - 1) - 1
    }

    /// Returns the number of records below a value.
    pub fn rank_of(&self, value: f64) -> f64 {
        interpolate(&self.edges, &self.below, self.bin_of(value), value)
    }

    /// Returns the value that has `rank` records below it.
    pub fn value_at_rank(&self, rank: f64) -> f64 {
        interpolate(&self.below, &self.edges, self.bin_at_rank(rank), rank)
    }

    pub fn quantile(&self, probability: f64) -> f64 {
        self.value_at_rank(probability * self.total())
    }

    /// Returns the part of the public `range` beyond which less than half a record is expected on each side. Each tail is
    /// taken to be a generalised Pareto distribution, whose shape follows from three quantiles (Pickands 1975). Returns
    /// `range` itself if there are too few records for counts with this `noise`.
    pub fn plausible_range(&self, range: (f64, f64), noise: f64) -> (f64, f64) {
        let share = (TAIL_DEVIATIONS * noise / self.total()).max(TAIL_SHARES.0);
        if share > TAIL_SHARES.1 {
            return range;
        }
        let extrapolate = |quantile: &dyn Fn(f64) -> f64| {
            let [outer, middle, inner] =
                [1.0, TAIL_STEP, TAIL_STEP * TAIL_STEP].map(|factor| quantile(factor * share));
            let (mut end, mut length, mut beyond) = (outer, outer - middle, share * self.total());
            let growth = TAIL_MARGIN * length / (middle - inner);
            while beyond > 0.5 {
                length *= growth;
                end += length;
                beyond /= TAIL_STEP;
            }
            Some(end).filter(|end| end.is_finite())
        };
        (
            extrapolate(&|share| self.quantile(share)).map_or(range.0, |end| end.max(range.0)),
            extrapolate(&|share| self.quantile(1.0 - share))
                .map_or(range.1, |end| end.min(range.1)),
        )
    }

    /// Returns the distribution with the edges of both, where `rank_of` gives the records below an edge of `other`.
    pub fn with_edges_of(&self, other: &Self, rank_of: impl Fn(f64) -> f64) -> Self {
        let own = self.edges.iter().copied().zip(self.below.iter().copied());
        let mut points: Vec<(f64, f64)> =
            own.chain(other.edges.iter().map(|edge| (*edge, rank_of(*edge)))).collect();
        points.sort_by(|a, b| a.0.total_cmp(&b.0));
        points.dedup_by(|a, b| a.0 == b.0);
        let (edges, mut below): (Vec<f64>, Vec<f64>) = points.into_iter().unzip();
        // Inconsistent sums must not make a count negative.
        for index in 1..below.len() {
            below[index] = below[index].max(below[index - 1]);
        }
        Self { edges, below }
    }
}

/// Returns the edges of `count` equal bins, from `low` to `high`.
pub(super) fn divide(low: f64, high: f64, count: usize) -> impl Iterator<Item = f64> {
    let step = (high - low) / count as f64;
    (0..count).map(move |index| (low + step * index as f64).min(high)).chain([high])
}

/// Returns the bin of a value. The first and the last bin also take the values beyond them. The standard library's
/// binary search takes the same number of steps for every value.
#[inline]
pub(super) fn bin_of(edges: &[f64], value: f64) -> usize {
    edges.partition_point(|edge| *edge <= value).clamp(1, edges.len() - 1) - 1
}

/// Maps `value` linearly from one bin of `from` to the same bin of `to`.
fn interpolate(from: &[f64], to: &[f64], bin: usize, value: f64) -> f64 {
    let width = from[bin + 1] - from[bin];
    let share = if width > 0.0 { ((value - from[bin]) / width).clamp(0.0, 1.0) } else { 0.0 };
    to[bin] + share * (to[bin + 1] - to[bin])
}

/// Returns the number with the fewest digits in `low..high`, or `low` if that range is too narrow to have one.
pub fn shortest_decimal(low: f64, high: f64) -> f64 {
    let middle = (low + high) / 2.0;
    // Powers of ten up to 10^22 are exact, so each candidate is the number that its digits denote.
    let powers = || std::iter::successors(Some(1.0), |power| Some(power * 10.0)).take(23);
    let whole: Vec<f64> = powers().map(|power: f64| (middle / power).round() * power).collect();
    let fractions = powers().map(|power: f64| (middle * power).round() / power);
    let mut candidates = whole.into_iter().rev().chain(fractions);
    // Adding 0 turns a negative zero into a positive one.
    candidates.find(|candidate| (low..high).contains(candidate)).unwrap_or(low) + 0.0
}

//! Running sums of a table's numeric columns, and the weight of the evidence that a row holds such sums.
//!
//! Evidence is measured in bits: a coincidence as strong as `n` bits is expected in about one of 2^n comparisons.

/// The relative difference up to which a number counts as nearly the sum. Suppressed and rounded cells cause it.
const NEAR: f64 = 0.01;

/// The sum of some cells of one column.
#[derive(Debug, Clone, Copy, Default)]
struct Sum {
    value: f64,
    magnitude: f64,
    /// The number of cells other than zero.
    addends: f64,
    cells: f64,
}

/// The numbers of one row in the summed columns.
pub(super) type Numbers = [Option<f64>];

/// The sums of some rows.
#[derive(Debug, Clone)]
pub(super) struct Sums(Vec<Sum>);

/// How well a row agrees with the sums of other rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, PartialOrd)]
pub(super) struct Evidence {
    pub(super) bits: f64,
    /// The part of `bits` that remains if the summed rows were chosen so that they fit.
    pub(super) bits_if_fitted: f64,
    /// Whether a column agrees exactly, as opposed to nearly.
    pub(super) is_exact: bool,
    /// The greatest number of addends in a column that agrees.
    pub(super) addends: f64,
    /// Whether most numbers equal those of a single row, as in the subtotal of a group of one.
    pub(super) is_copy: bool,
}

impl Evidence {
    pub(super) fn is_match(self) -> bool {
        self.is_copy || self.addends >= if self.is_exact { 2.0 } else { 3.0 }
    }

    /// Returns the stronger of two results.
    pub(super) fn or(self, other: Self) -> Self {
        let rank = |evidence: Self| (evidence.is_match(), evidence.is_exact, evidence.bits);
        if rank(other) > rank(self) { other } else { self }
    }
}

impl Sums {
    pub(super) fn new(width: usize) -> Self {
        Self(vec![Sum::default(); width])
    }

    pub(super) fn add(&mut self, numbers: &Numbers) {
        for (sum, number) in self.0.iter_mut().zip(numbers) {
            let Some(number) = *number else { continue };
            sum.value += number;
            sum.magnitude += number.abs();
            sum.addends += f64::from(u8::from(number != 0.0));
            sum.cells += 1.0;
        }
    }

    pub(super) fn values(&self) -> Vec<Option<f64>> {
        self.0.iter().map(|sum| Some(sum.value)).collect()
    }

    /// Returns the numbers multiplied by the counts of cells, which equal these sums if the numbers are their means.
    pub(super) fn scale_by_counts(&self, numbers: &Numbers) -> Vec<Option<f64>> {
        self.0
            .iter()
            .zip(numbers)
            .map(|(sum, number)| number.map(|mean| mean * sum.cells))
            .collect()
    }

    /// Returns the greatest ratio, over all columns, of the mean of these rows to the mean of `others`.
    pub(super) fn mean_ratio(&self, others: &Self) -> f64 {
        let mean = |sum: &Sum| sum.magnitude / sum.cells;
        let ratios = self.0.iter().zip(&others.0).map(|(own, other)| mean(own) / mean(other));
        ratios.filter(|ratio| ratio.is_finite()).fold(0.0, f64::max)
    }

    /// Whether one of the numbers makes up a large part of a sum of many.
    pub(super) fn is_dominated_by(&self, numbers: &Numbers) -> bool {
        let dominates = |(sum, number): (&Sum, &Option<f64>)| {
            sum.addends >= 20.0 && number.is_some_and(|number| 5.0 * number.abs() > sum.magnitude)
        };
        self.0.iter().zip(numbers).any(dominates)
    }

    /// Compares a row with the sums of the rows that are in `self` but not in `earlier`.
    pub(super) fn compare(&self, earlier: Option<&Self>, numbers: &Numbers) -> Evidence {
        let (mut evidence, mut copied, mut previous) = (Evidence::default(), 0, f64::NAN);
        let mut has_one_sign = false;
        for (at, (sum, number)) in self.0.iter().zip(numbers).enumerate() {
            let Some(number) = *number else { continue };
            let earlier = earlier.and_then(|sums| sums.0.get(at)).copied().unwrap_or_default();
            let (size, error) = (number.abs(), (sum.value - earlier.value - number).abs());
            // The comparison is false for the NaN that an overflow leaves.
            let is_near = error <= NEAR * size;
            if !is_near {
                continue;
            }
            let addends = sum.addends - earlier.addends;
            let tolerance = if number.fract() == 0.0 { 1e-9 } else { 1e-4 };
            let is_exact = error <= tolerance * size;
            copied += usize::from(is_exact && sum.cells - earlier.cells == 1.0);
            // Two columns with the same numbers are one piece of evidence.
            if addends < 2.0 || number == previous {
                continue;
            }
            previous = number;
            // Any of the columns could have agreed.
            let bits = (size / resolution(size).max(2.0 * error) / self.0.len() as f64).log2();
            if is_exact {
                evidence.bits += bits.max(0.0);
                evidence.bits_if_fitted += (bits - addends.log2()).max(0.0);
            } else {
                evidence.bits += bits.clamp(0.0, 4.0);
            }
            evidence.is_exact |= is_exact;
            evidence.addends = evidence.addends.max(addends);
            has_one_sign |= sum.magnitude - earlier.magnitude < 1.2 * size;
        }
        // A record is seldom as large as many others together.
        evidence.bits += if has_one_sign { evidence.addends.min(24.0) / 2.0 } else { 0.0 };
        evidence.is_copy = copied > 0 && 2 * copied > numbers.iter().flatten().count();
        evidence
    }
}

/// Returns the step between numbers that are written like this one. Round numbers agree by chance more often.
pub(super) fn resolution(size: f64) -> f64 {
    let divides = |step: &f64| ((size / step).round() * step - size).abs() < 1e-9 * step;
    [1e6, 1e5, 1e4, 1e3, 100.0, 10.0, 5.0, 1.0, 0.5, 0.1].into_iter().find(divides).unwrap_or(0.01)
}

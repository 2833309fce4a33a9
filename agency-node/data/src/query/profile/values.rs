//! Accumulators for the count, range and distinct values of a column's numbers and dates.

use std::collections::HashSet;

use tributary_value::calendar::Moment;

use super::Span;

#[derive(Debug, Clone)]
pub(super) struct NumberStats {
    pub(super) count: u64,
    pub(super) min: f64,
    pub(super) max: f64,
    /// The distinct values as bit patterns, or `None` if there are too many.
    pub(super) values: Option<HashSet<u64>>,
}

#[derive(Debug, Clone)]
pub(super) struct DateStats {
    pub(super) count: u64,
    pub(super) range: Option<(Moment, Moment)>,
    pub(super) has_times: bool,
    pub(super) values: Option<HashSet<Moment>>,
}

impl NumberStats {
    pub(super) fn empty() -> Self {
        let (min, max) = (f64::INFINITY, f64::NEG_INFINITY);
        Self { count: 0, min, max, values: Some(HashSet::new()) }
    }

    pub(super) fn add(&mut self, number: f64) {
        self.count += 1;
        (self.min, self.max) = (self.min.min(number), self.max.max(number));
        // Adding 0 turns -0 into 0.
        self.values.iter_mut().for_each(|values| _ = values.insert((number + 0.0).to_bits()));
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.count += other.count;
        (self.min, self.max) = (self.min.min(other.min), self.max.max(other.max));
        self.values = union_of_sets(self.values.take(), other.values);
    }

    pub(super) fn list(&self) -> Option<Vec<f64>> {
        let mut values: Vec<f64> =
            self.values.as_ref()?.iter().map(|number| f64::from_bits(*number)).collect();
        values.sort_by(f64::total_cmp);
        Some(values)
    }
}

impl DateStats {
    pub(super) fn empty() -> Self {
        Self { count: 0, range: None, has_times: false, values: Some(HashSet::new()) }
    }

    pub(super) fn add(&mut self, moment: Option<Moment>) {
        let Some(moment) = moment else { return };
        // Programs without a date type write dates as midnight timestamps.
        let seconds = moment.seconds.filter(|seconds| *seconds > 0);
        let moment = Moment { seconds, ..moment };
        let (first, last) = self.range.unwrap_or((moment, moment));
        self.count += 1;
        self.range = Some((first.min(moment), last.max(moment)));
        self.has_times |= seconds.is_some();
        self.values.iter_mut().for_each(|values| _ = values.insert(moment));
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.count += other.count;
        self.has_times |= other.has_times;
        self.range = match (self.range, other.range) {
            (Some((a, b)), Some((c, d))) => Some((a.min(c), b.max(d))),
            (ends, None) | (None, ends) => ends,
        };
        self.values = union_of_sets(self.values.take(), other.values);
    }

    pub(super) fn span(&self) -> Option<Span> {
        let (first, last) = self.range?;
        let values = self.values.as_ref().map(|values| {
            let mut values: Vec<Moment> = values.iter().copied().collect();
            values.sort();
            values
        });
        Some(Span { first, last, times: self.has_times, values })
    }
}

/// Returns the union, or `None` if either set was dropped because it had too many values.
fn union_of_sets<T: Eq + std::hash::Hash>(
    a: Option<HashSet<T>>,
    b: Option<HashSet<T>>,
) -> Option<HashSet<T>> {
    a.zip(b).map(|(mut a, b)| {
        a.extend(b);
        a
    })
}

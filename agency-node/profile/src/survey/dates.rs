//! The count, range and distinct values of a column's dates.

use std::collections::HashSet;

use tributary_value::calendar::Moment;

/// The dates and timestamps of a column.
#[derive(Debug, Clone)]
pub(crate) struct Dates {
    pub(crate) count: u64,
    /// The earliest and the latest value.
    pub(crate) range: Option<(Moment, Moment)>,
    /// Whether any value has a time of day other than midnight.
    pub(crate) has_times: bool,
    /// The distinct values, or `None` if there are more than `limit`.
    values: Option<HashSet<Moment>>,
    limit: usize,
}

impl Dates {
    pub(super) fn new(limit: usize) -> Self {
        Self { count: 0, range: None, has_times: false, values: Some(HashSet::new()), limit }
    }

    /// Adds `rows` cells with the same value.
    pub(super) fn add(&mut self, moment: Moment, rows: u64) {
        // Programs without a date type write dates as midnight timestamps.
        let seconds = moment.seconds.filter(|seconds| *seconds > 0);
        let moment = Moment { seconds, ..moment };
        let (first, last) = self.range.unwrap_or((moment, moment));
        self.count += rows;
        self.range = Some((first.min(moment), last.max(moment)));
        self.has_times |= seconds.is_some();
        self.values.iter_mut().for_each(|values| _ = values.insert(moment));
        self.values.take_if(|values| values.len() > self.limit);
    }

    pub(crate) fn merge(&mut self, other: Self) {
        self.count += other.count;
        self.has_times |= other.has_times;
        self.range = match (self.range, other.range) {
            (Some((a, b)), Some((c, d))) => Some((a.min(c), b.max(d))),
            (ends, None) | (None, ends) => ends,
        };
        let union = self.values.take().zip(other.values).map(|(mut all, own)| {
            all.extend(own);
            all
        });
        self.values = union.filter(|values| values.len() <= self.limit);
    }

    /// Returns the distinct values in ascending order, unless there are too many.
    pub(crate) fn sorted(&self) -> Option<Vec<Moment>> {
        let mut values: Vec<Moment> = self.values.as_ref()?.iter().copied().collect();
        values.sort_unstable();
        Some(values)
    }
}

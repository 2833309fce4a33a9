//! The layout of the fairness round's vector.

use crate::spec::{GroupSpec, JobSpec};

/// Coordinates per group: true negatives, false positives, false negatives, true positives, and the sum of predicted
/// probabilities.
const COORDINATES_PER_GROUP: usize = 5;

/// The vector layout: for each group column, the coordinates of every group, with "other" last.
#[derive(Debug, Clone, PartialEq)]
pub struct Cells {
    threshold: f64,
    /// The number of groups in each column, "other" included.
    groups: Vec<usize>,
}

/// One group's confusion matrix and sum of predicted probabilities. Neither is divided by the group's size.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(super) struct Counts {
    /// Counts indexed by label, then by prediction.
    pub(super) records: [[f64; 2]; 2],
    /// Sum of the records' predicted probabilities.
    pub(super) predicted: f64,
}

impl Cells {
    /// Builds the layout for a job with a `fairness` section.
    #[must_use]
    pub fn from_spec(spec: &JobSpec) -> Self {
        let threshold = spec.fairness.as_ref().map_or(0.5, |fairness| fairness.threshold);
        Self::new(threshold, &spec.data.groups)
    }

    pub(super) fn new(threshold: f64, groups: &[GroupSpec]) -> Self {
        Self { threshold, groups: groups.iter().map(|groups| groups.count() + 1).collect() }
    }

    /// Returns the vector's length.
    #[must_use]
    pub fn coordinates(&self) -> usize {
        self.groups.iter().sum::<usize>() * COORDINATES_PER_GROUP
    }

    /// Returns the L2 sensitivity: for each group column, a record adds 1 to one count, and at most 1 to one sum of
    /// probabilities.
    #[must_use]
    pub fn norm(&self) -> f64 {
        (2.0 * self.groups.len() as f64).sqrt()
    }

    /// Adds one record. `groups` has a byte for each group column: the index of the record's group. The index of
    /// "other" is the number of groups that the job lists for the column. A record whose probability is outside of [0,
    /// 1] is skipped entirely.
    pub fn add(&self, groups: &[u8], label: bool, probability: f64, out: &mut [f64]) {
        if !(0.0..=1.0).contains(&probability) {
            return;
        }
        let confusion_cell = 2 * usize::from(label) + usize::from(probability >= self.threshold);
        let mut first = 0;
        for (count, group) in self.groups.iter().zip(groups) {
            let offset = first + usize::from(*group).min(count - 1) * COORDINATES_PER_GROUP;
            if let Some([counts @ .., predicted]) =
                out.get_mut(offset..offset + COORDINATES_PER_GROUP)
            {
                counts[confusion_cell] += 1.0;
                *predicted += probability;
            }
            first += count * COORDINATES_PER_GROUP;
        }
    }

    /// Extracts one group's counts from the summed vector, which must be scaled so that one record counts as 1.
    pub(super) fn counts(&self, sum: &[f64], column: usize, group: usize) -> Counts {
        let before: usize = self.groups.iter().take(column).sum();
        let offset = (before + group) * COORDINATES_PER_GROUP;
        match sum.get(offset..offset + COORDINATES_PER_GROUP) {
            Some(&[a, b, c, d, predicted]) => Counts { records: [[a, b], [c, d]], predicted },
            _ => Counts::default(),
        }
    }
}

impl Counts {
    /// Returns the total number of records.
    pub(super) fn total(&self) -> f64 {
        self.records.iter().flatten().sum()
    }

    /// Returns the number of records with this label, or of all records for `None`.
    pub(super) fn with_label(&self, label: Option<bool>) -> f64 {
        let [negatives, positives] = self.records;
        match label {
            Some(true) => positives.iter().sum(),
            Some(false) => negatives.iter().sum(),
            None => self.total(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fairness::tests::job;

    #[test]
    fn a_record_counts_once_in_each_column() {
        let cells = Cells::from_spec(job("").spec());
        // Including "other", the column `sex` has three groups and the column `age` has four.
        assert_eq!(cells.coordinates(), (3 + 4) * COORDINATES_PER_GROUP);
        let mut sum = vec![0.0; cells.coordinates()];
        cells.add(&[1, 2], true, 0.75, &mut sum);
        cells.add(&[1, 0], false, 0.25, &mut sum);
        // The index 200 is out of range, so the record counts as "other".
        cells.add(&[200, 3], false, 0.5, &mut sum);
        for invalid in [f64::NAN, -0.1, 1.1] {
            cells.add(&[0, 0], true, invalid, &mut sum);
        }
        let male = Counts { records: [[1.0, 0.0], [0.0, 1.0]], predicted: 1.0 };
        assert_eq!(cells.counts(&sum, 0, 1), male);
        assert_eq!((male.total(), male.with_label(Some(true))), (2.0, 1.0));
        let other = Counts { records: [[0.0, 1.0], [0.0, 0.0]], predicted: 0.5 };
        assert_eq!((cells.counts(&sum, 0, 2), cells.counts(&sum, 1, 3)), (other, other));
        let oldest_age_group = Counts { records: [[0.0, 0.0], [0.0, 1.0]], predicted: 0.75 };
        assert_eq!(cells.counts(&sum, 1, 2), oldest_age_group);
        assert_eq!(cells.counts(&sum, 0, 0), Counts::default());
    }

    /// Covers every group, both labels, and predictions on both sides of the threshold.
    #[test]
    fn record_contribution_stays_within_the_planned_clip_norm() {
        let job = job("");
        let (cells, planned) = (Cells::from_spec(job.spec()), job.plan().fairness().unwrap());
        assert_eq!(planned.vector_len as usize, cells.coordinates());
        for (sex, age) in (0..4).flat_map(|sex| (0..5).map(move |age| (sex, age))) {
            for (label, p) in [(false, 0.0), (true, 0.49), (false, 0.5), (true, 1.0)] {
                let mut sum = vec![0.0; cells.coordinates()];
                cells.add(&[sex, age], label, p, &mut sum);
                let norm = sum.iter().map(|v| v * v).sum::<f64>().sqrt();
                assert!(
                    norm <= planned.clip_norm() && norm >= 1.0,
                    "{sex} {age} {label} {p}: {norm}"
                );
            }
        }
    }
}

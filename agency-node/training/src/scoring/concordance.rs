//! Harrell's concordance index: how often the record with the higher risk has its event first.
//!
//! No noise is added here, so an index computed on real records is confidential.

/// Returns the concordance index of predicted risks (Harrell et al. 1982, "Evaluating the yield of medical tests") in
/// `O(n log n)` time. Each label is the event time or the negated censoring time.
///
/// A pair is comparable if the shorter time ends in an event or, at equal times, if exactly one record has an event.
/// The index is the fraction of comparable pairs in which the record that has its event first has the higher risk; a
/// pair with equal risks counts one half. Without censoring before the last event, the index summarises the area under
/// the ROC curve over all time cut-offs. Returns `None` if no pair is comparable, the lengths differ, or a risk or
/// label is NaN.
pub fn concordance(risks: &[f32], labels: &[f32]) -> Option<f64> {
    let has_nan = |values: &[f32]| values.iter().any(|v| v.is_nan());
    if risks.len() != labels.len() || has_nan(risks) || has_nan(labels) {
        return None;
    }
    let mut sorted = risks.to_vec();
    sorted.sort_unstable_by(f32::total_cmp);
    // Compare numerically, as `rank` does, so that -0 ties with 0.
    sorted.dedup_by(|a, b| a == b);
    let rank = |risk: f32| sorted.partition_point(|other| *other < risk);
    // Each record is (time, whether the event occurred, rank of the risk).
    let mut records: Vec<(f32, bool, usize)> = risks
        .iter()
        .zip(labels)
        .map(|(risk, label)| (label.abs(), label.is_sign_positive(), rank(*risk)))
        .collect();
    // Sort by descending time. At equal times, censored records come first because they count as surviving longer.
    records.sort_unstable_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
    let mut at_risk = FenwickTree::new(sorted.len());
    // `twice_concordant` counts 2 for a concordant pair and 1 for tied risks, so that it stays an integer. `pairs`
    // counts all comparable pairs.
    let (mut twice_concordant, mut pairs) = (0u128, 0u128);
    for tied in records.chunk_by(|a, b| a.0 == b.0 && a.1 == b.1) {
        for (_, event, rank) in tied {
            if *event {
                let (below, equal) = (at_risk.count_below(*rank), at_risk.count_at(*rank));
                twice_concordant += u128::from(2 * below + equal);
                pairs += u128::from(at_risk.total);
            }
        }
        tied.iter().for_each(|(_, _, rank)| at_risk.add(*rank));
    }
    (pairs > 0).then(|| twice_concordant as f64 / (2.0 * pairs as f64))
}

/// The number of records at each risk rank, with fast prefix sums (Fenwick 1994).
struct FenwickTree {
    tree: Vec<u64>,
    total: u64,
}

impl FenwickTree {
    fn new(ranks: usize) -> Self {
        Self { tree: vec![0; ranks + 1], total: 0 }
    }

    fn add(&mut self, rank: usize) {
        self.total += 1;
        let mut i = rank + 1;
        while let Some(count) = self.tree.get_mut(i) {
            *count += 1;
            i += i & i.wrapping_neg();
        }
    }

    /// Returns the number of records with a smaller rank.
    fn count_below(&self, rank: usize) -> u64 {
        let (mut i, mut sum) = (rank, 0);
        while i > 0 {
            sum += self.tree[i];
            i &= i - 1;
        }
        sum
    }

    fn count_at(&self, rank: usize) -> u64 {
        self.count_below(rank + 1) - self.count_below(rank)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn concordance_matches_worked_examples() {
        assert_eq!(concordance(&[3.0, 2.0, 1.0], &[1.0, 2.0, 3.0]), Some(1.0));
        assert_eq!(concordance(&[1.0, 2.0, 3.0], &[1.0, 2.0, 3.0]), Some(0.0));
        assert_eq!(concordance(&[0.0, -0.0], &[1.0, 2.0]), Some(0.5));
        // The second record was censored before the third's event, so that pair is not comparable.
        assert_eq!(concordance(&[3.0, 1.0, 2.0], &[1.0, -2.0, 3.0]), Some(1.0));
        assert_eq!(concordance(&[1.0, 2.0], &[-1.0, 2.0]), None);
        assert_eq!(
            concordance(&[2.0, 1.0], &[1.0, -1.0]),
            Some(1.0),
            "a record censored at the event time counts as surviving longer"
        );
        assert_eq!(
            concordance(&[2.0, 1.0], &[1.0, 1.0]),
            None,
            "simultaneous events are not comparable"
        );
        assert_eq!(concordance(&[f32::NAN, 1.0], &[1.0, 2.0]), None);
        assert_eq!(concordance(&[1.0], &[1.0, 2.0]), None);
    }

    proptest! {
        #[test]
        fn concordance_matches_a_brute_force_pair_count(records in
            proptest::collection::vec((0u8..5, 0u8..6, any::<bool>()), 2..40)) {
            // Each record is (risk, time, whether the event occurred).
            let risks: Vec<f32> = records.iter().map(|r| f32::from(r.0)).collect();
            let labels: Vec<f32> = records
                .iter()
                .map(|r| if r.2 { f32::from(r.1) } else { -f32::from(r.1) })
                .collect();
            let (mut twice_concordant, mut pairs) = (0u32, 0u32);
            for a in &records {
                for b in &records {
                    if a.2 && (a.1 < b.1 || a.1 == b.1 && !b.2) {
                        pairs += 1;
                        twice_concordant += match a.0.cmp(&b.0) {
                            std::cmp::Ordering::Greater => 2,
                            std::cmp::Ordering::Equal => 1,
                            std::cmp::Ordering::Less => 0,
                        };
                    }
                }
            }
            let expected = (pairs > 0).then(|| f64::from(twice_concordant) / 2.0 / f64::from(pairs));
            match (concordance(&risks, &labels), expected) {
                (Some(a), Some(b)) => prop_assert!((a - b).abs() < 1e-12),
                (a, b) => prop_assert_eq!(a, b),
            }
        }
    }
}

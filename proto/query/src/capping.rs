//! Reports that an agency's sums were capped, which happens if its table has outgrown the declared number of rows.
//!
//! A node clamps every sum to a public cap. From manifest version 14 on, the last coordinate of a noisy vector holds the
//! largest amount that this cuts from one sum. It adds no sensitivity: see
//! [`BoundedSum::quantise_analysis`](tributary_dp::sum::BoundedSum::quantise_analysis).

use tributary_analysis_rounds::account::{AccountLayout, CAPPED, Change, Fate, Item};

use super::{Accuracy, QuerySpec};

impl QuerySpec {
    /// Whether the vector ends in the amount that was capped.
    pub fn reports_capping(&self) -> bool {
        self.methods.reports_capping() && !self.is_exact_analysis()
    }

    /// Returns the doubt about a capped `total` that is too large to have a row account. The amount that was capped needs none.
    pub(crate) fn doubt_capping(&self, total: &[i64], accuracy: Accuracy) -> Option<String> {
        let rows = *total.last().filter(|_| self.reports_capping())? as f64 / accuracy.steps;
        let items = vec![Item::new(Fate::Changed(Change::Capped), None)];
        let layout = AccountLayout { items, ..AccountLayout::default() };
        let is_capped = !layout.decode(&[rows], accuracy.deviation()).warnings().is_empty();
        is_capped.then(|| format!("The result is wrong, because {CAPPED}"))
    }

    /// Writes into an SQL query's vector the largest amount by which a sum exceeds `cap`. Clamp the vector afterwards.
    pub fn note_capping(&self, vector: &mut [i64], cap: i64) {
        if let Some((last, sums)) = vector.split_last_mut().filter(|_| self.reports_capping()) {
            *last = sums
                .iter()
                .fold(0, |most: i64, sum| most.max(sum.saturating_abs().saturating_sub(cap)));
        }
    }
}

#[cfg(test)]
mod tests {
    use tributary_analysis_rounds::account::Change;

    use super::super::Methods;
    use super::super::tests::spec;
    use super::*;

    const CAP: i64 = 2;

    fn query() -> QuerySpec {
        QuerySpec { methods: Methods::Version14, ..spec() }
    }

    #[test]
    fn no_two_vectors_move_further_apart() {
        let query = query();
        let sent = |[first, second]: [i64; 2]| {
            let mut vector = [first, second, 0];
            query.note_capping(&mut vector, CAP);
            vector.map(|sum| sum.clamp(-CAP, CAP))
        };
        let squared =
            |a: &[i64], b: &[i64]| a.iter().zip(b).map(|(a, b)| (a - b).pow(2)).sum::<i64>();
        let all: Vec<[i64; 2]> = (-6..=6).flat_map(|a| (-6..=6).map(move |b| [a, b])).collect();
        for (a, b) in all.iter().flat_map(|a| all.iter().map(move |b| (a, b))) {
            assert!(squared(&sent(*a), &sent(*b)) <= squared(a, b), "{a:?} {b:?}");
        }
        assert_eq!([sent([2, -2]), sent([1, -3])], [[2, -2, 0], [1, -2, 1]]);
    }

    #[test]
    fn capping_causes_a_warning_and_adds_no_rows() {
        let query = query();
        let mut counts = vec![0.0; query.account_layout().items.len()];
        counts[0] = 5000.0;
        *counts.last_mut().unwrap() = 300.0 / query.account_weight();
        let account = query.decode_account(&counts, 10.0);
        assert_eq!(
            (account.read.count, account.changed.last().unwrap().reason),
            (5000.0, Change::Capped)
        );
        assert!(
            account.warnings()[0]
                .starts_with("About 300 rows (6.0 %) were changed, because a table has more")
        );
    }

    #[test]
    fn older_queries_keep_their_last_sum() {
        let mut vector = [9, 1];
        spec().note_capping(&mut vector, CAP);
        assert_eq!(vector, [9, 1]);
    }
}

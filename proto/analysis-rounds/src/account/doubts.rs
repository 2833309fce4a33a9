//! Judges whether the rows that an account shows as misread could move a statistic beyond its interval.
//!
//! One row changes a sum by at most its sensitivity, so the comparison is made in rows. It reads only the published account,
//! and nodes take no part in it: a node that refused because of its rows would reveal them.

use super::{Change, Fate, Omission, RowAccount};

/// The bias that an interval tolerates, in standard deviations. With this much, a 95 % interval still covers 92 %.
const MAX_BIAS: f64 = 0.5;

/// The distance between a column's bounds, in standard deviations of its values. The sampling error of a sum over n rows
/// therefore equals the effect of sqrt(n) / 5 misread rows.
const SPREADS_PER_RANGE: f64 = 5.0;

/// From this many rows on, a single misread row never withholds a result that has no interval for noise alone.
const LARGE_TABLE: f64 = 1000.0;

/// What a result's intervals allow for.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Uncertainty {
    /// Only noise, whose standard deviation in one sum is this many rows.
    Noise(f64),
    /// Sampling error, and noise of this standard deviation in rows. An exact answer is judged in this way too, with 0.
    SamplingAndNoise(f64),
}

impl RowAccount {
    /// Returns the reasons, each with its remedy, for which a statistic over these rows must be withheld. `is_harmless` names
    /// the entries that cannot mislead in this result, because it shows them or because the user has asked for them.
    pub fn doubts(
        &self,
        uncertainty: Uncertainty,
        is_harmless: impl Fn(Fate, Option<&str>) -> bool,
    ) -> Vec<String> {
        let (mut doubtful, mut rows, mut is_capped) = (self.clone(), 0.0, false);
        let left_out = doubtful.left_out.iter_mut();
        let left_out = left_out.map(|one| (Fate::LeftOut(one.reason), &one.column, &mut one.rows));
        let changed = doubtful.changed.iter_mut();
        let changed = changed.map(|one| (Fate::Changed(one.reason), &one.column, &mut one.rows));
        for (fate, column, count) in left_out.chain(changed) {
            if fate.is_misreading()
                && self.is_detected(*count)
                && !is_harmless(fate, column.as_deref())
            {
                rows += count.count;
                is_capped |= fate == Fate::Changed(Change::Capped);
            } else if fate != Fate::LeftOut(Omission::Filter) {
                count.count = 0.0;
            }
        }
        // The count of a capped table is only the excess of one sum, and says little about the others.
        if !is_capped && rows <= self.tolerated_rows(uncertainty) {
            return Vec::new();
        }
        let lacks_persons = doubtful
            .left_out
            .iter()
            .any(|one| one.reason == Omission::NoPerson && one.rows.count > 0.0);
        let remedy = lacks_persons
            .then(|| "Give those rows an identifier, or remove them from the table.".to_owned());
        doubtful.warnings().into_iter().chain(remedy).collect()
    }

    fn tolerated_rows(&self, uncertainty: Uncertainty) -> f64 {
        match uncertainty {
            Uncertainty::Noise(noise) => MAX_BIAS * noise,
            Uncertainty::SamplingAndNoise(noise) => {
                let sampling = self.used.count.max(0.0).sqrt() / SPREADS_PER_RANGE;
                let single_row = f64::from(u8::from(self.read.count >= LARGE_TABLE));
                (MAX_BIAS * libm::hypot(sampling, noise)).max(single_row)
            }
        }
    }
}

impl Fate {
    /// Whether a statistic may differ because such a row does not fit the card, or exceeds a limit.
    fn is_misreading(self) -> bool {
        use {Change as C, Omission as O};
        match self {
            Self::Used => false,
            Self::LeftOut(O::Filter | O::NotARecord | O::Missing | O::NoLabel) => false,
            Self::LeftOut(
                O::FilterUnlisted
                | O::FilterUnparsable
                | O::FilterOutOfBounds
                | O::Unreadable
                | O::UnusableFile
                | O::NoPerson
                | O::Unlisted
                | O::UnusableLabel
                | O::Invalid
                | O::EntryAfterExit
                | O::NegativeTime
                | O::PersonLimit
                | O::RowLimit
                | O::Unexplained,
            ) => true,
            // Estimators that clip widen their own intervals. Tributary cannot know what a person's rows or identifier mean.
            Self::Changed(C::Skipped | C::Clipped | C::Sampled | C::Averaged | C::Placeholder) => {
                false
            }
            Self::Changed(
                C::Clamped
                | C::OutOfBounds
                | C::Unlisted
                | C::Unparsable
                | C::Cut
                | C::Capped
                | C::Undefined
                | C::Filled
                | C::UnknownTokens,
            ) => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{AccountLayout, Item};
    use super::*;

    const CLAMPED: Fate = Fate::Changed(Change::Clamped);
    const EXACT: Uncertainty = Uncertainty::SamplingAndNoise(0.0);

    fn account(used: f64, (fate, rows): (Fate, f64), noise: f64) -> RowAccount {
        let items = vec![Item::new(Fate::Used, None), Item::new(fate, Some("age"))];
        AccountLayout { items, ..AccountLayout::default() }.decode(&[used, rows], noise)
    }

    fn is_withheld(account: &RowAccount, uncertainty: Uncertainty) -> bool {
        !account.doubts(uncertainty, |_, _| false).is_empty()
    }

    #[test]
    fn an_exact_result_tolerates_a_tenth_of_the_root_of_its_rows() {
        let withholds = |used, rows| is_withheld(&account(used, (CLAMPED, rows), 0.0), EXACT);
        assert_eq!([withholds(1e6, 100.0), withholds(1e6, 101.0)], [false, true]);
        assert_eq!([withholds(1000.0, 1.0), withholds(50.0, 1.0)], [false, true]);
    }

    #[test]
    fn one_bad_cell_in_a_large_table_does_not_withhold_a_small_selection() {
        let mut account = account(20.0, (Fate::LeftOut(Omission::FilterUnlisted), 1.0), 0.0);
        assert!(is_withheld(&account, EXACT));
        account.read.count = 100_000.0;
        assert!(!is_withheld(&account, EXACT));
    }

    #[test]
    fn a_small_share_of_a_large_table_is_beyond_a_narrow_interval() {
        let account = account(1e6, (Fate::LeftOut(Omission::FilterUnlisted), 50.0), 0.0);
        assert!(is_withheld(&account, Uncertainty::Noise(23.0)));
        assert!(!is_withheld(&account, Uncertainty::Noise(230.0)));
    }

    #[test]
    fn missing_values_noise_and_harmless_entries_withhold_nothing() {
        let noise = Uncertainty::Noise(23.0);
        assert!(!is_withheld(&account(1e4, (Fate::LeftOut(Omission::Missing), 9e3), 0.0), noise));
        assert!(!is_withheld(&account(1e4, (CLAMPED, 200.0), 96.0), noise));
        let detected = account(1e4, (CLAMPED, 400.0), 96.0);
        assert!(detected.doubts(noise, |_, _| false)[0].contains("age is outside its bounds"));
        assert!(
            detected
                .doubts(noise, |fate, column| (fate, column) == (CLAMPED, Some("age")))
                .is_empty()
        );
    }

    #[test]
    fn any_capping_that_stands_out_withholds() {
        let account = account(1e8, (Fate::Changed(Change::Capped), 100.0), 20.0);
        assert!(is_withheld(&account, Uncertainty::SamplingAndNoise(20.0)));
    }
}

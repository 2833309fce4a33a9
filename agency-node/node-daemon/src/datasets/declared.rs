//! Compares a table's size with its declared number of records, for the agency's own staff only.
//!
//! All parties choose the integer range of their sums from the declared number, and larger totals are clamped. Other
//! parties must not learn whether a total was clamped, because that reveals something about the row count.

/// The smallest default declared count.
const MIN_DEFAULT_RECORDS: u64 = 100;

/// The two leading digits of the default declared counts: 100, 150, 200, 300 and so on. Each default is at most 1.5
/// times the previous one, because a count far above the table's row count reduces the precision of all sums and slows
/// training.
const LEADING_DIGITS: [u64; 7] = [10, 15, 20, 30, 40, 60, 80];

/// Returns the default declared count for a table: the smallest of 100, 150, 200 and so on (see `LEADING_DIGITS`) that
/// is at least `1.1 * rows`.
///
/// The declared count is public and is not charged to any budget. All tables of up to 90 rows get the count 100. Above
/// that, a single row changes the count only at the boundaries 136, 181, 272, 363, 545, 727, 909 and so on. These
/// boundaries avoid round numbers, because a data extract often has a round number of rows.
pub fn default_for(rows: u64) -> u64 {
    let with_headroom = rows.saturating_add(rows.div_ceil(10));
    let powers = std::iter::successors(Some(MIN_DEFAULT_RECORDS / 10), |power_of_ten| {
        power_of_ten.checked_mul(10)
    });
    let mut numbers = powers
        .flat_map(|power_of_ten| LEADING_DIGITS.map(|step| power_of_ten.saturating_mul(step)));
    numbers.find(|number| *number >= with_headroom).unwrap_or(with_headroom)
}

/// Describes a table that has more rows than declared.
pub(crate) fn describe_excess(declared: u64, rows: u64) -> Option<String> {
    (rows > declared).then(|| {
        format!(
            "the table has {rows} rows, and {declared} are declared. Jobs are sized for the declared number: \
             training may leave rows out or take steps that are too large, and answers are withheld once the table \
             outgrows the room in their sums"
        )
    })
}

/// Returns the remedy for such a table.
pub(crate) fn excess_remedy(dataset: &str) -> String {
    format!(
        "Declare more, with room for growth: `tributary node dataset declare {dataset} --declared-records N`"
    )
}

/// Returns a warning with its remedy if a table has more rows than declared.
pub fn excess_warning(dataset: &str, declared: u64, rows: u64) -> Option<String> {
    describe_excess(declared, rows).map(|excess| format!("{excess}. {}", excess_remedy(dataset)))
}

/// Returns a warning if a table has far fewer rows than declared. Even the smallest tables get the smallest default.
pub fn shortfall_warning(declared: u64, rows: u64) -> Option<String> {
    (declared != MIN_DEFAULT_RECORDS && rows < declared / 2).then(|| {
        format!(
            "the table has {rows} rows, less than half of the {declared} that are declared: was the file copied \
             completely?"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size_warning(dataset: &str, declared: u64, rows: u64) -> Option<String> {
        excess_warning(dataset, declared, rows).or(shortfall_warning(declared, rows))
    }

    #[test]
    fn row_count_mismatch_warning_gives_the_remedy() {
        assert_eq!([500, 999, 1000].map(|rows| size_warning("d", 1000, rows)), [None, None, None]);
        let warning = excess_warning("d", 1000, 1001).unwrap();
        assert!(warning.contains("1001 rows, and 1000 are declared"), "{warning}");
        assert!(warning.contains("dataset declare d "), "{warning}");
        assert_eq!(size_warning("d", 1000, 1001), Some(warning));
        assert!(size_warning("d", 1000, 499).unwrap().contains("copied completely?"));
        assert_eq!(excess_warning("d", 1000, 499), None);
    }

    #[test]
    fn default_count_has_headroom_and_few_step_boundaries() {
        let counts =
            [1, 57, 58, 90, 91, 100, 101, 200, 4000, 4001, 46_849, 52_428_800].map(default_for);
        let numbers = [100, 100, 100, 100, 150, 150, 150, 300, 6000, 6000, 60_000, 60_000_000];
        assert_eq!(counts, numbers);
        let boundaries = (1..100_000).filter(|rows| default_for(*rows) != default_for(rows + 1));
        let boundaries: Vec<u64> = boundaries.collect();
        assert_eq!(boundaries[..9], [90, 136, 181, 272, 363, 545, 727, 909, 1363]);
        // After the boundary at 90, there are seven in each of the three powers of ten from 100 to 100,000.
        assert_eq!(boundaries.len(), 22);
        for rows in 50..100_000 {
            let declared = default_for(rows);
            assert!(
                rows * 11 <= declared * 10 && size_warning("d", declared, rows).is_none(),
                "{rows}"
            );
        }
        // No warning if the difference arises only because the table is small.
        assert_eq!(size_warning("d", default_for(3), 3), None);
    }
}

//! Tells the user of a local run about identifiers that count as one although they are written differently. A node reports
//! them to its own staff as an open problem.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use tributary_data::identifier::IdentifierRule;
use tributary_data::source::Row;
use tributary_value::number::format_thousands;

/// Counts the identifiers that occur in several spellings. It keeps only hashes.
#[derive(Default)]
pub(crate) struct SpellingCounter {
    hasher: RandomState,
    /// The spelling of each identifier, or `None` if it has several.
    spellings: HashMap<u64, Option<u64>>,
    scratch: Vec<u8>,
}

impl SpellingCounter {
    /// Takes note of the identifier in cell `at`, if there is one.
    pub(crate) fn observe(&mut self, rule: IdentifierRule, cells: &Row, at: usize) {
        if cells.is_valid_identifier(at) {
            let text = cells.cell(at).text(&mut self.scratch);
            let spelling = Some(self.hasher.hash_one(text));
            let known = self.spellings.entry(self.hasher.hash_one(rule.identify(text)));
            known
                .and_modify(|known| *known = known.filter(|_| *known == spelling))
                .or_insert(spelling);
        }
    }

    pub(crate) fn count_respelled(&self) -> u64 {
        self.spellings.values().filter(|spelling| spelling.is_none()).count() as u64
    }
}

/// Returns the warning about `count` identifiers in a column, if there are any. `unit` is `person` or `record`.
pub(crate) fn respelled_warning(column: &str, unit: &str, count: u64) -> Option<String> {
    (count > 0).then(|| {
        format!(
            "{column}: identifiers that differ only in spelling, such as leading zeros or case, count as one {unit}. The number of \
             such {unit}s is {}. If they are different {unit}s, the stated epsilon does not hold for them: give them identifiers \
             that differ in more than spelling",
            format_thousands(count)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identifier_with_several_spellings_counts_once() {
        let (mut counter, mut row) = (SpellingCounter::default(), Row::default());
        for text in ["700", "0700", "700", "700.0", "8", "8", "NA", "na"] {
            row.start(1, 1);
            row.set_text(0, text.as_bytes());
            counter.observe(IdentifierRule::Canonical, &row, 0);
        }
        assert_eq!(counter.count_respelled(), 1);
    }
}

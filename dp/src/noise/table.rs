//! Inverse-CDF sampling from a table with 128-bit thresholds.
//!
//! A sample is the number of thresholds at or below a uniform 128-bit word, minus an offset. The word's first (most
//! significant) 32 bits decide almost always, by one lookup and one comparison without a branch; the other 96 are read
//! only if the first 32 equal those of a threshold. This module is independent of the distribution and the random
//! generator.

/// Number of leading bits of a word that are compared first.
const PREFIX_BITS: u32 = 32;

/// Marks a cell of the guide table that contains several thresholds, which must be searched.
const SEARCH_FLAG: u32 = 1 << 31;

/// Ascending thresholds in units of 2^-128, and a guide table indexed by a word's leading bits.
#[derive(Debug, Clone)]
pub(super) struct Table {
    thresholds: Vec<u128>,
    /// The guide table, indexed by a word's leading bits. The low 32 bits of a cell hold the number of thresholds below
    /// the cell, and [`SEARCH_FLAG`] if more than one lies in it. The high 32 bits hold the first 32 bits of the cell's
    /// only threshold, or all ones if there is none.
    cells: Box<[u64]>,
    /// How far a 32-bit word is shifted to give its cell.
    shift: u32,
    /// The magnitude of the smallest sample: a word below all thresholds gives `-offset`.
    offset: i64,
}

impl Table {
    /// Builds the table of a symmetric distribution from its lower tail: `P(X <= -k)` for k from K = `tail.len()` down
    /// to 1, in units of 2^-128, strictly positive, ascending, below one half. `spread` is the approximate standard
    /// deviation, and only determines the size of the guide table.
    pub fn new(tail: &[u128], spread: f64) -> Self {
        // P(X <= k) = 1 - P(X <= -k-1): the mirrored half is the two's complement. P(X <= K) = 1
        // needs no threshold.
        let mirrored = tail.iter().rev().map(|t| t.wrapping_neg());
        let thresholds: Vec<u128> = tail.iter().copied().chain(mirrored).collect();
        let bits = guide_bits(spread);
        let cells = cells(&thresholds, bits);
        Self { thresholds, cells, shift: PREFIX_BITS - bits, offset: tail.len() as i64 }
    }

    /// Returns the sample for a uniform 128-bit word whose first 32 bits are `word`. `next_word` supplies the other 96
    /// bits, 32 at a time, if they are needed.
    #[inline]
    pub fn value(&self, word: u32, next_word: &mut dyn FnMut() -> u32) -> i64 {
        let cell = self.cells[(word >> self.shift) as usize];
        let (bound, below) = ((cell >> 32) as u32, cell as u32);
        if word == bound || below >= SEARCH_FLAG {
            return self.search(word, below & !SEARCH_FLAG, next_word);
        }
        i64::from(below + u32::from(word > bound)) - self.offset
    }

    /// Searches the thresholds of one cell, drawing the remaining 96 bits only if `word` equals the first 32 bits of a
    /// threshold. `below` is the number of thresholds below the cell.
    #[cold]
    #[inline(never)]
    fn search(&self, word: u32, below: u32, next_word: &mut dyn FnMut() -> u32) -> i64 {
        let next = self.cells.get((word >> self.shift) as usize + 1);
        let end = next.map_or(self.thresholds.len(), |cell| (*cell as u32 & !SEARCH_FLAG) as usize);
        let below = below as usize;
        let inside = &self.thresholds[below..end];
        let mut reached = inside.partition_point(|t| prefix(*t) < word);
        if inside.get(reached).is_some_and(|t| prefix(*t) == word) {
            let full = (0..3).fold(u128::from(word), |w, _| (w << 32) | u128::from(next_word()));
            reached = inside.partition_point(|t| *t <= full);
        }
        (below + reached) as i64 - self.offset
    }
}

/// Returns the 32 most significant bits.
fn prefix(threshold: u128) -> u32 {
    (threshold >> (128 - PREFIX_BITS)) as u32
}

/// Chooses the number of guide bits so that a cell's probability, `2^-bits`, is about 1/26 of that of the most likely
/// sample, `0.4 / spread`: about 1 % of all words then fall into cells with several thresholds, which lie in the tails.
fn guide_bits(spread: f64) -> u32 {
    (spread.max(1.0).log2().ceil() as u32 + 6).clamp(8, 18)
}

/// Builds the guide table of `2^bits` cells, in the format that the field `Table::cells` describes.
fn cells(thresholds: &[u128], bits: u32) -> Box<[u64]> {
    let mut below = 0;
    let cell = |number: u32| {
        let rest = &thresholds[below..];
        let inside =
            rest.iter().take_while(|t| prefix(**t) >> (PREFIX_BITS - bits) == number).count();
        let (bound, flag) = match (inside, rest.first()) {
            (0, _) | (_, None) => (u32::MAX, 0),
            (1, Some(only)) => (prefix(*only), 0),
            _ => (0, SEARCH_FLAG),
        };
        let cell = (u64::from(bound) << 32) | u64::from(below as u32 | flag);
        below += inside;
        cell
    };
    (0..1 << bits).map(cell).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Reference implementation that compares the full 128-bit word with every threshold.
    fn by_definition(tail: &[u128], word: u128) -> i64 {
        let k = tail.len() as i64;
        let below = tail.iter().filter(|t| **t <= word).count() as i64;
        let above = tail.iter().filter(|t| t.wrapping_neg() <= word).count() as i64;
        below + above - k
    }

    /// Returns the table's sample for a word, and the number of further 32-bit words that it consumed.
    fn sample_counting_words(table: &Table, word: u128) -> (i64, u32) {
        let mut read = 1;
        let value = table.value(prefix(word), &mut || {
            read += 1;
            (word >> (128 - 32 * read)) as u32
        });
        (value, read - 1)
    }

    fn words_near_thresholds(tail: &[u128]) -> impl Iterator<Item = u128> {
        let edges = tail.iter().flat_map(|t| [*t, t.wrapping_neg()]);
        edges.flat_map(|t| {
            let near = (-2..=2).map(move |d| t.wrapping_add_signed(d));
            near.chain([t ^ (1 << 96), t ^ (1 << 95), t | u128::MAX >> 32, t & !(u128::MAX >> 32)])
        })
    }

    #[test]
    fn agrees_with_the_definition_around_every_threshold() {
        // Thresholds that share the first 32, 64 and 96 bits, as in a real table's far tail.
        let tail = [3, 3, 9, 1 << 64, (1 << 64) + 1, 1 << 100, 5 << 110, 5 << 120, (1 << 127) - 7];
        for spread in [0.5, 100.0, 1e6] {
            let table = Table::new(&tail, spread);
            for word in
                words_near_thresholds(&tail).chain([0, 1, 1 << 126, u128::MAX - 1, u128::MAX])
            {
                let (value, _) = sample_counting_words(&table, word);
                assert_eq!(value, by_definition(&tail, word), "word {word:#034x}");
            }
        }
    }

    #[test]
    fn further_words_are_read_only_on_a_tie() {
        let table = Table::new(&[1 << 100, 1 << 126], 1.0);
        assert_eq!(sample_counting_words(&table, 12345 << 100), (-1, 0));
        assert_eq!(sample_counting_words(&table, 1 << 100), (-1, 3));
        assert_eq!(sample_counting_words(&table, (1 << 100) - 1), (-2, 0));
        // If the first 32 bits equal those of a threshold, all 128 bits are compared.
        assert_eq!(sample_counting_words(&table, (1 << 126) | 1), (0, 3));
        assert_eq!(sample_counting_words(&table, (1_u128 << 126).wrapping_neg() - 1), (0, 0));
        assert_eq!(sample_counting_words(&table, (1_u128 << 126).wrapping_neg()), (1, 3));
    }

    proptest! {
        #[test]
        fn agrees_with_the_definition(
            mut tail in prop::collection::vec(1..1_u128 << 127, 1..40),
            shifts in prop::collection::vec(0..120_u32, 40),
            words in prop::collection::vec(any::<u128>(), 20),
            spread in 0.5..2000.0_f64,
        ) {
            tail.iter_mut().zip(&shifts).for_each(|(t, s)| *t = (*t >> s).max(1));
            tail.sort_unstable();
            let table = Table::new(&tail, spread);
            for word in words.into_iter().chain(words_near_thresholds(&tail)) {
                prop_assert_eq!(sample_counting_words(&table, word).0, by_definition(&tail, word));
            }
        }
    }
}

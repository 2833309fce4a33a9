//! A bounded dictionary that assigns codes to the values of a column (see [`super::batch`]).
//!
//! Two values share a code only if they are bit-identical, so no row affects how another is read. If a lookup misses a
//! value that already has a code, the value gets a second code, which costs time but changes no result. Probing stops
//! after a few slots, so values that are crafted to collide are no slower than values that all differ. The dictionary
//! does not interpret values.

use super::batch::{EncodedColumn, MAX_BATCH_ROWS};
use super::row::Row;
use crate::prefetch::prefetch;

/// The code of a missing cell.
pub(crate) const MISSING: u32 = 0;

/// Maximum entries per column when at most `FEW_COLUMNS` columns are read; otherwise the limit is `MAX_BATCH_ROWS`. The
/// limit takes only these two values because resetting a full dictionary takes measurable time. If the limit differed
/// for every number of columns, a researcher could vary that number and infer a column's cardinality from the timing.
const MAX_ENTRIES: usize = 1 << 16;
const FEW_COLUMNS: usize = 8;

/// The storage allowance for long texts, in bytes per allowed entry.
const BYTES_PER_VALUE: usize = 32;

/// Maximum slots probed per lookup.
const MAX_PROBES: usize = 8;

/// The initial number of slots, a power of two.
const INITIAL_SLOTS: usize = 1 << 11;

/// The bits of a slot that hold the code. The rest hold a tag from the key's hash, which avoids most key comparisons.
const CODE_MASK: u32 = (1 << 17) - 1;
const _: () = assert!(MAX_ENTRIES + MAX_BATCH_ROWS < CODE_MASK as usize);

/// Maximum length of a text that is stored inline in its key, with the text's length in the key's most significant
/// byte.
const MAX_INLINE_BYTES: usize = 15;

/// The multiplier for Fibonacci hashing: 2^64 divided by the golden ratio (Knuth, The Art of Computer Programming 3,
/// 6.4).
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

/// The codes of one column, whose values are either all numbers or all texts.
#[derive(Debug)]
pub struct Dictionary {
    /// An open-addressing hash table of codes. [`MISSING`] marks a free slot.
    slots: Vec<u32>,
    /// The codes of keys below `2 * max_entries`, indexed by key. A lookup here takes one memory access instead of two.
    small_integer_codes: Vec<u32>,
    /// The key of each code: a number's bits, a short text, or a long text's end offset in `long_texts` (high half) and
    /// hash (low half).
    keys: Vec<u128>,
    /// The long texts, each followed by its length.
    long_texts: Vec<u8>,
    max_entries: usize,
}

/// A free slot for a key, and the hash tag to store in it.
type FreeSlot = (usize, u32);

impl Dictionary {
    /// Creates the dictionary for one of `width` columns.
    #[inline]
    pub fn new(width: usize) -> Self {
        let max_entries = if width <= FEW_COLUMNS { MAX_ENTRIES } else { MAX_BATCH_ROWS };
        let (small, keys, long) = Default::default();
        Self {
            slots: vec![MISSING; INITIAL_SLOTS],
            small_integer_codes: small,
            keys,
            long_texts: long,
            max_entries,
        }
    }

    /// Starts a batch. The dictionary is reset if it is full or `reset` is true.
    #[inline]
    pub fn start(&mut self, column: &mut EncodedColumn, reset: bool) {
        if reset || self.is_full() {
            self.slots.fill(MISSING);
            self.small_integer_codes.clear();
            self.keys.clear();
            self.long_texts.clear();
        }
        column.start(self.keys.len());
        // Reserve the first code for `MISSING`, with a placeholder key.
        if self.keys.is_empty() {
            self.keys.push(0);
            column.new_cells.push();
        }
    }

    /// Returns whether the next batch will reset the dictionary.
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.keys.len() > self.max_entries
            || self.long_texts.len() > self.max_entries * BYTES_PER_VALUE
    }

    /// Returns the code of the value with these bits. For a new value, `write_cell` writes its cell at the given
    /// position of `new_cells`.
    #[inline(always)]
    pub(crate) fn code(
        &mut self,
        bits: u128,
        new_cells: &mut Row,
        write_cell: impl FnOnce(&mut Row, usize),
    ) -> u32 {
        if bits < 2 * self.max_entries as u128 {
            let known = self
                .small_integer_codes
                .get(bits as usize)
                .copied()
                .filter(|code| *code != MISSING);
            return known.unwrap_or_else(|| self.insert_key(bits, None, new_cells, write_cell));
        }
        match self.find(bits, |key| key == bits) {
            Ok(code) => code,
            Err(slot) => self.insert_key(bits, slot, new_cells, write_cell),
        }
    }

    /// Like [`Dictionary::code`], for the text in the first `length` bytes.
    #[inline(always)]
    pub fn code_of_text(
        &mut self,
        (bytes, length): (&[u8], usize),
        new_cells: &mut Row,
        write_cell: impl FnOnce(&mut Row, usize),
    ) -> u32 {
        if length > MAX_INLINE_BYTES {
            return self.code_of_long(bytes.get(..length).unwrap_or(bytes), new_cells, write_cell);
        }
        let text = first_bytes(bytes) & ((1 << (8 * length)) - 1);
        self.code(text | (length as u128) << (8 * MAX_INLINE_BYTES), new_cells, write_cell)
    }

    /// Returns the code of a text that is too long to be stored in its key.
    #[inline]
    fn code_of_long(
        &mut self,
        text: &[u8],
        new_cells: &mut Row,
        write_cell: impl FnOnce(&mut Row, usize),
    ) -> u32 {
        let words = text.as_chunks().0.iter().chain(text.last_chunk());
        let hash = words.fold(text.len() as u64, |hash, word| {
            (hash.rotate_left(23) ^ u64::from_le_bytes(*word)).wrapping_mul(GOLDEN)
        });
        let length = text.len().to_le_bytes();
        let is_same = |key: u128| {
            let stored = || {
                self.long_texts
                    .get(..((key & !LONG_TEXT_TAG) >> 64) as usize)?
                    .strip_suffix(&length)
            };
            is_long(key)
                && key as u64 == hash
                && stored().is_some_and(|stored| stored.ends_with(text))
        };
        let key = LONG_TEXT_TAG | u128::from(hash);
        self.find(key, is_same).unwrap_or_else(|slot| {
            self.long_texts.extend_from_slice(text);
            self.long_texts.extend_from_slice(&length);
            self.insert_key(
                key | (self.long_texts.len() as u128) << 64,
                slot,
                new_cells,
                write_cell,
            )
        })
    }

    /// Loads into the cache the slots that [`Dictionary::code`] reads for these values. The slots of a column with many
    /// distinct values, such as identifiers, do not stay in the cache. Small integers are looked up without a slot.
    #[inline]
    pub(crate) fn prefetch(&self, values: impl Iterator<Item = u128>) {
        let hashed = values.filter(|bits| *bits >= 2 * self.max_entries as u128);
        let slots = hashed.map(|bits| self.first_slot(hash_key(bits)));
        prefetch(&self.slots, slots, |slot| (*slot).into());
    }

    #[inline(always)]
    fn first_slot(&self, hash: u64) -> usize {
        (hash >> (u64::BITS - self.slots.len().trailing_zeros())) as usize
    }

    /// Returns the code with a matching key. Otherwise the error holds a free slot, if probing found one.
    #[inline(always)]
    fn find(&self, key: u128, is_same: impl Fn(u128) -> bool) -> Result<u32, Option<FreeSlot>> {
        let hash = hash_key(key);
        let (first, tag) = (self.first_slot(hash), hash as u32 & !CODE_MASK);
        for probe in 0..MAX_PROBES {
            let slot = (first + probe) & (self.slots.len() - 1);
            let found = self.slots.get(slot).copied().unwrap_or(MISSING);
            let code = found & CODE_MASK;
            if found & !CODE_MASK == tag
                && code != MISSING
                && self.keys.get(code as usize).is_some_and(|key| is_same(*key))
            {
                return Ok(code);
            }
            if found == MISSING {
                return Err(Some((slot, tag)));
            }
        }
        Err(None)
    }

    #[inline(never)]
    fn insert_key(
        &mut self,
        key: u128,
        slot: Option<FreeSlot>,
        new_cells: &mut Row,
        write_cell: impl FnOnce(&mut Row, usize),
    ) -> u32 {
        let code = self.keys.len() as u32;
        self.keys.push(key);
        self.fill_slot(slot, code);
        if key < 2 * self.max_entries as u128 {
            self.small_integer_codes
                .resize(self.small_integer_codes.len().max(key as usize + 1), MISSING);
            self.small_integer_codes
                .get_mut(key as usize)
                .into_iter()
                .for_each(|small| *small = code);
        }
        // Keep the load factor at or below one third.
        if 3 * self.keys.len() > self.slots.len() {
            self.grow();
        }
        let at = new_cells.push();
        write_cell(new_cells, at);
        code
    }

    #[inline]
    fn fill_slot(&mut self, free: Option<FreeSlot>, code: u32) {
        if let Some((slot, tag)) = free
            && let Some(slot) = self.slots.get_mut(slot)
        {
            *slot = tag | code;
        }
    }

    #[inline]
    fn grow(&mut self) {
        self.slots = vec![MISSING; 2 * self.slots.len()];
        for code in 1..self.keys.len() {
            let slot = self.keys.get(code).and_then(|key| self.find(*key, |_| false).err()?);
            self.fill_slot(slot, code as u32);
        }
    }
}

/// The marker in the most significant byte of a long text's key.
const LONG_TEXT_TAG: u128 = 0xff << (8 * MAX_INLINE_BYTES);

#[inline(always)]
fn is_long(key: u128) -> bool {
    key >= LONG_TEXT_TAG
}

/// Returns the first sixteen bytes as a little-endian integer, padded with zeros.
#[inline(always)]
fn first_bytes(bytes: &[u8]) -> u128 {
    match bytes.first_chunk() {
        Some(bytes) => u128::from_le_bytes(*bytes),
        None => bytes.iter().rev().fold(0, |number, byte| number << 8 | u128::from(*byte)),
    }
}

#[inline(always)]
fn hash_key(key: u128) -> u64 {
    let high = if is_long(key) { 0 } else { (key >> 64) as u64 };
    let bits = key as u64 ^ high.wrapping_mul(GOLDEN);
    (bits ^ bits >> 32).wrapping_mul(GOLDEN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Number;

    #[test]
    fn each_code_identifies_one_text_and_memory_is_bounded() {
        let (mut dictionary, mut column) = (Dictionary::new(1000), EncodedColumn::default());
        let (mut texts, mut resets) = (Vec::new(), 0);
        for batch in 0..40 {
            dictionary.start(&mut column, false);
            resets += usize::from(column.known_codes == 0);
            // Texts that share a prefix or suffix, or differ only in zero bytes, with lengths on both sides of
            // `MAX_INLINE_BYTES`.
            let text = |row: usize| match row % 4 {
                0 => "\0".repeat(row % 41 + 1),
                1 => format!("{}{}", "x".repeat(row % 19), row * batch),
                2 => format!("{}{}", row * batch, "x".repeat(row % 19)),
                _ => "y".repeat(row % 41 + 1),
            };
            let rows: Vec<String> = (0..1000).map(text).collect();
            for (row, text) in rows.iter().enumerate() {
                let padded = format!("{text}{}", "z".repeat(row % 20));
                let write_cell = |row: &mut Row, at| row.set_text(at, text.as_bytes());
                let text = (padded.as_bytes(), text.len());
                column.codes.push(dictionary.code_of_text(text, &mut column.new_cells, write_cell));
            }
            column.update(&mut texts, |at| column.new_cells.untrimmed_text(at).to_vec());
            for (code, text) in column.codes.iter().zip(&rows) {
                assert_eq!(texts[*code as usize], text.as_bytes());
            }
            // At most 500 rows have a text that depends on the batch. The other rows repeat 2 * 41 texts.
            assert!(column.new_cells.len() < 600, "repeated texts must reuse their codes");
            assert!(texts.len() <= MAX_BATCH_ROWS + 1000);
        }
        assert!(resets > 2, "{resets}");
    }

    #[test]
    fn numbers_keep_their_codes_until_the_dictionary_is_reset() {
        let (mut dictionary, mut column) = (Dictionary::new(1000), EncodedColumn::default());
        let (mut by_code, mut new_cells) = (Vec::new(), Vec::new());
        for distinct_count in [100, 100, MAX_BATCH_ROWS, MAX_BATCH_ROWS, 100, 100] {
            dictionary.start(&mut column, false);
            // The factor 128 spreads the numbers over both the direct lookup table and the hash table.
            let numbers = (0..MAX_BATCH_ROWS).map(|row| (row % distinct_count * 128) as i64);
            for number in numbers.clone() {
                let write_cell = |row: &mut Row, at| row.set_integer(at, number);
                column.codes.push(dictionary.code(
                    number as u128,
                    &mut column.new_cells,
                    write_cell,
                ));
            }
            column.update(&mut by_code, |at| column.new_cells.number(at));
            let expected = numbers.map(|number| Number::Finite(number as f64));
            assert!(column.lookup_rows(&by_code, Number::Invalid).eq(expected));
            new_cells.push(column.new_cells.len());
        }
        // The dictionary is empty at the start of the first, fourth and fifth batches, so these also deliver the cell
        // for the code `MISSING`.
        assert_eq!(new_cells, [101, 0, MAX_BATCH_ROWS - 100, MAX_BATCH_ROWS + 1, 101, 0]);
    }
}

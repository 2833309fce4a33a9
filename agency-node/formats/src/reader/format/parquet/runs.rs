//! Decodes the dictionary indices in dictionary-encoded pages, because the Parquet library does not expose those
//! indices.
//!
//! Definition levels and indices use the RLE/bit-packing hybrid (Parquet's "Encodings", RLE = 3). This module never
//! sees the dictionary values to which the indices refer. The library handles all other pages, such as those with
//! another encoding, repetition levels or an invalid bit width.

use ::parquet::basic::Encoding;
use ::parquet::column::page::Page;

/// The unread part of a dictionary-encoded page.
pub(super) struct IndexPage {
    /// The definition level of a non-null row. If it is 0, no row is null and the page has no levels.
    level: i16,
    levels: Runs,
    indices: Runs,
    /// The maximum number of non-null rows.
    max_present: usize,
}

/// A decoder for runs of integers of `width` bits, at most 32.
struct Runs {
    /// The encoded bytes, padded with eight zero bytes so that a whole 64-bit word can be read at any offset.
    bytes: Vec<u8>,
    width: usize,
    /// The current run. `remaining_values` counts its undecoded values, and `next` is the byte offset of the next run.
    run: Run,
    remaining_values: usize,
    next: usize,
}

enum Run {
    Repeated(u32),
    /// A bit-packed run, with the bit offset of its next value.
    Packed(usize),
}

/// Bit-packed integers of `width` bits, starting at the offset `bit`.
struct Packed<'a> {
    bytes: &'a [u8],
    width: usize,
    bit: usize,
}

const WORD: usize = size_of::<u64>();

impl IndexPage {
    /// Opens a dictionary-encoded data page of a scalar column whose maximum definition level is `level`. Returns
    /// `None` for any other page.
    pub(super) fn from_page(page: &Page, level: i16) -> Option<Self> {
        let ((levels, values), nulls) = match page {
            Page::DataPage { buf, .. } if level == 0 => (buf.split_at_checked(0)?, 0),
            Page::DataPage { buf, def_level_encoding: Encoding::RLE, .. } => {
                let (length, rest) = buf.split_first_chunk()?;
                (rest.split_at_checked(u32::from_le_bytes(*length) as usize)?, 0)
            }
            Page::DataPageV2 {
                buf,
                def_levels_byte_len,
                rep_levels_byte_len: 0,
                num_nulls,
                ..
            } => (buf.split_at_checked(*def_levels_byte_len as usize)?, *num_nulls),
            _ => return None,
        };
        let uses_dictionary =
            matches!(page.encoding(), Encoding::PLAIN_DICTIONARY | Encoding::RLE_DICTIONARY);
        let (width, indices) =
            values.split_first().filter(|(width, _)| uses_dictionary && **width <= 32)?;
        Some(Self {
            level,
            levels: Runs::new(levels, (i16::BITS - level.leading_zeros()) as usize),
            indices: Runs::new(indices, usize::from(*width)),
            max_present: page.num_values().checked_sub(nulls)? as usize,
        })
    }

    /// Decodes the next rows' levels, and maps the index of each non-null row through `code`. Returns `None` if the
    /// page is corrupt or `code` returns `None`.
    pub(super) fn read(
        &mut self,
        rows: usize,
        (levels, codes): (&mut Vec<i16>, &mut Vec<u32>),
        mut code: impl FnMut(u32) -> Option<u32>,
    ) -> Option<()> {
        let mut present = rows;
        if self.level > 0 {
            levels.resize(rows, 0);
            self.levels.read(levels, |level| level as i16)?;
            // A batch is small enough for a 16-bit sum, which vectorises well.
            present =
                levels.iter().map(|level| u16::from(*level == self.level)).sum::<u16>().into();
        }
        codes.resize(present, 0);
        // Two simple loops are faster than one that both unpacks and maps.
        self.indices.read(codes, |index| index)?;
        for index in codes {
            *index = code(*index)?;
        }
        (present <= self.max_present).then_some(())
    }
}

impl Runs {
    fn new(bytes: &[u8], width: usize) -> Self {
        Self {
            bytes: [bytes, &[0; WORD]].concat(),
            width,
            run: Run::Repeated(0),
            remaining_values: 0,
            next: 0,
        }
    }

    /// Fills `out` with the next values, mapped through `convert`.
    #[inline(never)]
    fn read<T: Copy>(&mut self, mut out: &mut [T], convert: impl Fn(u32) -> T) -> Option<()> {
        let width = self.width;
        while !out.is_empty() {
            while self.remaining_values == 0 {
                self.next_run()?;
            }
            let run_output = out.split_off_mut(..self.remaining_values.min(out.len()))?;
            self.remaining_values -= run_output.len();
            match &mut self.run {
                Run::Repeated(number) => run_output.fill(convert(*number)),
                Run::Packed(bit) => {
                    let packed = Packed { bytes: &self.bytes, width, bit: *bit };
                    *bit += run_output.len() * width;
                    // A word holds 57 bits at any bit offset within its first byte.
                    match width {
                        0..=7 => packed.unpack::<8, T>(run_output, &convert),
                        8..=14 => packed.unpack::<4, T>(run_output, &convert),
                        15..=28 => packed.unpack::<2, T>(run_output, &convert),
                        _ => packed.unpack::<1, T>(run_output, &convert),
                    }?;
                }
            }
        }
        Some(())
    }

    /// Reads a run header: a varint whose lowest bit is set for a bit-packed run.
    fn next_run(&mut self) -> Option<()> {
        let rest = self.bytes.get(self.next..self.bytes.len() - WORD)?;
        let length = 1 + rest.iter().take(5).position(|byte| *byte < 0x80)?;
        let (header, rest) = rest.split_at_checked(length)?;
        let header = header.iter().rev().fold(0, |all, byte| all << 7 | u64::from(byte & 0x7f));
        let (is_packed, start) = (header & 1 == 1, self.next + length);
        // A bit-packed run's header counts groups of eight values. A header of 0 ends the data, because some writers
        // pad pages with zeros.
        let count = u32::try_from(if is_packed { header / 2 * 8 } else { header / 2 });
        let count = count.ok().filter(|_| header > 0)? as usize;
        let size =
            if is_packed { (count / 8).checked_mul(self.width)? } else { self.width.div_ceil(8) };
        (self.run, self.remaining_values) = if is_packed && self.width > 0 {
            // Some writers cut the last run short.
            (Run::Packed(start * 8), count.min(rest.len() * 8 / self.width))
        } else {
            let number =
                rest.get(..size)?.iter().rev().fold(0, |all, byte| all << 8 | u32::from(*byte));
            (u64::from(number) >> self.width == 0).then_some((Run::Repeated(number), count))?
        };
        self.next = start.saturating_add(size);
        Some(())
    }
}

impl Packed<'_> {
    /// Fills `out`, taking `N` values from each word.
    #[inline]
    fn unpack<const N: usize, T>(self, out: &mut [T], convert: &impl Fn(u32) -> T) -> Option<()> {
        let Self { bytes, width, mut bit } = self;
        let mask = (1_u64 << width) - 1;
        let mut fill = |slots: &mut [T]| {
            let mut bits = word(bytes, bit / 8)? >> (bit % 8);
            bit += slots.len() * width;
            for slot in slots {
                *slot = convert((bits & mask) as u32);
                bits >>= width;
            }
            Some(())
        };
        let (groups, rest) = out.as_chunks_mut::<N>();
        groups.iter_mut().try_for_each(|group| fill(group))?;
        fill(rest)
    }
}

#[inline]
fn word(bytes: &[u8], at: usize) -> Option<u64> {
    bytes.get(at..)?.first_chunk().copied().map(u64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(bytes: &[u8], width: usize, count: usize) -> Option<Vec<u32>> {
        let (mut runs, mut out) = (Runs::new(bytes, width), vec![9; count]);
        // Read in chunks that end in the middle of runs and bytes.
        out.chunks_mut(11).try_for_each(|chunk| runs.read(chunk, |number| number))?;
        Some(out)
    }

    #[test]
    fn runs_of_every_bit_width_decode_without_reading_past_the_end() {
        for width in 0..=32_usize {
            let max_value = ((1_u64 << width) - 1) as u32;
            let packed: Vec<u32> =
                (0..24_u32).map(|at| at.wrapping_mul(0x9e37_79b9) & max_value).collect();
            let bit = |at: usize| (packed[at / width] >> (at % width)) as u8 & 1;
            let byte = |at: usize| {
                (0..8).map(|bit_index| bit(8 * at + bit_index) << bit_index).sum::<u8>()
            };
            // Three groups of eight bit-packed values, then the maximum value repeated 200 times. The run headers are
            // `7 = 3 << 1 | 1` and `[0x90, 3]`, the varint of `200 << 1`.
            let mut bytes = vec![7];
            bytes.extend((0..3 * width).map(byte).chain([0x90, 3]));
            bytes.extend(&max_value.to_le_bytes()[..width.div_ceil(8)]);
            assert_eq!(
                numbers(&bytes, width, 224),
                Some([packed.clone(), vec![max_value; 200]].concat())
            );
            assert_eq!(numbers(&bytes, width, 225), None);
            assert_eq!(numbers(&bytes[..=width], width, 8).as_deref(), Some(&packed[..8]));
            assert_eq!(numbers(&bytes[..=width], width, 9).is_some(), width == 0);
        }
    }

    #[test]
    fn damaged_runs_are_refused() {
        let too_long = [0xff, 0xff, 0xff, 0xff, 0x7f, 1];
        // In order: no header, a header of 0, a run without its value, a value that exceeds 3 bits, a truncated header,
        // a header that never ends, and a count that exceeds 32 bits.
        for bytes in [&[][..], &[0, 2, 1], &[2], &[2, 8], &[0x82], &[0x80; 12], &too_long] {
            assert_eq!(numbers(bytes, 3, 1), None, "{bytes:?}");
        }
    }
}

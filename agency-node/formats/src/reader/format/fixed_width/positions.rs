//! Whether the positions of a layout count characters or bytes. Programs differ in this, and the two readings differ
//! after the first letter that takes several bytes.
//!
//! One line must not decide how others are read. Bytes are therefore inferred only if every line on which the readings
//! differ shows them by its own length, and one line that disagrees can only lead to a question.

use std::io::Read;
use std::path::Path;

use super::FixedWidthTable;
use super::layout::Positions;
use crate::error::DataError;
use crate::reader::format::container::io_error;
use crate::{Format, ReadOptions, open_unpacked};

/// Maximum number of lines of each kind whose fields are compared.
const MAX_COMPARED_LINES: usize = 1000;

/// What the lines of a file show about the unit of its positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PositionEvidence {
    /// Both units give the same fields, or the file is not fixed-width text.
    Irrelevant,
    /// The lines agree on a unit.
    Clear(Positions),
    /// The table's owner has to decide.
    Unclear {
        /// The first line that the two units read differently.
        line: u64,
    },
}

impl PositionEvidence {
    /// Reads a whole file of fixed-width text.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn collect(path: &Path, options: &ReadOptions) -> Result<Self, DataError> {
        let is_fixed = options.format == Format::Fixed && path.is_file();
        let Some(layout) = options.part.layout.clone().filter(|_| is_fixed) else {
            return Ok(Self::Irrelevant);
        };
        let bytes = open_unpacked(path, &options.part)?.bytes;
        FixedWidthTable::new(bytes, layout, options).weigh_positions().map_err(io_error(path))
    }

    /// Returns the problem of [`PositionEvidence::Unclear`].
    pub fn problem(line: u64) -> String {
        format!(
            "line {line} has letters of several bytes, and the layout's positions may count bytes or characters"
        )
    }
}

impl<R: Read> FixedWidthTable<R> {
    fn weigh_positions(mut self) -> std::io::Result<PositionEvidence> {
        // For each field, the set of the shapes that it has in lines on which both units agree.
        let (mut known, mut plain_lines) = (vec![0; self.layout.0.len()], 0);
        let (mut differing, mut first_line) = (Vec::new(), None);
        let record_length = self.layout.record_length();
        let (mut lines, mut fitting_bytes, mut fitting_characters) = (0_u64, 0_u64, 0_u64);
        while let Some(defect) = self.read_line()? {
            let is_known = self.text.is_ascii() && plain_lines >= MAX_COMPARED_LINES;
            if is_known || defect == Some(super::NO_LINE_BREAKS) || self.line <= self.lines_above {
                continue;
            }
            let [by_characters, by_bytes] = [Positions::Characters, Positions::Bytes].map(|unit| {
                self.measure(unit);
                let fields = self.layout.0.iter().map(|span| self.padded_field(span).to_vec());
                fields.collect::<Vec<_>>()
            });
            if by_characters.iter().zip(&by_bytes).all(|(a, b)| a.trim_ascii() == b.trim_ascii()) {
                plain_lines += 1;
                known.iter_mut().zip(&by_bytes).for_each(|(set, field)| *set |= shape(field));
                continue;
            }
            first_line.get_or_insert(self.line);
            lines += 1;
            fitting_bytes += u64::from(self.length() == record_length);
            self.measure(Positions::Characters);
            fitting_characters += u64::from(self.length() == record_length);
            if differing.len() < MAX_COMPARED_LINES {
                let shapes =
                    |fields: Vec<Vec<u8>>| fields.iter().map(|f| shape(f)).collect::<Vec<_>>();
                differing.push([by_characters, by_bytes].map(shapes));
            }
        }
        let Some(line) = first_line else { return Ok(PositionEvidence::Irrelevant) };
        let count_odd =
            |shapes: &[u32]| shapes.iter().zip(&known).filter(|(s, set)| *s & *set == 0).count();
        let (odd_by_characters, odd_by_bytes) =
            differing.iter().fold((0, 0), |(c, b), [characters, bytes]| {
                (c + count_odd(characters), b + count_odd(bytes))
            });
        // A line whose trailing blanks were trimmed can fit in bytes by chance. Two lines that fit in characters outweigh
        // such lines; a single one does not, because it would then decide how the others are read.
        let suggests_characters = fitting_bytes == 0 || fitting_characters >= 2;
        Ok(if fitting_bytes == lines && odd_by_bytes <= odd_by_characters {
            PositionEvidence::Clear(Positions::Bytes)
        } else if suggests_characters && odd_by_characters <= odd_by_bytes {
            PositionEvidence::Clear(Positions::Characters)
        } else {
            PositionEvidence::Unclear { line }
        })
    }
}

/// Classifies a field by its padding and content, and returns its class as one bit. A shifted field changes its class.
fn shape(field: &[u8]) -> u32 {
    let text = field.trim_ascii();
    let traits = [
        field.first().is_none_or(|byte| *byte == b' '),
        text.iter().any(u8::is_ascii_digit) && field.last() == Some(&b' '),
        text.iter().all(|byte| byte.is_ascii_digit() || b"+-.,".contains(byte)),
        text.is_empty(),
        std::str::from_utf8(text).is_err(),
    ];
    1 << traits.into_iter().fold(0, |class, has_trait| 2 * class + u32::from(has_trait))
}

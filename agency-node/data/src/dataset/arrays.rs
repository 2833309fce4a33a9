//! Storage of a column of arrays. Each chunk of records takes the fewest bytes per element that lose nothing, so that
//! pictures of bytes need no more memory than in their file.

use half::f16;

use super::Dataset;
use super::stored::StoredRows;
use crate::source::exact_bytes;

/// Elements per chunk, unless one record has more.
const ELEMENTS_PER_CHUNK: usize = 1 << 16;

/// Arrays with equally many elements.
pub(super) struct Arrays {
    width: usize,
    rows_per_chunk: usize,
    /// Elements are clamped when they are read, because a bound may not fit the chunk's type.
    bounds: (f32, f32),
    /// The number of channels, if the model reads the arrays as pixels.
    channels: Option<usize>,
    chunks: Vec<Chunk>,
    /// The records after the last full chunk.
    open: Vec<f32>,
    /// The store that holds all records instead, if there is one.
    pub(super) stored: Option<StoredRows>,
}

/// The elements of consecutive records.
enum Chunk {
    Bytes(Whole<u8>),
    Shorts(Whole<u16>),
    Halves(Vec<f16>),
    Floats(Vec<f32>),
}

/// Whole numbers, as their distances from the smallest.
struct Whole<T> {
    lowest: f32,
    /// The code of a missing element, if there is any.
    missing: Option<T>,
    codes: Vec<T>,
}

impl Dataset {
    /// Returns how many rows to pass to a trainer at once: see [`rows_per_call`](crate::sums::rows_per_call).
    #[must_use]
    pub fn rows_per_call(&self) -> usize {
        let words = self.words.as_ref().map_or(0, |_| self.input_width);
        crate::sums::rows_per_call(words + self.arrays.iter().map(Arrays::width).sum::<usize>())
    }
}

impl Arrays {
    /// Creates empty storage. `bounds` must be in ascending order.
    pub(super) fn new(width: usize, bounds: (f32, f32), channels: Option<usize>) -> Self {
        let rows_per_chunk = (ELEMENTS_PER_CHUNK / width.max(1)).max(1);
        Self {
            width,
            rows_per_chunk,
            bounds,
            channels,
            chunks: Vec::new(),
            open: Vec::new(),
            stored: None,
        }
    }

    /// Stops clamping the elements.
    pub(super) fn remove_bounds(&mut self) {
        self.bounds = (f32::MIN, f32::MAX);
    }

    /// Number of elements in a record.
    pub(super) fn width(&self) -> usize {
        self.width
    }

    /// Appends a record, which must have `width` elements.
    pub(super) fn push(&mut self, elements: &[f32]) {
        if let Some(stored) = &mut self.stored {
            return stored.push(elements);
        }
        self.open.extend_from_slice(elements);
        if self.open.len() == self.rows_per_chunk * self.width {
            self.chunks.push(Chunk::new(&self.open));
            self.open.clear();
        }
    }

    /// Appends a record's elements to `out`, clamped to the bounds and NaN where missing. Pixels are then converted
    /// as `data.arrays_as_pixels` describes.
    ///
    /// # Panics
    /// If there is no such record.
    pub(super) fn write(&self, row: usize, out: &mut Vec<f32>) {
        let (first, start) = (row % self.rows_per_chunk * self.width, out.len());
        match (&self.stored, self.chunks.get(row / self.rows_per_chunk)) {
            (Some(stored), _) => stored.write(row, out),
            (None, Some(chunk)) => chunk.write(first, self.width, out),
            (None, None) => out.extend_from_slice(&self.open[first..first + self.width]),
        }
        let (min, max) = self.bounds;
        out[start..].iter_mut().for_each(|element| *element = element.clamp(min, max));
        if let Some(channels) = self.channels {
            let (planes, span) = (out[start..].to_vec(), f64::from(max) - f64::from(min));
            for (channel, plane) in planes.chunks((self.width / channels).max(1)).enumerate() {
                let pixels = &mut out[start + channel..];
                for (at, element) in plane.iter().enumerate() {
                    // The maximum turns NaN into 0.
                    pixels[at * channels] =
                        ((f64::from(*element) - f64::from(min)) / span).max(0.0) as f32;
                }
            }
        }
    }

    /// Keeps the records for which `is_retained` is true. Each chunk is freed once it has been copied.
    pub(super) fn retain(&mut self, is_retained: &[bool]) {
        if let Some(stored) = &mut self.stored {
            return stored.retain(is_retained);
        }
        let open = Chunk::Floats(std::mem::take(&mut self.open));
        let chunks = std::mem::take(&mut self.chunks).into_iter().chain([open]);
        let mut elements = Vec::new();
        for (chunk, flags) in chunks.zip(is_retained.chunks(self.rows_per_chunk)) {
            for row in (0..flags.len()).filter(|row| flags[*row]) {
                elements.clear();
                chunk.write(row * self.width, self.width, &mut elements);
                self.push(&elements);
            }
        }
    }
}

impl Chunk {
    fn new(elements: &[f32]) -> Self {
        if let Some(codes) = exact_bytes(elements) {
            return Self::Bytes(Whole { lowest: 0.0, missing: None, codes });
        }
        let halves = || {
            let is_half = |v: &f32| v.is_nan() || f16::from_f32(*v).to_f32() == *v;
            elements
                .iter()
                .all(is_half)
                .then(|| elements.iter().map(|v| f16::from_f32(*v)).collect())
        };
        let lowest = elements.iter().copied().fold(f32::INFINITY, f32::min);
        (Whole::new(elements, lowest, |distance| distance as u8).map(Self::Bytes))
            .or_else(|| Whole::new(elements, lowest, |distance| distance as u16).map(Self::Shorts))
            .or_else(|| halves().map(Self::Halves))
            .unwrap_or_else(|| Self::Floats(elements.to_vec()))
    }

    fn write(&self, first: usize, count: usize, out: &mut Vec<f32>) {
        match self {
            Self::Bytes(Whole { lowest, missing: None, codes }) => {
                out.extend(codes[first..][..count].iter().map(|code| lowest + f32::from(*code)));
            }
            Self::Bytes(whole) => {
                out.extend(whole.codes[first..][..count].iter().map(|c| whole.get(*c)))
            }
            Self::Shorts(whole) => {
                out.extend(whole.codes[first..][..count].iter().map(|c| whole.get(*c)))
            }
            Self::Halves(halves) => out.extend(halves[first..][..count].iter().map(|v| v.to_f32())),
            Self::Floats(floats) => out.extend_from_slice(&floats[first..][..count]),
        }
    }
}

impl<T: Copy + PartialEq + Into<f32>> Whole<T> {
    /// Returns `None` unless every element is restored bit for bit, so that no record's value depends on its
    /// neighbours. `to_code` must saturate.
    fn new(elements: &[f32], lowest: f32, to_code: impl Fn(f32) -> T) -> Option<Self> {
        let missing = elements.iter().any(|v| v.is_nan()).then(|| to_code(f32::INFINITY));
        let code = |v: &f32| to_code(if v.is_nan() { f32::INFINITY } else { v - lowest });
        let whole = Self { lowest, missing, codes: Vec::new() };
        let is_exact = |v: &f32| v.is_nan() || whole.get(code(v)).to_bits() == v.to_bits();
        let are_exact = elements.iter().all(is_exact);
        are_exact.then(|| Self { codes: elements.iter().map(code).collect(), ..whole })
    }

    fn get(&self, code: T) -> f32 {
        if self.missing == Some(code) { f32::NAN } else { self.lowest + Into::<f32>::into(code) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_round_trip_in_the_narrowest_type() {
        let nan = f32::NAN;
        for (pattern, expected_bytes) in [
            ([0.0, 255.0, 7.0], 1),
            ([-128.0, 126.0, nan], 1),
            ([nan, nan, nan], 1),
            ([0.0, 255.0, nan], 2),
            ([-32768.0, 32767.0, 0.0], 2),
            ([0.5, -0.0, nan], 2),
            ([0.1, 1.0, nan], 4),
            ([0.0, 65536.0, 1.0], 4),
        ] {
            let (width, rows) = (1000, 200);
            let record = |row: usize| Vec::from_iter((0..width).map(|at| pattern[(row + at) % 3]));
            let mut arrays = Arrays::new(width, (-1e6, 200.5), None);
            (0..rows).for_each(|row| arrays.push(&record(row)));
            let bytes = match arrays.chunks[0] {
                Chunk::Bytes(_) => 1,
                Chunk::Shorts(_) | Chunk::Halves(_) => 2,
                Chunk::Floats(_) => 4,
            };
            assert_eq!(bytes, expected_bytes, "{pattern:?}");
            arrays.retain(&Vec::from_iter((0..rows).map(|row| row % 2 == 1)));
            for row in 0..rows / 2 {
                let mut found = Vec::new();
                arrays.write(row, &mut found);
                let wanted =
                    record(2 * row + 1).into_iter().map(|v| v.clamp(-1e6, 200.5).to_bits());
                assert!(found.iter().map(|v| v.to_bits()).eq(wanted), "{pattern:?} {row}");
            }
        }
    }
}

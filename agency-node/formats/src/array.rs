//! Reads a cell as an array: a list of Parquet, a record of a NumPy file, an array of JSON lines, or a text such as
//! `[[0.5, -1], [null, 2]]` in any format. A vector is an array of one dimension without gaps.
//!
//! Elements are 32-bit floats in C order, and NaN where missing. The result depends on that cell alone.

use std::borrow::Cow;
use std::io::Write as _;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use tributary_value::array::{MAX_ARRAY_DIMENSIONS, count_elements};
use tributary_value::matching::is_missing;

use super::row::{Cell, Number, Row};

/// Why a cell is not a usable array.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ArrayProblem {
    /// The cell is empty, marks a missing value, or is an empty list.
    Missing,
    /// The cell is not a rectangular array of numbers, or has the wrong shape.
    Invalid,
}

impl Row {
    /// Appends the elements of the cell `at` to `out`, and returns their shape. In a text they may be separated by
    /// commas or, as NumPy prints them, by white space.
    ///
    /// # Errors
    /// If the cell is no array. `out` may then have grown.
    pub fn read_array(&self, at: usize, out: &mut Vec<f32>) -> Result<Vec<u32>, ArrayProblem> {
        if let Some((shape, elements)) = self.array(at) {
            out.extend_from_slice(elements);
            return if elements.is_empty() {
                Err(ArrayProblem::Invalid)
            } else {
                Ok(shape.to_vec())
            };
        }
        let text = match (self.list(at), self.cell(at)) {
            (Some(json), _) => json,
            (_, Cell::Missing) => return Err(ArrayProblem::Missing),
            (_, Cell::Text(text)) if is_missing(text) => return Err(ArrayProblem::Missing),
            (_, Cell::Text(text)) => text,
            _ => return Err(ArrayProblem::Invalid),
        };
        let text = std::str::from_utf8(text).map_err(|_| ArrayProblem::Invalid)?;
        if let Some(packed) = text.strip_prefix(PACKED) {
            return unpack(packed, out).ok_or(ArrayProblem::Invalid);
        }
        match parse_list(text, MAX_ARRAY_DIMENSIONS, out) {
            Some((shape, "")) if shape == [0] => Err(ArrayProblem::Missing),
            Some((shape, "")) if !shape.contains(&0) => Ok(shape),
            _ => Err(ArrayProblem::Invalid),
        }
    }

    /// Appends the elements of a cell that must have the given shape. The cell may also be flat, or differ in
    /// dimensions of size 1, because neither changes the order of its elements. If the shape has one element, an
    /// ordinary cell is that element: NaN if it is missing, and infinite if it is not a number.
    ///
    /// # Errors
    /// If the cell is no such array. `out` may then have grown.
    pub fn read_shaped(
        &self,
        at: usize,
        shape: &[u32],
        out: &mut Vec<f32>,
    ) -> Result<(), ArrayProblem> {
        let count = count_elements(shape);
        if count == 1 && !self.is_array(at) {
            out.push(match self.number(at) {
                Number::Missing => f32::NAN,
                Number::Invalid => f32::INFINITY,
                Number::Finite(number) => number as f32,
            });
            return Ok(());
        }
        let found = self.read_array(at, out)?;
        let is_long = |size: &&u32| **size != 1;
        let is_flat = found.len() == 1 && count_elements(&found) == count;
        let fits = is_flat || found.iter().filter(is_long).eq(shape.iter().filter(is_long));
        if fits { Ok(()) } else { Err(ArrayProblem::Invalid) }
    }

    /// Appends the numbers of a vector to `out`, and returns how many they are.
    ///
    /// # Errors
    /// If the cell is not a list of finite numbers. `out` may then have grown.
    pub fn read_vector(&self, at: usize, out: &mut Vec<f32>) -> Result<usize, ArrayProblem> {
        let start = out.len();
        let shape = self.read_array(at, out)?;
        let is_vector = shape.len() == 1 && out.iter().skip(start).all(|number| number.is_finite());
        if is_vector { Ok(out.len() - start) } else { Err(ArrayProblem::Invalid) }
    }

    /// Whether a cell is a list, or a text that begins like one.
    pub fn is_array(&self, at: usize) -> bool {
        self.has_list(at) || matches!(self.cell(at), Cell::Text([b'[', ..]))
    }

    /// Returns a list as a text that [`Row::read_array`] reads as the same elements. It is JSON unless one is infinite.
    pub fn list_text(&self, at: usize) -> Option<Cow<'_, [u8]>> {
        let Some((shape, elements)) = self.array(at) else { return self.list(at).map(Cow::from) };
        let mut text = Vec::new();
        if elements.is_empty() {
            text.extend_from_slice(RAGGED);
        } else {
            write_list(shape, elements, &mut text);
        }
        Some(text.into())
    }

    /// Replaces the array in the cell `at` by the same array with some `elements` missing. The other elements keep all their
    /// digits as codes.
    pub fn set_cleared_array(&mut self, at: usize, shape: &[u32], elements: &[f32]) {
        let exact = may_be_rounded_codes(shape, elements).then(|| {
            let text = String::from_utf8_lossy(self.codes_text(at, &mut Vec::new())).into_owned();
            let items = text.split(|next: char| "[,]".contains(next) || next.is_whitespace());
            let items = items.filter(|item| !item.is_empty()).zip(elements);
            let kept = items.map(|(item, element)| if element.is_nan() { "null" } else { item });
            format!("[{}]", Vec::from_iter(kept).join(","))
        });
        self.set_array(at, shape, elements);
        exact.into_iter().for_each(|json| self.keep_exact_list(at, json.as_bytes()));
    }

    /// Returns an array of bytes as a text such as `[base64 1x2x2 AP8A/w==]`, which [`Row::read_array`] reads much faster
    /// than a list. Returns `None` for any other cell.
    pub fn packed_text(&self, at: usize) -> Option<Vec<u8>> {
        let (shape, elements) =
            self.array(at).filter(|(shape, elements)| shape.len() > 1 && !elements.is_empty())?;
        let sizes: Vec<String> = shape.iter().map(u32::to_string).collect();
        let encoded = BASE64_STANDARD.encode(exact_bytes(elements)?);
        Some(format!("{PACKED}{} {encoded}]", sizes.join("x")).into_bytes())
    }
}

/// Whether an array is flat, and has a number so large that different whole numbers give the same 32-bit float.
pub(super) fn may_be_rounded_codes(shape: &[u32], elements: &[f32]) -> bool {
    const MAX_EXACT_INTEGER: f32 = 16_777_216.0;
    let is_large = |element: &f32| element.is_finite() && element.abs() >= MAX_EXACT_INTEGER;
    shape.len() == 1 && elements.iter().any(is_large)
}

/// The start of [`Row::packed_text`].
const PACKED: &str = "[base64 ";

fn unpack(text: &str, out: &mut Vec<f32>) -> Option<Vec<u32>> {
    let (sizes, encoded) = text.strip_suffix(']')?.split_once(' ')?;
    let shape: Vec<u32> = sizes
        .splitn(MAX_ARRAY_DIMENSIONS, 'x')
        .map(|size| size.parse().ok())
        .collect::<Option<_>>()?;
    let bytes = BASE64_STANDARD.decode(encoded).ok()?;
    out.extend(bytes.iter().map(|byte| f32::from(*byte)));
    (!bytes.is_empty() && bytes.len() == count_elements(&shape)).then_some(shape)
}

/// Returns the elements as bytes, if that changes none of them.
pub fn exact_bytes(elements: &[f32]) -> Option<Vec<u8>> {
    /// Adding 2^23 moves a small whole number into the lowest bits, which is faster than a saturating cast.
    const SHIFT: f32 = 8_388_608.0;
    let (mut bytes, mut changed_bits) = (vec![0; elements.len()], 0);
    for (at, byte) in bytes.iter_mut().enumerate() {
        let element = elements[at];
        *byte = (element + SHIFT).to_bits() as u8;
        changed_bits |= f32::from(*byte).to_bits() ^ element.to_bits();
    }
    (changed_bits == 0).then_some(bytes)
}

/// The text that stands for lists of unequal lengths, whose elements a row does not keep.
const RAGGED: &[u8] = b"[[],[null]]";

/// Appends the elements of an array to `out` with its dimensions in another order, as `numpy.transpose` does, and
/// returns the new shape. `order` must be a permutation of the dimensions, and `elements` must have the given shape.
pub(super) fn transpose(
    (shape, elements): (&[u32], &[f32]),
    order: &[usize],
    out: &mut Vec<f32>,
) -> Vec<u32> {
    fn copy(axes: &[(usize, usize)], elements: &[f32], out: &mut Vec<f32>) {
        match *axes {
            [] => out.push(elements[0]),
            [(size, stride)] => out.extend(elements.iter().step_by(stride).take(size)),
            [(size, stride), ref inner @ ..] => {
                (0..size).for_each(|at| copy(inner, &elements[at * stride..], out));
            }
        }
    }
    let axis = |at: &usize| (shape[*at] as usize, count_elements(&shape[at + 1..]));
    copy(&Vec::from_iter(order.iter().map(axis)), elements, out);
    order.iter().map(|at| shape[*at]).collect()
}

/// Parses the list at the start of `text`, which may be nested `depth` deep. Returns its shape and the remaining text.
fn parse_list<'a>(text: &'a str, depth: usize, out: &mut Vec<f32>) -> Option<(Vec<u32>, &'a str)> {
    let mut rest = text.strip_prefix('[')?.trim_start();
    let inner_depth = depth.checked_sub(1)?;
    if !rest.starts_with('[') {
        let ((items, rest), start) = (rest.split_once(']')?, out.len());
        let push = |item: &str| parse_element(item.trim()).map(|element| out.push(element));
        if items.contains(',') {
            items.split(',').try_for_each(push)?;
        } else {
            items.split_ascii_whitespace().try_for_each(push)?;
        }
        return Some((vec![u32::try_from(out.len() - start).ok()?], rest));
    }
    let (mut first, mut count) = (None, 0);
    loop {
        let (shape, after) = parse_list(rest, inner_depth, out)?;
        if *first.get_or_insert_with(|| shape.clone()) != shape {
            return None;
        }
        count += 1;
        rest = after.trim_start();
        if let Some(after) = rest.strip_prefix(']') {
            return Some(([vec![count], shape].concat(), after));
        }
        rest = rest.strip_prefix(',').unwrap_or(rest).trim_start();
    }
}

fn parse_element(item: &str) -> Option<f32> {
    item.parse().ok().or(match item {
        "null" | "None" => Some(f32::NAN),
        "true" | "True" => Some(1.0),
        "false" | "False" => Some(0.0),
        _ => None,
    })
}

fn write_list(shape: &[u32], elements: &[f32], out: &mut Vec<u8>) {
    let inner = shape.get(1..).unwrap_or_default();
    for (at, item) in elements.chunks(count_elements(inner).max(1)).enumerate() {
        out.push(if at == 0 { b'[' } else { b',' });
        // Writing to memory cannot fail. Integers are much faster to format than floats.
        match *item {
            [element] if inner.is_empty() && element.is_nan() => out.extend_from_slice(b"null"),
            [element] if inner.is_empty() => {
                let is_short = f32::from(element as i16).to_bits() == element.to_bits();
                _ = if is_short {
                    write!(out, "{}", element as i16)
                } else {
                    write!(out, "{element}")
                };
            }
            _ => write_list(inner, item, out),
        }
    }
    out.push(b']');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(text: &str) -> Row {
        let mut row = Row::default();
        row.start(1, 1);
        row.set_text(0, text.as_bytes());
        row
    }

    fn read(text: &str) -> Result<Vec<f32>, ArrayProblem> {
        let mut values = Vec::new();
        row(text).read_vector(0, &mut values).map(|_| values)
    }

    #[test]
    fn only_complete_lists_of_finite_numbers_are_vectors() {
        for text in ["[0.5,-1,2e1]", " [ 0.5, -1.0, 20 ]", "[ 0.5 -1.\n 20. ]"] {
            assert_eq!(read(text), Ok(vec![0.5, -1.0, 20.0]), "{text}");
        }
        for text in ["", "NA", "[]", "[ ]"] {
            assert_eq!(read(text), Err(ArrayProblem::Missing), "{text}");
        }
        for text in
            ["1", "[1,,2]", "[1,null]", "[1 nan]", "[1e99,1]", "[1 ... 2]", "[[1,2]]", "[1,2"]
        {
            assert_eq!(read(text), Err(ArrayProblem::Invalid), "{text}");
        }
    }

    #[test]
    fn an_array_fits_only_shapes_with_the_same_order_of_elements() {
        let fits = |text: &str| row(text).read_shaped(0, &[1, 2, 3], &mut Vec::new()).is_ok();
        for text in ["[[[1,2,3],[4,null,6]]]", "[[1 2 3]\n [4 nan 6]]", "[1,2,3,4,5,6]"] {
            assert!(fits(text), "{text}");
        }
        let deep = "[".repeat(100_000);
        for text in ["[[1,2],[3,4],[5,6]]", "[[1,2],[3,4,5,6]]", "[[1,2,3],[4,5,6]]]", "7", &deep] {
            assert!(!fits(text), "{text}");
        }
    }

    #[test]
    fn only_exact_bytes_are_packed() {
        let pack = |last: f32| {
            let mut source = row("");
            source.set_array(0, &[1, 2, 2], &[0.0, 255.0, 0.0, last]);
            source.packed_text(0).map(|text| String::from_utf8(text).unwrap())
        };
        assert!([256.0, -1.0, 0.5, -0.0, f32::NAN].into_iter().all(|last| pack(last).is_none()));
        let (text, mut back) = (pack(7.0).unwrap(), Vec::new());
        assert_eq!(row(&text).read_array(0, &mut back), Ok(vec![1, 2, 2]));
        assert_eq!(back, [0.0, 255.0, 0.0, 7.0]);
        assert!(row(&text.replace("1x", "3x")).read_array(0, &mut back).is_err());
    }

    #[test]
    fn clearing_an_element_rounds_no_other_code() {
        let mut source = row("[123456789, -99, 5]");
        source.set_cleared_array(0, &[3], &[1.234_567_9e8, f32::NAN, 5.0]);
        assert_eq!(source.codes_text(0, &mut Vec::new()), b"[123456789,null,5]");
    }

    #[test]
    fn a_transposed_array_survives_its_text() {
        let (elements, mut moved) = ([0.1, -0.0, f32::NAN, 70000.0, f32::INFINITY, -3.0], vec![]);
        let shape = transpose((&[2, 1, 3], &elements), &[2, 0, 1], &mut moved);
        let mut source = row("");
        source.set_array(0, &shape, &moved);
        let text = String::from_utf8(source.list_text(0).unwrap().into_owned()).unwrap();
        assert_eq!(text, "[[[0.1],[70000]],[[-0],[inf]],[[null],[-3]]]");
        let mut back = Vec::new();
        assert_eq!(row(&text).read_array(0, &mut back), Ok(vec![3, 2, 1]));
        assert!(back.iter().map(|v| v.to_bits()).eq(moved.iter().map(|v| v.to_bits())));
    }
}

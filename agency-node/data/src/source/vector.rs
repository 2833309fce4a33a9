//! Reads a cell as a vector: an array of JSON lines, a list of Parquet, or a text such as `[0.5, -1]` in any format.
//!
//! The result depends on that cell alone. This module does not depend on jobs.

use tributary_value::matching::is_missing;

use super::row::{Cell, Row};

/// Why a cell is not a usable vector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VectorProblem {
    /// The cell is empty, marks a missing value, or is an empty list.
    Missing,
    /// The cell is not a list of finite numbers, or has the wrong length.
    Invalid,
}

impl Row {
    /// Appends the numbers of the cell `at` to `out`, and returns how many they are. They may be separated by commas or,
    /// as NumPy prints them, by white space.
    ///
    /// # Errors
    /// If the cell is no vector. `out` may then have grown.
    pub fn read_vector(&self, at: usize, out: &mut Vec<f32>) -> Result<usize, VectorProblem> {
        let text = match (self.list(at), self.cell(at)) {
            (Some(json), _) => json,
            (_, Cell::Missing) => return Err(VectorProblem::Missing),
            (_, Cell::Text(text)) if is_missing(text) => return Err(VectorProblem::Missing),
            (_, Cell::Text(text)) => text,
            _ => return Err(VectorProblem::Invalid),
        };
        let inner = text.strip_prefix(b"[").and_then(|rest| rest.strip_suffix(b"]"));
        let inner = inner.and_then(|inner| std::str::from_utf8(inner).ok());
        let inner = inner.ok_or(VectorProblem::Invalid)?.trim();
        if inner.is_empty() {
            return Err(VectorProblem::Missing);
        }
        let start = out.len();
        let push = |item: &str| {
            let number = item.trim().parse().ok().filter(|number: &f32| number.is_finite());
            number.map(|number| out.push(number)).ok_or(VectorProblem::Invalid)
        };
        if inner.contains(',') {
            inner.split(',').try_for_each(push)?;
        } else {
            inner.split_ascii_whitespace().try_for_each(push)?;
        }
        Ok(out.len() - start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<f32>, VectorProblem> {
        let (mut row, mut values) = (Row::default(), Vec::new());
        row.start(1, 1);
        row.set_text(0, text.as_bytes());
        row.read_vector(0, &mut values).map(|_| values)
    }

    #[test]
    fn only_complete_lists_of_finite_numbers_are_vectors() {
        for text in ["[0.5,-1,2e1]", " [ 0.5, -1.0, 20 ]", "[ 0.5 -1.\n 20. ]"] {
            assert_eq!(read(text), Ok(vec![0.5, -1.0, 20.0]), "{text}");
        }
        for text in ["", "NA", "[]", "[ ]"] {
            assert_eq!(read(text), Err(VectorProblem::Missing), "{text}");
        }
        for text in
            ["1", "[1,,2]", "[1,null]", "[1 nan]", "[1e99,1]", "[1 ... 2]", "[[1,2]]", "[1,2"]
        {
            assert_eq!(read(text), Err(VectorProblem::Invalid), "{text}");
        }
    }
}

//! The cells of one record of a CSV file.

/// The cells of one record.
#[derive(Debug, Default)]
pub(crate) struct Record {
    text: Vec<u8>,
    /// The range of each cell in `text`.
    cells: Vec<(usize, usize)>,
    /// The start of the current cell.
    start: usize,
}

impl Record {
    /// Number of cells.
    pub(crate) fn len(&self) -> usize {
        self.cells.len()
    }

    /// Returns an untrimmed cell, which is empty if the index is out of range.
    pub(crate) fn get(&self, at: usize) -> &[u8] {
        let range = self.cells.get(at);
        range.and_then(|(start, end)| self.text.get(*start..*end)).unwrap_or_default()
    }

    /// The size of all cells in bytes.
    pub(super) fn size(&self) -> usize {
        self.text.len()
    }

    /// All cells.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len()).map(|at| self.get(at))
    }

    /// Returns whether the line is empty or has only delimiters and white space.
    pub(crate) fn is_blank(&self) -> bool {
        self.iter().all(|cell| cell.trim_ascii().is_empty())
    }

    /// Returns whether the record is a row of `width` cells. Extra empty cells from trailing delimiters are accepted.
    pub(super) fn fits(&self, width: usize) -> bool {
        self.len() >= width && (width..self.len()).all(|at| self.get(at).trim_ascii().is_empty())
    }

    pub(super) fn clear(&mut self) {
        self.text.clear();
        self.cells.clear();
        self.start = 0;
    }

    /// Begins a cell.
    pub(super) fn begin_cell(&mut self) {
        self.start = self.text.len();
    }

    /// Returns the part of the current cell that has been read.
    pub(super) fn cell_so_far(&self) -> &[u8] {
        self.text.get(self.start..).unwrap_or_default()
    }

    /// Adds to the cell that is being read.
    pub(super) fn add(&mut self, text: &[u8]) {
        self.text.extend_from_slice(text);
    }

    /// Ends the cell that is being read.
    pub(super) fn end_cell(&mut self) {
        self.cells.push((self.start, self.text.len()));
    }

    /// Adds the cells of a line that contains no quotation marks.
    pub(super) fn add_plain(&mut self, line: &[u8], delimiter: u8) {
        let (offset, mut start) = (self.text.len(), self.text.len());
        self.text.extend_from_slice(line);
        for separator in memchr::memchr_iter(delimiter, line) {
            self.cells.push((start, offset + separator));
            start = offset + separator + 1;
        }
        self.cells.push((start, self.text.len()));
    }
}

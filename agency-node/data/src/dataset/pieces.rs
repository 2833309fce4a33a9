//! Long columns in memory, in pieces, so that growing copies nothing of what is there: a table of fifty million
//! records is never there twice while it is read.
//!
//! Knows numbers and no features.

/// Values of a piece: a megabyte of f32.
const VALUES: usize = 1 << 18;

/// Rows of so many values each, all of a row beside each other.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Pieces<T> {
    width: usize,
    /// A piece has `1 << shift` rows.
    shift: u32,
    pieces: Vec<Vec<T>>,
}

impl<T: Copy> Pieces<T> {
    /// No rows yet, each of `width` values.
    pub(crate) fn new(width: usize) -> Self {
        let rows = (VALUES / width.max(1)).max(1);
        Self { width, shift: rows.ilog2(), pieces: Vec::new() }
    }

    /// Rows of one value, which are there already and to which none is added.
    pub(crate) fn of(values: Vec<T>) -> Self {
        Self { width: 1, shift: usize::BITS - 1, pieces: vec![values] }
    }

    /// Appends a row, which must have the width of all.
    pub(crate) fn push(&mut self, row: impl IntoIterator<Item = T>) {
        if self.width == 0 {
            return;
        }
        let full = self.width << self.shift;
        if self.pieces.last().is_none_or(|piece| piece.len() >= full) {
            // Most tables are small: the first piece grows as it must.
            let room = if self.pieces.is_empty() { 0 } else { full };
            self.pieces.push(Vec::with_capacity(room));
        }
        if let Some(piece) = self.pieces.last_mut() {
            piece.extend(row);
        }
    }

    /// The values of a row.
    ///
    /// # Panics
    /// If there is no such row.
    pub(crate) fn row(&self, row: usize) -> &[T] {
        if self.width == 0 {
            return &[];
        }
        let (piece, within) = self.place(row);
        &self.pieces[piece][within * self.width..(within + 1) * self.width]
    }

    /// Where a row is: in which piece, and which of that one's rows.
    pub(crate) fn place(&self, row: usize) -> (usize, usize) {
        (row >> self.shift, row & ((1 << self.shift) - 1))
    }

    /// Number of pieces.
    pub(crate) fn number(&self) -> usize {
        self.pieces.len()
    }

    /// The values of a piece. Whoever takes them away keeps them.
    pub(crate) fn piece_mut(&mut self, number: usize) -> &mut Vec<T> {
        &mut self.pieces[number]
    }

    /// All values in order.
    pub(crate) fn values(&self) -> impl Iterator<Item = T> + '_ {
        self.pieces.iter().flatten().copied()
    }

    /// Number of values.
    pub(crate) fn count(&self) -> usize {
        self.pieces.iter().map(Vec::len).sum()
    }

    /// Gives back memory that growing took in advance.
    pub(crate) fn shrink(&mut self) {
        self.pieces.iter_mut().for_each(Vec::shrink_to_fit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_come_back_over_the_borders_of_pieces() {
        for width in [1, 3, 784, VALUES + 1] {
            let rows = (2 * VALUES / width).max(2) + 3;
            let mut pieces = Pieces::new(width);
            for row in 0..rows {
                pieces.push((0..width).map(|i| (row * 31 + i) as u32));
            }
            assert!(pieces.pieces.len() > 2, "{width}");
            assert_eq!(pieces.count(), rows * width);
            pieces.shrink();
            for row in (0..rows).step_by(7).chain([rows - 1]) {
                let own = pieces.row(row);
                assert_eq!(own.len(), width);
                assert_eq!(
                    (own[0], own[width - 1]),
                    (row as u32 * 31, (row * 31 + width - 1) as u32)
                );
            }
        }
        let mut none = Pieces::<f32>::new(0);
        none.push([]);
        assert!(none.row(5).is_empty() && none.count() == 0);
        let there = Pieces::of(vec![4, 5, 6]);
        assert_eq!((there.row(2), there.values().sum::<i32>()), (&[6][..], 15));
    }
}

//! Values by bin of time and by cell, the two ways in which a noisy stratified Cox model sums its rows.

/// A value for each bin and for each cell.
#[derive(Debug, Clone)]
pub(super) struct Margins<T = f64> {
    pub bins: Vec<T>,
    pub cells: Vec<T>,
}

impl<T> Margins<T> {
    /// Returns margins of the same shape, with the values that `function` computes from pairs of values.
    pub fn zip_with<U, V>(&self, other: &Margins<U>, function: impl Fn(&T, &U) -> V) -> Margins<V> {
        let zip = |left: &[T], right: &[U]| {
            left.iter().zip(right).map(|(left, right)| function(left, right)).collect()
        };
        Margins { bins: zip(&self.bins, &other.bins), cells: zip(&self.cells, &other.cells) }
    }

    /// Iterates over the bins and then the cells.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.bins.iter().chain(&self.cells)
    }

    /// Like [`Self::iter`], for changing the values.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.bins.iter_mut().chain(&mut self.cells)
    }
}

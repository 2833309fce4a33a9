//! Chunked storage for long columns. Growing never copies existing chunks, so a table of fifty million records is never
//! in memory twice while it is read.

/// Values per chunk: one MiB of f32.
const VALUES_PER_CHUNK: usize = 1 << 18;

/// Fixed-width rows stored in chunks. Each row is contiguous.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ChunkedRows<T> {
    width: usize,
    /// A chunk has `1 << shift` rows.
    shift: u32,
    chunks: Vec<Vec<T>>,
}

impl<T: Copy> ChunkedRows<T> {
    /// Creates empty storage for rows of `width` values.
    pub(crate) fn new(width: usize) -> Self {
        let rows = (VALUES_PER_CHUNK / width.max(1)).max(1);
        Self { width, shift: rows.ilog2(), chunks: Vec::new() }
    }

    /// Appends a row, which must have `width` values.
    pub(crate) fn push(&mut self, row: impl IntoIterator<Item = T>) {
        if self.width == 0 {
            return;
        }
        let chunk_capacity = self.width << self.shift;
        if self.chunks.last().is_none_or(|chunk| chunk.len() >= chunk_capacity) {
            // Most tables are small, so the first chunk grows on demand.
            let capacity = if self.chunks.is_empty() { 0 } else { chunk_capacity };
            self.chunks.push(Vec::with_capacity(capacity));
        }
        if let Some(chunk) = self.chunks.last_mut() {
            chunk.extend(row);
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
        let (chunk, row_in_chunk) = self.locate(row);
        &self.chunks[chunk][row_in_chunk * self.width..(row_in_chunk + 1) * self.width]
    }

    /// Returns a row's chunk index and its index within that chunk.
    pub(crate) fn locate(&self, row: usize) -> (usize, usize) {
        (row >> self.shift, row & ((1 << self.shift) - 1))
    }

    /// Returns the number of chunks.
    pub(crate) fn chunk_count(&self) -> usize {
        self.chunks.len()
    }

    /// Returns a chunk's values. A caller that removes them must store those rows itself.
    pub(crate) fn chunk_mut(&mut self, chunk_index: usize) -> &mut Vec<T> {
        &mut self.chunks[chunk_index]
    }

    /// All values in order.
    pub(crate) fn values(&self) -> impl Iterator<Item = T> + '_ {
        self.chunks.iter().flatten().copied()
    }

    /// Number of values.
    pub(crate) fn count(&self) -> usize {
        self.chunks.iter().map(Vec::len).sum()
    }

    /// Keeps the rows for which `is_retained` is true.
    pub(crate) fn retain(&mut self, is_retained: impl Iterator<Item = bool>) {
        let (width, mut is_retained) = (self.width, is_retained);
        for chunk in std::mem::take(&mut self.chunks) {
            let rows = chunk.chunks_exact(width).zip(is_retained.by_ref());
            rows.filter(|(_, is_kept)| *is_kept)
                .for_each(|(row, _)| self.push(row.iter().copied()));
        }
    }

    /// Releases unused capacity.
    pub(crate) fn shrink(&mut self) {
        self.chunks.iter_mut().for_each(Vec::shrink_to_fit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_round_trip_across_chunk_boundaries() {
        for width in [1, 3, 784, VALUES_PER_CHUNK + 1] {
            let rows = (2 * VALUES_PER_CHUNK / width).max(2) + 3;
            let mut storage = ChunkedRows::new(width);
            for row in 0..rows {
                storage.push((0..width).map(|i| (row * 31 + i) as u32));
            }
            assert!(storage.chunks.len() > 2, "{width}");
            assert_eq!(storage.count(), rows * width);
            storage.shrink();
            for row in (0..rows).step_by(7).chain([rows - 1]) {
                let stored_row = storage.row(row);
                assert_eq!(stored_row.len(), width);
                assert_eq!(
                    (stored_row[0], stored_row[width - 1]),
                    (row as u32 * 31, (row * 31 + width - 1) as u32)
                );
            }
        }
        let mut none = ChunkedRows::<f32>::new(0);
        none.push([]);
        assert!(none.row(5).is_empty() && none.count() == 0);
    }
}

//! Reads a round's sum in chunks, as integers in the model's own coordinates. A whole decoded sum would take twice the model's
//! size, so the rotation of compact encoding is undone for one segment at a time.

use std::ops::Range;
use std::rc::Rc;

use tributary_dp::Rotation;
use tributary_secagg::CHUNK_LANES;

use crate::plan::OperationPlan;

/// A sum whose chunks of [`CHUNK_LANES`] lanes are decoded on demand.
pub(super) struct SumReader<'a> {
    operation: &'a OperationPlan,
    /// Decodes the chunk with a given index, as the nodes sent it.
    decode: &'a dyn Fn(usize) -> Vec<i64>,
    /// The rotation and the step of compact encoding.
    compact: Option<(Rotation, i64)>,
    /// The last segment and its first lane. It has the counts, which are needed before any other value.
    end: (usize, Rc<Vec<i64>>),
}

impl<'a> SumReader<'a> {
    /// Opens the sum of `round`, counted from 0.
    pub(super) fn new(
        operation: &'a OperationPlan,
        round: u32,
        decode: &'a dyn Fn(usize) -> Vec<i64>,
    ) -> Self {
        let compact = operation.rotation(round).zip(operation.step());
        let mut reader = Self { operation, decode, compact, end: Default::default() };
        let last = reader.segments().pop().unwrap_or_default();
        reader.end = (last.start, Rc::new(reader.read(last)));
        reader
    }

    /// Returns the last values of the sum, which include all of its counts.
    pub(super) fn counts(&self) -> &[i64] {
        let values = &self.end.1;
        &values[values.len().saturating_sub(self.operation.counts_at_end())..]
    }

    /// Returns the values in chunks of [`CHUNK_LANES`] lanes.
    pub(super) fn chunks(&self) -> impl Iterator<Item = Vec<i64>> + Clone {
        let chunk_len = CHUNK_LANES / self.operation.lanes_per_value();
        self.segments().into_iter().flat_map(move |lanes| {
            let is_last = lanes.start == self.end.0;
            let values = if is_last { self.end.1.clone() } else { Rc::new(self.read(lanes)) };
            let starts = (0..values.len()).step_by(chunk_len);
            starts.map(move |first| values[first..values.len().min(first + chunk_len)].to_vec())
        })
    }

    /// Returns all values.
    pub(super) fn into_values(self) -> Vec<i64> {
        if self.end.0 == 0 {
            return Rc::unwrap_or_clone(self.end.1);
        }
        let mut values = Vec::with_capacity(self.operation.value_count());
        self.chunks().for_each(|chunk| values.extend(chunk));
        values
    }

    /// Returns the ranges of lanes that are read together. Each starts with a chunk, and the last has at least one whole chunk
    /// or the whole sum.
    fn segments(&self) -> Vec<Range<usize>> {
        if let Some((rotation, _)) = &self.compact {
            return rotation.segments().collect();
        }
        let len = self.operation.vector_len as usize;
        let count = (len / CHUNK_LANES).max(1);
        let end = |index: usize| if index + 1 < count { (index + 1) * CHUNK_LANES } else { len };
        (0..count).map(|index| index * CHUNK_LANES..end(index)).collect()
    }

    fn read(&self, lanes: Range<usize>) -> Vec<i64> {
        let mut values = Vec::with_capacity(lanes.len());
        for index in lanes.start / CHUNK_LANES..lanes.end.div_ceil(CHUNK_LANES) {
            values.extend((self.decode)(index));
        }
        match &self.compact {
            Some((rotation, step)) => rotation.restore(lanes.start, values, *step),
            None => values,
        }
    }
}

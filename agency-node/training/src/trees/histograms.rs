//! The sum of a round of greedy trees: histograms of gradients by leaf and bucket, laid out as in [`Histograms`]. Sums
//! are of integers, so neither the order of records nor the number of threads changes a bit.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use tributary_job::family::Trees;
use tributary_job::family::trees::{BUCKETS, Forest, Histograms, Split};

use super::binned::{BinnedTable, Selection};
use super::output_cache::CachedRecords;
use super::parallel::{blocks, map_ranges};
use super::sums::{FIXED_POINT_SCALE, to_fixed_point};
use crate::numerics::clipping::Weighting;
use crate::numerics::target::Target;
use crate::selected_units::SelectedUnits;
use crate::trainer::ClippedSum;

/// The histograms that one round computes.
pub(super) struct HistogramSum<'a> {
    target: &'a Target,
    weighting: Weighting,
    layout: Histograms,
    /// The projection of multiclass gradients, `[width - 1][outputs]`.
    sketch: Vec<f32>,
    stages: Vec<Stage>,
    /// The splits of the completed tree, whose leaf values this round determines.
    complete: Vec<Split>,
}

/// A growing tree.
struct Stage {
    splits: Vec<Split>,
    /// Each examined column, with the bucket of each of its bins.
    queries: Vec<(usize, Vec<u8>)>,
}

/// Clipped derivatives of a block of records, in fixed point.
struct Block {
    rows: Vec<u32>,
    /// `[rows][2 * outputs]`: each record's contribution to a leaf of the complete tree.
    derivatives: Vec<i64>,
    /// `[rows][width]`: each record's contribution to a bucket. Empty with one output, where it equals `derivatives`.
    sketches: Vec<i64>,
}

/// Columns whose histograms are filled in one pass over the records. Their additions do not wait for each other.
const COLUMNS_PER_PASS: usize = 4;

impl<'a> HistogramSum<'a> {
    pub(super) fn new(
        trees: &Trees,
        target: &'a Target,
        forest: &Forest<'_>,
        weighting: Weighting,
    ) -> Self {
        let (layout, depth) = (Histograms::new(trees, target.outputs()), forest.shape().depth());
        let stage = |stage: usize| {
            let mut splits = forest.candidate(stage);
            splits.truncate(stage);
            let queries = forest.queries(stage).into_iter();
            Stage { splits, queries: queries.map(|q| (q.column, forest.buckets(&q))).collect() }
        };
        let (sketch, stages) = (layout.sketch(forest.grown()), (0..depth).map(stage).collect());
        Self { target, weighting, layout, sketch, stages, complete: forest.candidate(depth) }
    }

    /// Sums the histograms over `units`. `labels` returns the given rows' labels and the number of values per label.
    pub(super) fn sum(
        &self,
        records: &CachedRecords,
        units: &SelectedUnits,
        labels: impl Fn(&[u32]) -> (Vec<f32>, usize) + Sync,
        threads: NonZeroUsize,
    ) -> ClippedSum {
        let parts = map_ranges(units.len(), threads, |range| {
            let (mut sums, mut counts) = (vec![0; self.layout.leaves().end], ClippedSum::zeros(0));
            for range in blocks(range) {
                let units: Vec<&[u32]> = range.map(|unit| units.rows(unit)).collect();
                let block = self.block(records, &units, &labels, &mut counts);
                self.add_block(&records.codes, &block, &mut sums);
            }
            (sums, counts)
        });
        let merged = parts.into_iter().reduce(|(mut sums, mut counts), (more, other)| {
            sums.iter_mut().zip(more).for_each(|(sum, more)| *sum += more);
            (counts.non_finite, counts.unclipped) =
                (counts.non_finite + other.non_finite, counts.unclipped + other.unclipped);
            (sums, counts)
        });
        let (sums, counts) = merged.unwrap_or((Vec::new(), ClippedSum::zeros(0)));
        ClippedSum {
            sum: sums.into_iter().map(|steps| steps as f64 / FIXED_POINT_SCALE).collect(),
            ..counts
        }
    }

    /// Computes and clips the units' derivatives. A unit's norm is bounded by the sum of its records' norms.
    fn block(
        &self,
        records: &CachedRecords,
        units: &[&[u32]],
        labels: &impl Fn(&[u32]) -> (Vec<f32>, usize),
        counts: &mut ClippedSum,
    ) -> Block {
        let (outputs, rows) = (self.target.outputs(), units.concat());
        let derivatives = self.derivatives(records, &rows, labels(&rows));
        let sketches = if outputs > 1 { self.sketches(&derivatives) } else { Vec::new() };
        let square =
            |values: &[f32]| values.iter().map(|v| f64::from(*v) * f64::from(*v)).sum::<f64>();
        let (copies, width) = (self.layout.per_record() as f64, self.layout.width());
        let record_square = |at: usize| {
            let record_part = square(&derivatives[at * 2 * outputs..][..2 * outputs]);
            record_part
                + copies
                    * if outputs > 1 {
                        square(&sketches[at * width..][..width])
                    } else {
                        record_part
                    }
        };
        let mut factors = Vec::with_capacity(rows.len());
        for unit in units {
            let squared = match factors.len() {
                first if unit.len() == 1 => record_square(first),
                first => (first..first + unit.len())
                    .map(|at| record_square(at).sqrt())
                    .sum::<f64>()
                    .powi(2),
            };
            let factor = self.weighting.factor(squared);
            counts.non_finite += usize::from(factor.is_none());
            counts.unclipped += usize::from(factor == Some(1.0));
            factors.extend(std::iter::repeat_n(factor.unwrap_or(0.0), unit.len()));
        }
        // A value that is not finite has the factor 0, and their product, NaN, becomes 0 in fixed point.
        let clipped = |values: &[f32], width: usize| {
            let mut clipped = vec![0; values.len()];
            for ((clipped, values), factor) in
                clipped.chunks_exact_mut(width).zip(values.chunks_exact(width)).zip(&factors)
            {
                clipped
                    .iter_mut()
                    .zip(values)
                    .for_each(|(slot, value)| *slot = to_fixed_point(factor * f64::from(*value)));
            }
            clipped
        };
        Block {
            derivatives: clipped(&derivatives, 2 * outputs),
            sketches: clipped(&sketches, width),
            rows,
        }
    }

    /// Returns the loss derivatives, laid out as `[rows][gradients, curvatures]`.
    fn derivatives(
        &self,
        records: &CachedRecords,
        rows: &[u32],
        (labels, label_width): (Vec<f32>, usize),
    ) -> Vec<f32> {
        let outputs = self.target.outputs();
        let mut all = vec![0.0; rows.len() * 2 * outputs];
        for ((record_part, row), label) in
            all.chunks_exact_mut(2 * outputs).zip(rows).zip(labels.chunks_exact(label_width))
        {
            self.target.derivatives(
                &records.outputs[*row as usize * outputs..][..outputs],
                label,
                record_part,
            );
        }
        all
    }

    /// Returns the multiclass sketches, laid out as `[rows][projected gradients, mean curvature]`.
    fn sketches(&self, derivatives: &[f32]) -> Vec<f32> {
        let (outputs, mut all) = (self.target.outputs(), Vec::new());
        for (gradients, curvatures) in
            derivatives.chunks_exact(2 * outputs).map(|record_part| record_part.split_at(outputs))
        {
            let project = |row: &[f32]| row.iter().zip(gradients).map(|(a, b)| a * b).sum::<f32>();
            all.extend(self.sketch.chunks_exact(outputs).map(project));
            all.push(curvatures.iter().sum::<f32>() / outputs as f32);
        }
        all
    }

    fn add_block(&self, codes: &BinnedTable, block: &Block, sums: &mut [i64]) {
        // The width is a constant in each arm, so that the inner loop has one vector addition per column.
        match self.layout.width() {
            2 => {
                self.add_histograms::<2>(codes, &block.rows, block.derivatives.as_chunks().0, sums)
            }
            3 => self.add_histograms::<3>(codes, &block.rows, block.sketches.as_chunks().0, sums),
            _ => self.add_histograms::<4>(codes, &block.rows, block.sketches.as_chunks().0, sums),
        }
        let mut leaves = Vec::new();
        codes.leaves(&self.complete, &Selection::new(&block.rows), &mut leaves);
        let (width, sums) = (2 * self.target.outputs(), &mut sums[self.layout.leaves()]);
        for (leaf, record_part) in leaves.iter().zip(block.derivatives.chunks_exact(width)) {
            let sums = &mut sums[usize::from(*leaf) * width..][..width];
            sums.iter_mut().zip(record_part).for_each(|(sum, value)| *sum += value);
        }
    }

    fn add_histograms<const WIDTH: usize>(
        &self,
        codes: &BinnedTable,
        rows: &[u32],
        values: &[[i64; WIDTH]],
        sums: &mut [i64],
    ) {
        let (selection, mut leaves) = (Selection::new(rows), Vec::new());
        // Gather these records' bins contiguously for each narrow column that a stage examines.
        let mut gathered: BTreeMap<usize, Vec<u8>> = BTreeMap::new();
        for (column, _) in self.stages.iter().flat_map(|stage| &stage.queries) {
            if let Some(all) = codes.narrow(*column) {
                gathered
                    .entry(*column)
                    .or_insert_with(|| rows.iter().map(|row| all[*row as usize]).collect());
            }
        }
        let sums = sums[..self.layout.leaves().start].as_chunks_mut::<WIDTH>().0;
        for (number, stage) in self.stages.iter().enumerate() {
            codes.leaves(&stage.splits, &selection, &mut leaves);
            let mut narrow = Vec::new();
            for (query, (column, buckets)) in stage.queries.iter().enumerate() {
                let start = self.layout.histogram(number, query).start / WIDTH;
                if let Some(bins) = gathered.get(column) {
                    let mut cells = [0; 256];
                    cells
                        .iter_mut()
                        .zip(buckets)
                        .for_each(|(cell, bucket)| *cell = (start + usize::from(*bucket)) as u32);
                    narrow.push((&bins[..], cells));
                    continue;
                }
                for ((row, leaf), value) in rows.iter().zip(&leaves).zip(values) {
                    let bucket = usize::from(buckets[codes.bin(*row, *column)]);
                    add(&mut sums[start + usize::from(*leaf) * BUCKETS + bucket], value);
                }
            }
            let (passes, rest) = narrow.as_chunks::<COLUMNS_PER_PASS>();
            passes.iter().for_each(|columns| add_columns(columns, &leaves, values, sums));
            rest.iter().for_each(|column| {
                add_columns(std::array::from_ref(column), &leaves, values, sums)
            });
        }
    }
}

/// Adds records to the histograms of some columns. Each has the bin of every record, and for every bin its bucket's position
/// in `sums` for the first leaf.
fn add_columns<const WIDTH: usize, const COLUMNS: usize>(
    columns: &[(&[u8], [u32; 256]); COLUMNS],
    leaves: &[u16],
    values: &[[i64; WIDTH]],
    sums: &mut [[i64; WIDTH]],
) {
    let (bins, values) =
        (columns.each_ref().map(|(bins, _)| &bins[..leaves.len()]), &values[..leaves.len()]);
    for at in 0..leaves.len() {
        let (leaf, value) = (usize::from(leaves[at]) * BUCKETS, values[at]);
        for column in 0..COLUMNS {
            add(
                &mut sums[leaf + columns[column].1[usize::from(bins[column][at])] as usize],
                &value,
            );
        }
    }
}

/// Sums cannot overflow: see [`FIXED_POINT_SCALE`].
#[inline(always)]
fn add<const WIDTH: usize>(sums: &mut [i64; WIDTH], value: &[i64; WIDTH]) {
    for at in 0..WIDTH {
        sums[at] = sums[at].wrapping_add(value[at]);
    }
}

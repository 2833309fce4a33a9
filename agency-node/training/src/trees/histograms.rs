//! Computes a round's sum for greedily grown trees: gradient histograms by leaf and bucket, laid out as in
//! [`Histograms`].
//!
//! A bucket is a group of a column's bins. Several trees grow at once, in a pipeline with one stage per tree level.
//! Sums are in fixed point, so they are bit-identical for any record order and thread count.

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
    /// The matrix that projects multiclass gradients to fewer dimensions, `[width - 1][outputs]`. `width` is the number
    /// of values per bucket.
    sketch: Vec<f32>,
    stages: Vec<Stage>,
    /// The splits of the tree that has passed all pipeline stages. This round determines that tree's leaf values.
    completed_splits: Vec<Split>,
}

/// One stage of the pipeline: a partly grown tree with the splits chosen so far.
struct Stage {
    splits: Vec<Split>,
    /// Each examined column, with the bucket of each of its bins.
    queries: Vec<(usize, Vec<u8>)>,
}

/// Clipped derivatives of a block of records, in fixed point.
struct Block {
    rows: Vec<u32>,
    /// `[rows][2 * outputs]`: each record's contribution to a leaf of the tree in `completed_splits`.
    derivatives: Vec<i64>,
    /// `[rows][width]`: each record's contribution to a bucket. Empty for a model with one output, which uses
    /// `derivatives` instead.
    sketches: Vec<i64>,
}

/// Number of columns whose histograms are filled in one pass over the records. Additions to different histograms are
/// independent, so the processor can overlap them.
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
        let (sketch, stages) =
            (layout.sketch(forest.tree_count()), (0..depth).map(stage).collect());
        Self {
            target,
            weighting,
            layout,
            sketch,
            stages,
            completed_splits: forest.candidate(depth),
        }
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
                let block = self.clip_block(records, &units, &labels, &mut counts);
                self.add_block(&records.binned_table, &block, &mut sums);
            }
            (sums, counts)
        });
        let merged = parts.into_iter().reduce(|(mut sums, mut counts), (addend, other_counts)| {
            sums.iter_mut().zip(addend).for_each(|(sum, addend)| *sum += addend);
            (counts.non_finite, counts.unclipped) = (
                counts.non_finite + other_counts.non_finite,
                counts.unclipped + other_counts.unclipped,
            );
            (sums, counts)
        });
        let (sums, counts) = merged.unwrap_or((Vec::new(), ClippedSum::zeros(0)));
        ClippedSum {
            sum: sums
                .into_iter()
                .map(|fixed_point_sum| fixed_point_sum as f64 / FIXED_POINT_SCALE)
                .collect(),
            ..counts
        }
    }

    /// Computes and clips the privacy units' derivatives. Clipping uses the sum of the norms of a unit's records, which
    /// is an upper bound on the unit's norm. `counts` accumulates the numbers of non-finite and of unclipped units.
    fn clip_block(
        &self,
        records: &CachedRecords,
        units: &[&[u32]],
        labels: &impl Fn(&[u32]) -> (Vec<f32>, usize),
        counts: &mut ClippedSum,
    ) -> Block {
        let (outputs, rows) = (self.target.outputs(), units.concat());
        let derivatives = self.derivatives(records, &rows, labels(&rows));
        let sketches = if outputs > 1 { self.sketches(&derivatives) } else { Vec::new() };
        let sum_of_squares =
            |values: &[f32]| values.iter().map(|v| f64::from(*v) * f64::from(*v)).sum::<f64>();
        let (histograms_per_record, width) = (self.layout.per_record() as f64, self.layout.width());
        let record_squared_norm = |index: usize| {
            let leaf_squared_norm =
                sum_of_squares(&derivatives[index * 2 * outputs..][..2 * outputs]);
            leaf_squared_norm
                + histograms_per_record
                    * if outputs > 1 {
                        sum_of_squares(&sketches[index * width..][..width])
                    } else {
                        leaf_squared_norm
                    }
        };
        let mut factors = Vec::with_capacity(rows.len());
        for unit in units {
            let squared_norm = match factors.len() {
                first if unit.len() == 1 => record_squared_norm(first),
                first => (first..first + unit.len())
                    .map(|index| record_squared_norm(index).sqrt())
                    .sum::<f64>()
                    .powi(2),
            };
            let factor = self.weighting.factor(squared_norm);
            counts.non_finite += usize::from(factor.is_none());
            counts.unclipped += usize::from(factor == Some(1.0));
            factors.extend(std::iter::repeat_n(factor.unwrap_or(0.0), unit.len()));
        }
        // A unit with a non-finite value has the factor 0. That value times 0 is NaN, which becomes 0 in fixed point.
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
        for ((record_derivatives, row), label) in
            all.chunks_exact_mut(2 * outputs).zip(rows).zip(labels.chunks_exact(label_width))
        {
            self.target.derivatives(
                &records.outputs[*row as usize * outputs..][..outputs],
                label,
                record_derivatives,
            );
        }
        all
    }

    /// Returns the sketches (low-dimensional projections) of multiclass derivatives, laid out as
    /// `[rows][projected gradients, mean curvature]`.
    fn sketches(&self, derivatives: &[f32]) -> Vec<f32> {
        let (outputs, mut all) = (self.target.outputs(), Vec::new());
        for (gradients, curvatures) in derivatives
            .chunks_exact(2 * outputs)
            .map(|record_derivatives| record_derivatives.split_at(outputs))
        {
            let project = |row: &[f32]| row.iter().zip(gradients).map(|(a, b)| a * b).sum::<f32>();
            all.extend(self.sketch.chunks_exact(outputs).map(project));
            all.push(curvatures.iter().sum::<f32>() / outputs as f32);
        }
        all
    }

    fn add_block(&self, binned_table: &BinnedTable, block: &Block, sums: &mut [i64]) {
        // The width is a constant in each arm, so that the inner loop has one vector addition per column.
        match self.layout.width() {
            2 => self.add_histograms::<2>(
                binned_table,
                &block.rows,
                block.derivatives.as_chunks().0,
                sums,
            ),
            3 => self.add_histograms::<3>(
                binned_table,
                &block.rows,
                block.sketches.as_chunks().0,
                sums,
            ),
            _ => self.add_histograms::<4>(
                binned_table,
                &block.rows,
                block.sketches.as_chunks().0,
                sums,
            ),
        }
        let mut leaves = Vec::new();
        binned_table.leaves(&self.completed_splits, &Selection::new(&block.rows), &mut leaves);
        let (width, sums) = (2 * self.target.outputs(), &mut sums[self.layout.leaves()]);
        for (leaf, record_derivatives) in leaves.iter().zip(block.derivatives.chunks_exact(width)) {
            let sums = &mut sums[usize::from(*leaf) * width..][..width];
            sums.iter_mut().zip(record_derivatives).for_each(|(sum, value)| *sum += value);
        }
    }

    fn add_histograms<const WIDTH: usize>(
        &self,
        binned_table: &BinnedTable,
        rows: &[u32],
        values: &[[i64; WIDTH]],
        sums: &mut [i64],
    ) {
        let (selection, mut leaves) = (Selection::new(rows), Vec::new());
        // Gather these records' bins contiguously for each narrow column (at most 256 bins) that a stage examines.
        let mut gathered: BTreeMap<usize, Vec<u8>> = BTreeMap::new();
        for (column, _) in self.stages.iter().flat_map(|stage| &stage.queries) {
            if let Some(column_bins) = binned_table.narrow_column(*column) {
                gathered
                    .entry(*column)
                    .or_insert_with(|| rows.iter().map(|row| column_bins[*row as usize]).collect());
            }
        }
        let sums = sums[..self.layout.leaves().start].as_chunks_mut::<WIDTH>().0;
        for (stage_index, stage) in self.stages.iter().enumerate() {
            binned_table.leaves(&stage.splits, &selection, &mut leaves);
            let mut narrow_columns = Vec::new();
            for (query, (column, buckets)) in stage.queries.iter().enumerate() {
                let start = self.layout.histogram(stage_index, query).start / WIDTH;
                if let Some(bins) = gathered.get(column) {
                    let mut sum_index_by_bin = [0; 256];
                    sum_index_by_bin.iter_mut().zip(buckets).for_each(|(sum_index, bucket)| {
                        *sum_index = (start + usize::from(*bucket)) as u32
                    });
                    narrow_columns.push((&bins[..], sum_index_by_bin));
                    continue;
                }
                for ((row, leaf), value) in rows.iter().zip(&leaves).zip(values) {
                    let bucket = usize::from(buckets[binned_table.bin(*row, *column)]);
                    add(&mut sums[start + usize::from(*leaf) * BUCKETS + bucket], value);
                }
            }
            let (passes, rest) = narrow_columns.as_chunks::<COLUMNS_PER_PASS>();
            passes.iter().for_each(|columns| add_columns(columns, &leaves, values, sums));
            rest.iter().for_each(|column| {
                add_columns(std::array::from_ref(column), &leaves, values, sums)
            });
        }
    }
}

/// Adds records to the histograms of several columns. Each entry of `columns` holds the bin of every record, and a
/// table from bin to the index of its bucket in `sums` for the first leaf.
fn add_columns<const WIDTH: usize, const COLUMNS: usize>(
    columns: &[(&[u8], [u32; 256]); COLUMNS],
    leaves: &[u16],
    values: &[[i64; WIDTH]],
    sums: &mut [[i64; WIDTH]],
) {
    let (bins, values) =
        (columns.each_ref().map(|(bins, _)| &bins[..leaves.len()]), &values[..leaves.len()]);
    for index in 0..leaves.len() {
        let (leaf_offset, value) = (usize::from(leaves[index]) * BUCKETS, values[index]);
        for column in 0..COLUMNS {
            add(
                &mut sums
                    [leaf_offset + columns[column].1[usize::from(bins[column][index])] as usize],
                &value,
            );
        }
    }
}

/// Adds `value` to `sums` element by element. The sums cannot overflow: see [`FIXED_POINT_SCALE`].
#[inline(always)]
fn add<const WIDTH: usize>(sums: &mut [i64; WIDTH], value: &[i64; WIDTH]) {
    for index in 0..WIDTH {
        sums[index] = sums[index].wrapping_add(value[index]);
    }
}

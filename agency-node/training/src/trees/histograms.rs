//! The sum of a round of greedy trees: histograms of gradients by leaf and bucket, laid out as
//! [`Histograms`] says. Sums are of integers, so neither the order of records nor the number of threads changes a bit.

use std::num::NonZeroUsize;

use tributary_job::family::Trees;
use tributary_job::family::trees::{BUCKETS, Forest, Histograms, Split};

use super::codes::Codes;
use super::kept::Records;
use super::parallel::{blocks, in_parts};
use super::sums::{STEPS, steps};
use crate::chosen::ChosenUnits;
use crate::clipping::Weighting;
use crate::target::Target;
use crate::trainer::ClippedSum;

/// What one round asks of the records.
pub(super) struct HistogramSum<'a> {
    target: &'a Target,
    weighting: Weighting,
    layout: Histograms,
    /// `[width - 1][outputs]`.
    sketch: Vec<f32>,
    stages: Vec<Stage>,
    /// The splits of the tree that gets its leaves.
    complete: Vec<Split>,
}

/// A growing tree.
struct Stage {
    splits: Vec<Split>,
    /// Each examined column, with the bucket of each of its bins.
    queries: Vec<(usize, Vec<u8>)>,
}

/// Clipped values of some records, in integer steps.
#[derive(Default)]
struct Block {
    rows: Vec<u32>,
    /// `[rows][width]`: what a record adds to a bucket.
    sketches: Vec<i64>,
    /// `[rows][2 * outputs]`: what it adds to a leaf of the complete tree.
    derivatives: Vec<i64>,
}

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

    /// The sum over units of these records. `labels` returns those of the given records, and how many numbers each takes.
    pub(super) fn sum(
        &self,
        records: &Records,
        units: &ChosenUnits,
        labels: impl Fn(&[u32]) -> (Vec<f32>, usize) + Sync,
        threads: NonZeroUsize,
    ) -> ClippedSum {
        let parts = in_parts(units.len(), threads, |range| {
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
            (counts.non_finite, counts.within) =
                (counts.non_finite + other.non_finite, counts.within + other.within);
            (sums, counts)
        });
        let (sums, counts) = merged.unwrap_or((Vec::new(), ClippedSum::zeros(0)));
        ClippedSum { sum: sums.into_iter().map(|steps| steps as f64 / STEPS).collect(), ..counts }
    }

    /// Computes and clips the units' derivatives. A unit's norm is bounded by the sum of its records' norms.
    fn block(
        &self,
        records: &Records,
        units: &[&[u32]],
        labels: &impl Fn(&[u32]) -> (Vec<f32>, usize),
        counts: &mut ClippedSum,
    ) -> Block {
        let (outputs, width) = (self.target.outputs(), self.layout.width());
        let mut block = Block { rows: units.concat(), ..Block::default() };
        let (labels, label_width) = labels(&block.rows);
        let (mut labels, mut values) = (labels.chunks_exact(label_width), Vec::new());
        let per_record = 2 * outputs + width;
        let square =
            |values: &[f32]| values.iter().map(|v| f64::from(*v) * f64::from(*v)).sum::<f64>();
        for unit in units {
            values.resize(unit.len() * per_record, 0.0);
            let mut norm = 0.0;
            for ((row, label), own) in
                unit.iter().zip(&mut labels).zip(values.chunks_exact_mut(per_record))
            {
                let (derivatives, sketch) = own.split_at_mut(2 * outputs);
                self.write_record(
                    &records.outputs[*row as usize * outputs..][..outputs],
                    label,
                    derivatives,
                    sketch,
                );
                norm +=
                    (square(derivatives) + self.layout.per_record() as f64 * square(sketch)).sqrt();
            }
            let factor = self.weighting.factor(norm * norm);
            counts.non_finite += usize::from(factor.is_none());
            counts.within += usize::from(factor == Some(1.0));
            let clipped =
                |value: &f32| factor.map_or(0, |factor| steps(factor * f64::from(*value)));
            for own in values.chunks_exact(per_record) {
                block.derivatives.extend(own[..2 * outputs].iter().map(clipped));
                block.sketches.extend(own[2 * outputs..].iter().map(clipped));
            }
        }
        block
    }

    fn write_record(
        &self,
        scores: &[f32],
        label: &[f32],
        derivatives: &mut [f32],
        sketch: &mut [f32],
    ) {
        let (gradients, curvatures) = derivatives.split_at_mut(scores.len());
        gradients.copy_from_slice(scores);
        curvatures.copy_from_slice(scores);
        self.target.gradient(gradients, label);
        self.target.curvature(curvatures, label);
        let projections = self.sketch.chunks_exact(scores.len());
        let projected =
            projections.map(|row| row.iter().zip(&*gradients).map(|(a, b)| a * b).sum());
        let curvature = curvatures.iter().sum::<f32>() / scores.len() as f32;
        sketch.iter_mut().zip(projected.chain([curvature])).for_each(|(slot, value)| *slot = value);
    }

    fn add_block(&self, codes: &Codes, block: &Block, sums: &mut [i64]) {
        let mut leaves = Vec::new();
        for (number, stage) in self.stages.iter().enumerate() {
            codes.leaves(&stage.splits, &block.rows, &mut leaves);
            for (query, (column, buckets)) in stage.queries.iter().enumerate() {
                let (column, histogram) =
                    ((*column, &buckets[..]), &mut sums[self.layout.histogram(number, query)]);
                // The width is a constant in each arm, so that the inner loop is one vector addition.
                match self.layout.width() {
                    2 => add_column::<2>(codes, column, block, &leaves, histogram),
                    3 => add_column::<3>(codes, column, block, &leaves, histogram),
                    _ => add_column::<4>(codes, column, block, &leaves, histogram),
                }
            }
        }
        codes.leaves(&self.complete, &block.rows, &mut leaves);
        let (width, sums) = (2 * self.target.outputs(), &mut sums[self.layout.leaves()]);
        for (leaf, own) in leaves.iter().zip(block.derivatives.chunks_exact(width)) {
            let sums = &mut sums[usize::from(*leaf) * width..][..width];
            sums.iter_mut().zip(own).for_each(|(sum, value)| *sum += value);
        }
    }
}

fn add_column<const WIDTH: usize>(
    codes: &Codes,
    (column, buckets): (usize, &[u8]),
    block: &Block,
    leaves: &[u16],
    histogram: &mut [i64],
) {
    let (histogram, sketches) =
        (histogram.as_chunks_mut::<WIDTH>().0, block.sketches.as_chunks::<WIDTH>().0);
    let (leaves, sketches) = (&leaves[..block.rows.len()], &sketches[..block.rows.len()]);
    codes.for_each_bin(column, &block.rows, |at, bin| {
        let sums = &mut histogram[usize::from(leaves[at]) * BUCKETS + usize::from(buckets[bin])];
        // Sums cannot overflow: see STEPS.
        for k in 0..WIDTH {
            sums[k] = sums[k].wrapping_add(sketches[at][k]);
        }
    });
}

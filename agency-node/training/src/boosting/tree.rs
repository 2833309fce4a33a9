//! A single regression tree, grown from per-record gradients.

use super::columns::{Bins, Column};

/// Maximum tree depth.
const MAX_DEPTH: usize = 5;
/// L2 regularisation, added to a leaf's sum of second derivatives.
const LAMBDA: f64 = 5.0;
/// Minimum sum of second derivatives in a leaf.
const MIN_CHILD_WEIGHT: f64 = 1.0;
/// Extra regularisation for categorical splits, which overfit more easily than thresholds do.
const CATEGORY_SMOOTHING: f64 = 10.0;
/// A bin's sum of second derivatives below this value is treated as rounding error.
const CURVATURE_TOLERANCE: f64 = 1e-7;

/// Sums of first and second derivatives.
type Sums = [f64; 2];

/// The inputs for growing a tree.
#[derive(Debug, Clone, Copy)]
pub(super) struct TreeBuilder<'a> {
    pub(super) columns: &'a [Column],
    pub(super) bins: &'a Bins,
    /// First and second derivative of each record's loss.
    pub(super) gradients: &'a [[f32; 2]],
    /// Learning rate, which scales the leaf values.
    pub(super) learning_rate: f64,
}

/// A tree or subtree.
#[derive(Debug)]
pub(super) enum Tree {
    Leaf(f32),
    Split {
        column: usize,
        /// For each bin whether it goes to the first child.
        first: Vec<bool>,
        children: Box<[Tree; 2]>,
    },
}

impl Tree {
    /// Grows a tree on `records`, and reorders them.
    pub(super) fn grow(builder: TreeBuilder<'_>, records: &mut [u32]) -> Self {
        builder.grow_subtree(records, builder.histogram(records), MAX_DEPTH)
    }

    /// Adds the tree's prediction for each record to `scores[record * outputs + output]`.
    pub(super) fn add_to_scores(
        &self,
        bins: &Bins,
        scores: &mut [f32],
        (output, outputs): (usize, usize),
    ) {
        for (row, scores) in scores.chunks_exact_mut(outputs).enumerate() {
            let (mut node, row) = (self, bins.row(row));
            while let Self::Split { column, first, children } = node {
                node = &children[usize::from(!first[usize::from(row[*column])])];
            }
            if let Self::Leaf(leaf_value) = node {
                scores[output] += leaf_value;
            }
        }
    }
}

impl TreeBuilder<'_> {
    /// Grows a subtree with at most `depth` levels of splits. `sums` is the gradient histogram of `records`.
    fn grow_subtree(self, records: &mut [u32], sums: Vec<Sums>, depth: usize) -> Tree {
        let split = if depth > 0 { self.best_split(&sums) } else { None };
        let Some((column, first)) = split else {
            let [gradient, curvature] =
                self.columns.first().map_or([0.0; 2], |column| total(&sums[column.bins.clone()]));
            return Tree::Leaf((-self.learning_rate * gradient / (curvature + LAMBDA)) as f32);
        };
        let mut first_row_count = 0;
        for at in 0..records.len() {
            if first[usize::from(self.bins.row(records[at] as usize)[column])] {
                records.swap(at, first_row_count);
                first_row_count += 1;
            }
        }
        let (first_rows, second_rows) = records.split_at_mut(first_row_count);
        // The larger child's histogram is the parent's minus the smaller child's.
        let first_is_smaller = first_rows.len() < second_rows.len();
        let smaller = self.histogram(if first_is_smaller { first_rows } else { second_rows });
        let subtract = |(sum, subtracted): (&Sums, &Sums)| match sum[1] - subtracted[1] {
            curvature @ CURVATURE_TOLERANCE.. => [sum[0] - subtracted[0], curvature],
            _ => [0.0; 2],
        };
        let larger: Vec<Sums> = sums.iter().zip(&smaller).map(subtract).collect();
        let (first_histogram, second_histogram) =
            if first_is_smaller { (smaller, larger) } else { (larger, smaller) };
        let children = [
            self.grow_subtree(first_rows, first_histogram, depth - 1),
            self.grow_subtree(second_rows, second_histogram, depth - 1),
        ];
        Tree::Split { column, first, children: Box::new(children) }
    }

    /// Returns the gradient histogram of `records` over the bins of all columns.
    fn histogram(self, records: &[u32]) -> Vec<Sums> {
        let starts: Vec<usize> = self.columns.iter().map(|column| column.bins.start).collect();
        let mut sums = vec![[0.0; 2]; self.columns.last().map_or(0, |column| column.bins.end)];
        for record in records {
            let [gradient, curvature] = self.gradients[*record as usize].map(f64::from);
            for (start, bin) in starts.iter().zip(self.bins.row(*record as usize)) {
                let sum = &mut sums[start + usize::from(*bin)];
                sum[0] += gradient;
                sum[1] += curvature;
            }
        }
        sums
    }

    /// Returns the split that reduces the loss most, if any: its column, and for each bin whether it goes to the first
    /// child.
    fn best_split(self, sums: &[Sums]) -> Option<(usize, Vec<bool>)> {
        let (mut best_gain, mut found) = (0.0, None);
        for (column_index, column) in self.columns.iter().enumerate() {
            let (sums, ordered) = (&sums[column.bins.clone()], column.is_ordered());
            let (total_sums, mean) =
                (total(sums), |bin: &usize| sums[*bin][0] / (sums[*bin][1] + CATEGORY_SMOOTHING));
            // Two categories (three bins, with the missing-value bin) leave no subset to choose, so they need no extra
            // regularisation.
            let child_smoothing = if ordered || sums.len() <= 3 { 0.0 } else { CATEGORY_SMOOTHING };
            let gain = |[g, h]: Sums, smoothing: f64| g * g / (h + LAMBDA + smoothing);
            let mut order: Vec<usize> = (0..sums.len()).filter(|bin| sums[*bin][1] > 0.0).collect();
            if !ordered {
                // The best subset of categories is a prefix of this order (Fisher 1958).
                order.sort_by(|a, b| mean(a).total_cmp(&mean(b)));
            }
            // Try sending missing values to either side of the threshold.
            let missing = sums.len() - 1;
            let extra_missing_placements = usize::from(ordered && order.last() == Some(&missing));
            for _ in 0..=extra_missing_placements {
                let mut first_sums = [0.0; 2];
                for (count, bin) in order.iter().enumerate().take(order.len().saturating_sub(1)) {
                    first_sums = [first_sums[0] + sums[*bin][0], first_sums[1] + sums[*bin][1]];
                    let second_sums =
                        [total_sums[0] - first_sums[0], total_sums[1] - first_sums[1]];
                    let split_gain = gain(first_sums, child_smoothing)
                        + gain(second_sums, child_smoothing)
                        - gain(total_sums, 0.0);
                    if first_sums[1] >= MIN_CHILD_WEIGHT
                        && second_sums[1] >= MIN_CHILD_WEIGHT
                        && split_gain > best_gain
                    {
                        (best_gain, found) = (
                            split_gain,
                            Some((
                                column_index,
                                order[..=count].to_vec(),
                                first_sums[1] > second_sums[1],
                            )),
                        );
                    }
                }
                order.rotate_right(extra_missing_placements);
            }
        }
        let (column_index, first_bins, first_is_larger) = found?;
        let (sums, ordered) = (
            &sums[self.columns[column_index].bins.clone()],
            self.columns[column_index].is_ordered(),
        );
        let missing = sums.len() - 1;
        let threshold_bin = first_bins.iter().copied().filter(|bin| *bin != missing).max();
        // An empty bin of an ordered column goes to its side of the split's threshold. An empty category or
        // missing-value bin goes to the child with the larger sum of second derivatives.
        let goes_first = |bin: usize| {
            if sums[bin][1] > 0.0 {
                first_bins.contains(&bin)
            } else {
                if ordered && bin != missing {
                    threshold_bin.is_some_and(|threshold_bin| bin < threshold_bin)
                } else {
                    first_is_larger
                }
            }
        };
        Some((column_index, (0..sums.len()).map(goes_first).collect()))
    }
}

fn total(sums: &[Sums]) -> Sums {
    sums.iter().fold([0.0; 2], |total_sums, sum| [total_sums[0] + sum[0], total_sums[1] + sum[1]])
}

//! Chooses a node's split from its gradient histogram. This module knows nothing of records.

use super::columns::Column;

/// L2 regularisation, added to a leaf's sum of second derivatives.
pub(super) const LAMBDA: f64 = 5.0;
/// Minimum sum of second derivatives in a leaf.
const MIN_CHILD_WEIGHT: f64 = 1.0;
/// Extra regularisation for categorical splits, which overfit more easily than thresholds do.
const CATEGORY_SMOOTHING: f64 = 10.0;

/// Sums of first and second derivatives.
pub(super) type Sums = [f64; 2];

/// A division of a column's bins between two children.
#[derive(Debug)]
pub(super) struct Split {
    pub(super) column: usize,
    /// For each of the column's bins, whether it goes to the second child.
    pub(super) goes_second: Vec<bool>,
}

/// A split that sends a prefix of a column's ordered bins to the first child.
struct Prefix {
    gain: f64,
    length: usize,
    /// Whether the first child has the larger sum of second derivatives.
    is_larger: bool,
}

/// Returns the split that reduces the loss most, if any. `histogram` covers the bins of all columns.
pub(super) fn find_best_split(columns: &[Column], histogram: &[Sums]) -> Option<Split> {
    let (mut best_gain, mut found) = (0.0, None);
    let (mut order, mut first_bins) = (Vec::new(), Vec::new());
    let total = find_total(columns, histogram);
    for (index, column) in columns.iter().enumerate() {
        let (sums, is_ordered) = (&histogram[column.bins.clone()], column.is_ordered());
        list_filled_bins(sums, &mut order);
        if !is_ordered {
            // The best subset of categories is a prefix of this order (Fisher 1958).
            let mean = |bin: &usize| sums[*bin][0] / (sums[*bin][1] + CATEGORY_SMOOTHING);
            order.sort_by(|a, b| mean(a).total_cmp(&mean(b)));
        }
        // Two categories (three bins, with the missing-value bin) leave no subset to choose, so they need no extra
        // regularisation.
        let smoothing = if is_ordered || sums.len() <= 3 { 0.0 } else { CATEGORY_SMOOTHING };
        // Try sending missing values to either side of the threshold.
        let extra_placements = usize::from(is_ordered && order.last() == Some(&(sums.len() - 1)));
        for _ in 0..=extra_placements {
            if let Some(prefix) = find_better_prefix(sums, &order, total, smoothing, best_gain) {
                (best_gain, found) = (prefix.gain, Some((index, prefix.is_larger)));
                first_bins.clear();
                first_bins.extend_from_slice(&order[..prefix.length]);
            }
            order.rotate_right(extra_placements);
        }
    }
    let (index, first_is_larger) = found?;
    let column = &columns[index];
    let sums = &histogram[column.bins.clone()];
    let goes_second = assign_bins(sums, column.is_ordered(), &first_bins, first_is_larger);
    Some(Split { column: index, goes_second })
}

pub(super) fn add([g, h]: Sums, other: &Sums) -> Sums {
    [g + other[0], h + other[1]]
}

/// Returns the sums over all records of a histogram, which any one column gives.
pub(super) fn find_total(columns: &[Column], histogram: &[Sums]) -> Sums {
    let bins = columns.first().map_or(0..0, |column| column.bins.clone());
    histogram[bins].iter().fold([0.0; 2], add)
}

/// Replaces `order` by the bins that hold records.
fn list_filled_bins(sums: &[Sums], order: &mut Vec<usize>) {
    order.resize(sums.len(), 0);
    let mut count = 0;
    for (bin, sum) in sums.iter().enumerate() {
        order[count] = bin;
        count += usize::from(sum[1] > 0.0);
    }
    order.truncate(count);
}

/// Returns the best prefix of the bins in `order`, if it gains more than `least_gain`.
fn find_better_prefix(
    sums: &[Sums],
    order: &[usize],
    total: Sums,
    smoothing: f64,
    least_gain: f64,
) -> Option<Prefix> {
    let score = |[g, h]: Sums, smoothing: f64| g * g / (h + LAMBDA + smoothing);
    let (parent_score, mut first) = (score(total, 0.0), [0.0; 2]);
    let mut best = Prefix { gain: least_gain, length: 0, is_larger: false };
    for (at, bin) in order.split_last()?.1.iter().enumerate() {
        first = add(first, &sums[*bin]);
        let second = [total[0] - first[0], total[1] - first[1]];
        let gain = score(first, smoothing) + score(second, smoothing) - parent_score;
        if gain > best.gain && first[1] >= MIN_CHILD_WEIGHT && second[1] >= MIN_CHILD_WEIGHT {
            best = Prefix { gain, length: at + 1, is_larger: first[1] > second[1] };
        }
    }
    (best.length > 0).then_some(best)
}

/// Returns for each bin whether it goes to the second child.
///
/// An empty bin of an ordered column goes to its side of the split's threshold. An empty category or missing-value bin goes
/// to the child with the larger sum of second derivatives.
fn assign_bins(
    sums: &[Sums],
    is_ordered: bool,
    first_bins: &[usize],
    first_is_larger: bool,
) -> Vec<bool> {
    let missing = sums.len() - 1;
    let threshold = first_bins.iter().copied().filter(|bin| *bin != missing).max();
    let unless_listed = |(bin, sum): (usize, &Sums)| {
        if sum[1] > 0.0 {
            true
        } else if is_ordered && bin != missing {
            threshold.is_none_or(|threshold| bin >= threshold)
        } else {
            !first_is_larger
        }
    };
    let mut goes_second: Vec<bool> = sums.iter().enumerate().map(unless_listed).collect();
    first_bins.iter().for_each(|bin| goes_second[*bin] = false);
    goes_second
}

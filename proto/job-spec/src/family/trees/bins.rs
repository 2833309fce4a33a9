//! The public bins of a column. Records are counted per bin before training, and splits lie between bins.

use std::sync::OnceLock;

use super::Trees;

/// Number of equal-width bins between a numeric column's bounds.
const UNIFORM_BINS: usize = 128;

/// How many times the lowest and the highest equal-width bin, respectively, are halved. Skewed features cluster near a
/// bound, and so need finer bins there. The `i`-th halving (from 1) adds two bin edges, at the distances `d` and
/// `d / sqrt(2)` from the bound, where `d` is the width of an equal-width bin divided by `2^i`.
const EDGE_HALVINGS: (usize, usize) = (10, 4);

/// Returns the increasing bin edges of a numeric column whose bounds are scaled to -1 and 1.
#[must_use]
pub fn edges() -> &'static [f64] {
    static EDGES: OnceLock<Vec<f64>> = OnceLock::new();
    EDGES.get_or_init(|| {
        let width = 2.0 / UNIFORM_BINS as f64;
        let mut edges: Vec<f64> = (1..UNIFORM_BINS).map(|bin| -1.0 + width * bin as f64).collect();
        for (halvings, bound, inwards) in
            [(EDGE_HALVINGS.0, -1.0, 1.0), (EDGE_HALVINGS.1, 1.0, -1.0)]
        {
            let mut offset = width;
            for _ in 0..halvings {
                offset /= 2.0;
                edges.extend(
                    [offset, offset * 0.5f64.sqrt()].map(|offset| bound + inwards * offset),
                );
            }
        }
        edges.sort_unstable_by(f64::total_cmp);
        edges
    })
}

/// Returns the number of bins for a column with `categories` categories (0 if numeric). The last bin holds missing and
/// unlisted values.
#[must_use]
pub fn bins(categories: u32) -> usize {
    if categories == 0 { edges().len() + 2 } else { categories as usize + 1 }
}

/// Returns the bin of a feature value, which is a scaled number, a category index or NaN (missing).
#[inline]
#[must_use]
pub fn bin(categories: u32, cell: f32) -> usize {
    match categories {
        _ if cell.is_nan() => bins(categories) - 1,
        0 => edges().partition_point(|edge| *edge <= f64::from(cell)),
        _ => (cell as usize).min(categories as usize),
    }
}

impl Trees {
    /// Returns the number of fine bins of a numeric column that the statistics round merges into one count.
    #[must_use]
    pub fn bins_per_count(&self) -> usize {
        match self.histogram_bins as usize {
            0 => 1,
            wanted => (bins(0) - 1).div_ceil(wanted),
        }
    }

    /// Returns the number of counts per numeric column in the statistics round. A column's last count is that of its
    /// missing values.
    #[must_use]
    pub fn numeric_column_counts(&self) -> usize {
        (bins(0) - 1).div_ceil(self.bins_per_count()) + 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_has_a_bin_and_values_near_a_bound_get_distinct_bins() {
        assert!(edges().windows(2).all(|pair| pair[0] < pair[1]));
        assert_eq!([bin(0, -1.0), bin(0, 1.0), bin(0, f32::NAN)], [0, bins(0) - 2, bins(0) - 1]);
        let skewed = [1e-4, 3e-4, 1e-3, 3e-3, 1e-2]
            .map(|distance_from_bound| bin(0, distance_from_bound - 1.0));
        assert!(skewed.windows(2).all(|pair| pair[0] < pair[1]), "{skewed:?}");
        // A value that equals a bin edge belongs to the bin above that edge.
        assert_eq!(bin(0, 0.0), edges().partition_point(|edge| *edge < 0.0) + 1);
        assert_eq!([bin(3, 2.0), bin(3, f32::NAN), bins(3)], [2, 3, 4]);
    }
}

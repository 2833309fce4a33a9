//! Chooses the bins of time of one stratum of a Cox model without noise. If there are enough bins, each time at which events
//! occur gets its own, and the fit is exact.

use crate::regression::time_grid::TimeGrid;

/// The limit on a bin's size starts at this fraction of the mean size, and grows by `GROWTH` until the bins are few enough.
const FIRST_LIMIT: f64 = 0.1;
const GROWTH: f64 = 1.15;
const MAX_ATTEMPTS: usize = 100;

/// One bin of a published histogram.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Bin {
    pub events: f64,
    pub censored: f64,
    /// The mean and standard deviation of the events' positions, which run from 0 at the bin's start to 1 at its end.
    pub position: f64,
    pub spread: f64,
    /// The number of rows at risk of the bin's events.
    pub at_risk: f64,
    /// A time at this position or later counts as no earlier than the bin's events.
    pub at_risk_from: f64,
}

/// Returns a grid with at most `limit` bins, and at least one. A bin's size is the mean of its shares of the events, of the
/// cumulative hazard and of the rows.
pub(super) fn refine(grid: &TimeGrid, bins: &[Bin], limit: usize) -> TimeGrid {
    let amounts =
        |bin: &Bin| [bin.events, bin.events / bin.at_risk.max(1.0), bin.events + bin.censored];
    let totals = [0, 1, 2].map(|kind| bins.iter().map(|bin| amounts(bin)[kind]).sum::<f64>());
    let size = |bin: &Bin| {
        let shares = amounts(bin).into_iter().zip(totals);
        shares.map(|(amount, total)| amount / total.max(f64::MIN_POSITIVE)).sum::<f64>() / 3.0
    };
    let sizes: Vec<f64> = bins.iter().map(size).collect();
    let mut max_size = FIRST_LIMIT / limit as f64;
    let mut edges = vec![grid.edges[0]];
    for _ in 0..MAX_ATTEMPTS {
        if let Some(inner) = inner_edges(grid, bins, &sizes, max_size, limit) {
            edges.extend(inner);
            break;
        }
        max_size *= GROWTH;
    }
    edges.push(grid.edges[grid.bin_count()]);
    TimeGrid { edges }
}

/// Merges bins up to `max_size`, and splits larger bins unless their events are tied. Returns `None` if that gives more
/// than `limit` bins.
fn inner_edges(
    grid: &TimeGrid,
    bins: &[Bin],
    sizes: &[f64],
    max_size: f64,
    limit: usize,
) -> Option<Vec<f64>> {
    // `pending` is the size since the first event after the last edge.
    let (mut edges, mut pending) = (Vec::new(), 0.0);
    for ((bin, size), ends) in bins.iter().zip(sizes).zip(grid.edges.windows(2)) {
        if bin.events > 0.0 && pending > 0.0 && pending + size > max_size {
            edges.push(ends[0]);
            pending = 0.0;
        }
        let pieces =
            if bin.spread > 0.0 { (size / max_size).ceil().min(2.0 * bin.events) } else { 1.0 };
        if edges.len() as f64 + pieces > limit as f64 {
            return None;
        }
        // Evenly spread events reach `sqrt(3)` standard deviations from their mean.
        let reach = 3.0_f64.sqrt() * bin.spread;
        let (from, to) = ((bin.position - reach).max(0.0), (bin.position + reach).min(1.0));
        let edge = |piece: usize| {
            ends[0] + (ends[1] - ends[0]) * (from + (to - from) * piece as f64 / pieces)
        };
        edges.extend((1..pieces as usize).map(edge));
        if bin.events > 0.0 || pending > 0.0 {
            pending += size / pieces.max(1.0);
        }
    }
    Some(edges)
}

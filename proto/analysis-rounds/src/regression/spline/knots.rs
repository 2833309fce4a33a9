//! Chooses the knots that a spline's specification leaves open, from the distribution of its input.

use super::distribution::{Distribution, divide, shortest_decimal};
use super::spec::{Spline, are_distinct};

/// The probabilities of [`FittedSpline::percentiles`](super::FittedSpline::percentiles).
pub(super) const PERCENTILES: [f64; 3] = [0.01, 0.5, 0.99];

/// An estimated boundary knot has at least this share of the records beyond it. The extremes are hidden by the noise, and
/// a cubic piece that ends far out in a tail would rest on a few records with a very large influence.
const MIN_OUTER_SHARE: f64 = 0.025;

/// An estimated knot is rounded by at most this fraction of the distance to its nearest neighbour.
const MAX_ROUNDING: f64 = 0.05;

/// Where records are tied, a bin's weight is limited to this fraction of the weight between two knots.
const MAX_BIN_WEIGHT: f64 = 0.9;

/// The number of iterations that find that limit.
const CAPPING_STEPS: usize = 40;

/// All knots of a spline.
pub(super) struct Knots {
    pub values: Vec<f64>,
    /// Whether ties kept them from their usual quantiles.
    pub have_moved: bool,
}

/// Returns distinct knots within the public `range`, or `None` if the range is too narrow to hold them. With `is_exact`,
/// the distribution's bins isolate the order statistics of [`exact_positions`].
pub(super) fn choose(
    spline: &Spline,
    distribution: &Distribution,
    range: (f64, f64),
    is_exact: bool,
) -> Option<Knots> {
    let slots = spline.slots();
    if slots.len() == 2 || !spline.interior.is_empty() {
        // At most the boundary knots are open. One that does not enclose the given knots moves to the end of the records,
        // and then to the bound.
        let mut values = quantiles(spline, distribution, range, is_exact);
        let last = values.len() - 1;
        let records = [distribution.quantile(0.0), distribution.quantile(1.0).min(range.1)];
        for [low, high] in [records, [range.0, range.1]].into_iter().skip(usize::from(is_exact)) {
            if !are_distinct(&values[..2], range) {
                values[0] = low;
            }
            if !are_distinct(&values[last - 1..], range) {
                values[last] = high;
            }
        }
        return are_distinct(&values, range).then_some(Knots { values, have_moved: false });
    }
    let usual = quantiles(spline, distribution, range, is_exact);
    let are_apart = |pair: &[f64]| distribution.bin_of(pair[0]) != distribution.bin_of(pair[1]);
    if are_distinct(&usual, range) && usual.windows(2).all(are_apart) {
        return Some(Knots { values: usual, have_moved: false });
    }
    let capped = quantiles(spline, &cap_ties(spline, distribution), range, false);
    let last = capped.len() - 1;
    let [from, to] = spline.boundary.unwrap_or([range.0, range.1]);
    let evenly = |from: f64, to: f64| divide(from, to, last).collect::<Vec<f64>>();
    let (within_data, within_bounds) = (evenly(capped[0], capped[last]), evenly(from, to));
    let mut candidates = [capped, within_data, within_bounds].into_iter();
    let values = candidates.find(|values| are_distinct(values, range))?;
    Some(Knots { values, have_moved: true })
}

/// Returns for each open knot its zero-based position among the sorted records, as in Hyndman and Fan's definition 7,
/// which is R's default.
pub(super) fn exact_positions(spline: &Spline, distribution: &Distribution) -> Vec<Option<f64>> {
    let (from, count) = eligible_records(spline, distribution);
    let position = |(slot, probability): (Option<f64>, f64)| {
        slot.is_none().then(|| from + probability * (count - 1.0).max(0.0))
    };
    spline.slots().into_iter().zip(spline.probabilities()).map(position).collect()
}

/// Returns the number of records below given boundary knots, and the number within them. As in R, only the latter
/// determine the other knots.
fn eligible_records(spline: &Spline, distribution: &Distribution) -> (f64, f64) {
    let [from, to] = spline.boundary.map_or([0.0, distribution.total()], |[first, last]| {
        [first, last.next_up()].map(|value| distribution.rank_of(value))
    });
    (from, to - from)
}

/// Returns the given knots, and quantiles for the others.
fn quantiles(
    spline: &Spline,
    distribution: &Distribution,
    (low, high): (f64, f64),
    is_exact: bool,
) -> Vec<f64> {
    let (slots, (from, count)) = (spline.slots(), eligible_records(spline, distribution));
    let order_statistic = |rank: f64| {
        let bin = distribution.bin_at_rank(rank);
        shortest_decimal(distribution.edges[bin], distribution.edges[bin + 1])
    };
    let open = exact_positions(spline, distribution).into_iter().zip(spline.probabilities());
    let open = open.map(|(position, probability)| match position {
        Some(position) if is_exact => {
            let [below, above] = [position.floor(), position.ceil()].map(order_statistic);
            // Remove the rounding error of the interpolation, which would show in the printed knot.
            let (value, error) =
                (below + position.fract() * (above - below), 1e-9 * (above - below));
            shortest_decimal(value - error, value + error)
        }
        _ => distribution.value_at_rank(
            from + probability.clamp(MIN_OUTER_SHARE, 1.0 - MIN_OUTER_SHARE) * count,
        ),
    });
    let knots: Vec<f64> =
        open.zip(&slots).map(|(value, slot)| slot.unwrap_or(value.max(low).min(high))).collect();
    let round = |(index, knot): (usize, &f64)| {
        if is_exact || slots[index].is_some() {
            return *knot;
        }
        let neighbours =
            [index.wrapping_sub(1), index + 1].into_iter().flat_map(|at| knots.get(at));
        let margin =
            MAX_ROUNDING * neighbours.map(|other| (other - knot).abs()).fold(f64::MAX, f64::min);
        shortest_decimal((knot - margin).max(low), (knot + margin).min(high).next_up())
    };
    knots.iter().enumerate().map(round).collect()
}

/// Limits the weight of the fullest bins, so that no bin holds two knots if enough bins have records.
fn cap_ties(spline: &Spline, distribution: &Distribution) -> Distribution {
    let probabilities = spline.probabilities();
    let share = MAX_BIN_WEIGHT * (probabilities[1] - probabilities[0].max(MIN_OUTER_SHARE));
    let capped = |cap: f64| distribution.counts().map(move |count| count.min(cap));
    let cap = (0..CAPPING_STEPS).fold(f64::MAX, |cap, _| share * capped(cap).sum::<f64>());
    Distribution::from_counts(distribution.edges.clone(), capped(cap))
}

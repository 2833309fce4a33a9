//! The rules that give agencies different mixes of labels. They assign *units*, which are rows or persons, and do no I/O.

use rand_chacha::ChaCha20Rng;

use super::assignment::sizes;
use super::rows::Rows;
use crate::draws::{dirichlet, shuffle, uniform};

/// Divides the units of each label among the agencies, in shares from a symmetric Dirichlet distribution. Returns each agency's
/// units. An agency that would have none gets one from the largest agency, because a job needs records at every agency.
pub(super) fn divide_each_label(
    rows: &Rows,
    train: &[u32],
    (agencies, alpha): (usize, f64),
    rng: &mut ChaCha20Rng,
) -> Vec<Vec<u32>> {
    let mut by_agency = vec![Vec::new(); agencies];
    for units in group_by_label(rows, train) {
        let (mut sum, mut first) = (0.0, 0);
        for (own, share) in by_agency.iter_mut().zip(dirichlet(&vec![alpha; agencies], rng)) {
            // Round the cumulative shares, which end at 1, so that no unit is lost.
            sum += share;
            let end = ((sum * units.len() as f64).round() as usize).clamp(first, units.len());
            own.extend(&units[first..end]);
            first = end;
        }
    }
    for agency in 0..agencies {
        if by_agency[agency].is_empty() {
            let unit = by_agency.iter_mut().max_by_key(|units| units.len()).and_then(Vec::pop);
            by_agency[agency].extend(unit);
        }
    }
    by_agency
}

/// Sorts the units by label, cuts them into `per_agency` equal shards for each agency, and deals the shards out at random.
/// Returns each agency's units, or `None` if there are fewer units than shards.
pub(super) fn deal_shards(
    rows: &Rows,
    train: &[u32],
    (agencies, per_agency): (usize, usize),
    rng: &mut ChaCha20Rng,
) -> Option<Vec<Vec<u32>>> {
    let sorted = group_by_label(rows, train).concat();
    let count = agencies.checked_mul(per_agency).filter(|count| *count <= sorted.len())?;
    let shard = |at: &usize| &sorted[at * sorted.len() / count..(at + 1) * sorted.len() / count];
    let mut order: Vec<usize> = (0..count).collect();
    shuffle(&mut order, rng);
    let units = |own: &[usize]| own.iter().flat_map(shard).copied().collect();
    Some(order.chunks(per_agency).map(units).collect())
}

/// Each agency draws its label proportions, then draws units accordingly while any remain.
pub(super) fn assign_by_label(
    rows: &Rows,
    train: &[u32],
    (agencies, alpha): (usize, f64),
    rng: &mut ChaCha20Rng,
    mut assign: impl FnMut(u32, usize),
) {
    let mut units_by_label = group_by_label(rows, train);
    // A label's Dirichlet concentration is `alpha` times that label's share of the training units.
    let parameter = |label_units: &Vec<u32>| alpha * label_units.len() as f64 / train.len() as f64;
    let parameters: Vec<f64> = units_by_label.iter().map(parameter).collect();
    let equal = vec![1.0 / agencies as f64; agencies];
    for (agency, size) in sizes(&equal, train.len()).into_iter().enumerate() {
        let shares = dirichlet(&parameters, rng);
        let mut sums = cumulative_weights(&shares, &units_by_label);
        let mut assigned = 0;
        while assigned < size {
            let draw = uniform(rng) * sums.last().copied().unwrap_or_default();
            let key = sums.partition_point(|sum| *sum <= draw);
            match units_by_label.get_mut(key).and_then(Vec::pop) {
                Some(unit) => {
                    assign(unit, agency);
                    assigned += 1;
                }
                // No unit with the drawn label remains, so recompute the weights without that label.
                None => sums = cumulative_weights(&shares, &units_by_label),
            }
        }
    }
}

/// Returns the cumulative shares of the labels that have units left. If no label with a positive share has units left,
/// the other labels are weighted by their remaining units.
fn cumulative_weights(shares: &[f64], units_by_label: &[Vec<u32>]) -> Vec<f64> {
    let cumulative_sum = |weight: &dyn Fn(usize, &Vec<u32>) -> f64| {
        let mut sum = 0.0;
        let add = |(at, label_units): (usize, &Vec<u32>)| {
            sum += weight(at, label_units);
            sum
        };
        units_by_label.iter().enumerate().map(add).collect::<Vec<f64>>()
    };
    let cumulative_shares =
        cumulative_sum(&|at, label_units| if label_units.is_empty() { 0.0 } else { shares[at] });
    if cumulative_shares.last().is_some_and(|sum| *sum > 0.0) {
        return cumulative_shares;
    }
    cumulative_sum(&|_, label_units| label_units.len() as f64)
}

/// Returns the units of each label, in the order of `train`. A person's label is that of their first row.
fn group_by_label(rows: &Rows, train: &[u32]) -> Vec<Vec<u32>> {
    let mut units_by_label = vec![Vec::new(); rows.key_count()];
    for unit in train {
        let label = rows.unit_rows(unit).first().map_or(0, |row| rows.key(*row));
        units_by_label[label].push(*unit);
    }
    units_by_label
}

//! Assigns rows to agencies.
//!
//! This module works on row indices and does no I/O. Test rows are drawn from the seed first, so all partitions of a
//! table with one seed are evaluated on the same records.
//!
//! The assigned units are single rows, or persons with all of their rows.

use rand_chacha::ChaCha20Rng;

use super::PartitionRule;
use super::rows::Rows;
use crate::draws::{dirichlet, shuffle, stream, uniform};

/// Marks a test row.
pub(super) const HELD_OUT: u32 = u32::MAX;

/// Returns the agency of each row, or [`HELD_OUT`]. Every agency gets at least one row.
///
/// # Errors
/// If there are too few rows for the number of agencies. The message gives the remedy.
pub(super) fn assign_rows(
    rows: &Rows,
    by: &PartitionRule,
    names: &[String],
    held_out: f64,
    seed: u64,
) -> Result<Vec<u32>, String> {
    let agencies = names.len();
    let all = rows.units();
    let what = if rows.has_persons() { "persons" } else { "records" };
    if all == 0 {
        return Err("it has no records".to_owned());
    }
    // If the partition column identifies persons, some of its values must be held out entirely.
    let spare = match by {
        PartitionRule::Column { .. } if rows.has_persons() => rows.kinds().saturating_sub(agencies),
        _ => 0,
    };
    let train = training_units(rows, spare, held_out, seed);
    if held_out > 0.0 && train.len() == all {
        return Err(format!(
            "of {all} {what} none can be held out: raise test_share, use fewer agencies, or name a test table"
        ));
    }
    if train.len() < agencies {
        let left = train.len();
        return Err(format!(
            "{left} {what} to train on for {agencies} agencies: use at most {left}"
        ));
    }
    let (mut to, rng) = (vec![HELD_OUT; rows.count()], &mut stream(seed, "dealt out", &[]));
    let mut give = |own: &[u32], agency: usize| {
        for row in own {
            if let Some(to) = to.get_mut(*row as usize) {
                *to = agency as u32;
            }
        }
    };
    match by {
        PartitionRule::Iid => {
            let units = train.iter().enumerate();
            units.for_each(|(at, unit)| give(rows.unit_rows(unit), at % agencies));
        }
        PartitionRule::Quantity { alpha } => {
            let shares = dirichlet(&vec![*alpha; agencies], rng);
            let mut left = train.iter();
            for (agency, size) in sizes(&shares, train.len()).into_iter().enumerate() {
                left.by_ref().take(size).for_each(|unit| give(rows.unit_rows(unit), agency));
            }
        }
        PartitionRule::Column { column } => {
            let agency_of = by_value(rows, &train, names, rng).map_err(|limit| {
                format!(
                    "column {column:?} has {limit} values for {agencies} agencies: use at most {limit}"
                )
            })?;
            for row in train.iter().flat_map(|unit| rows.unit_rows(unit)) {
                give(std::slice::from_ref(row), agency_of[rows.kind(*row)]);
            }
        }
        PartitionRule::Dirichlet { alpha } => {
            let give = |unit: u32, agency: usize| give(rows.unit_rows(&unit), agency);
            by_label(rows, &train, (agencies, *alpha), rng, give);
        }
    }
    Ok(to)
}

/// Returns the training units in random order. At most `spare` partition keys lose all their rows to the test set.
fn training_units(rows: &Rows, mut spare: usize, held_out: f64, seed: u64) -> Vec<u32> {
    let mut order: Vec<u32> = (0..rows.units() as u32).collect();
    shuffle(&mut order, &mut stream(seed, "held out", &[]));
    let mut left = rows.counts();
    let mut wanted = (held_out * order.len() as f64).round() as usize;
    order.retain(|unit| {
        if wanted == 0 {
            return true;
        }
        let own = rows.unit_rows(unit);
        let is_last = |row: &&u32| {
            let left = &mut left[rows.kind(**row)];
            *left -= 1;
            *left == 0
        };
        let gone = own.iter().filter(is_last).count();
        if gone > spare {
            own.iter().for_each(|row| left[rows.kind(*row)] += 1);
            return true;
        }
        spare -= gone;
        wanted -= 1;
        false
    });
    order
}

/// Converts shares to row counts of at least 1.
fn sizes(shares: &[f64], rows: usize) -> Vec<usize> {
    let free = rows.saturating_sub(shares.len());
    let (mut sum, mut before) = (0.0, 0);
    let size = |share: &f64| {
        sum += share;
        // Round the cumulative shares, which end at 1, so that no row is lost.
        let upto = ((sum * free as f64).round() as usize).clamp(before, free);
        1 + upto - std::mem::replace(&mut before, upto)
    };
    shares.iter().map(size).collect()
}

/// Returns the agency of each partition key. A key goes to the agency of the same name, if any; the others are
/// distributed evenly.
///
/// # Errors
/// If there are too few keys. The error is the maximum possible number of agencies.
fn by_value(
    rows: &Rows,
    train: &[u32],
    agencies: &[String],
    rng: &mut ChaCha20Rng,
) -> Result<Vec<usize>, usize> {
    let mut is_left = vec![false; rows.kinds()];
    for row in train.iter().flat_map(|unit| rows.unit_rows(unit)) {
        is_left[rows.kind(*row)] = true;
    }
    let kinds = rows.matching_agencies(agencies).into_iter().zip(is_left);
    let kinds: Vec<(Option<usize>, bool)> = kinds.collect();
    let mut named = vec![0_usize; agencies.len()];
    let namesakes = kinds.iter().filter(|(_, is_left)| *is_left).filter_map(|(agency, _)| *agency);
    namesakes.for_each(|agency| named[agency] += 1);
    let others = kinds.iter().filter(|kind| **kind == (None, true)).count();
    let limit = others + named.iter().filter(|kinds| **kinds > 0).count();
    if limit < agencies.len() {
        return Err(limit);
    }
    // Agencies with the fewest keys come first.
    let named = &named;
    let order = (0..).flat_map(|limit| (0..named.len()).filter(move |at| named[*at] <= limit));
    let mut order: Vec<usize> = order.take(others).collect();
    shuffle(&mut order, rng);
    let mut order = order.into_iter();
    let agency = |kind: (Option<usize>, bool)| match kind {
        (Some(agency), _) => agency,
        (None, true) => order.next().unwrap_or_default(),
        (None, false) => 0,
    };
    Ok(kinds.into_iter().map(agency).collect())
}

/// Each agency draws its label proportions, then draws units accordingly while any remain. A person's label is that of
/// their first row.
fn by_label(
    rows: &Rows,
    train: &[u32],
    (agencies, alpha): (usize, f64),
    rng: &mut ChaCha20Rng,
    mut give: impl FnMut(u32, usize),
) {
    let mut piles = vec![Vec::new(); rows.kinds()];
    for unit in train {
        let first = rows.unit_rows(unit).first().map_or(0, |row| rows.kind(*row));
        piles[first].push(*unit);
    }
    let parameter = |pile: &Vec<u32>| alpha * pile.len() as f64 / train.len() as f64;
    let parameters: Vec<f64> = piles.iter().map(parameter).collect();
    let equal = vec![1.0 / agencies as f64; agencies];
    for (agency, size) in sizes(&equal, train.len()).into_iter().enumerate() {
        let shares = dirichlet(&parameters, rng);
        let mut sums = cumulative_weights(&shares, &piles);
        let mut given = 0;
        while given < size {
            let at = uniform(rng) * sums.last().copied().unwrap_or_default();
            let kind = sums.partition_point(|sum| *sum <= at);
            match piles.get_mut(kind).and_then(Vec::pop) {
                Some(unit) => {
                    give(unit, agency);
                    given += 1;
                }
                // This label is used up.
                None => sums = cumulative_weights(&shares, &piles),
            }
        }
    }
}

/// Returns the cumulative shares of the labels that have units left. If all of an agency's labels have run out, the
/// others are weighted by their remaining units.
fn cumulative_weights(shares: &[f64], piles: &[Vec<u32>]) -> Vec<f64> {
    let up_to = |weight: &dyn Fn(usize, &Vec<u32>) -> f64| {
        let mut sum = 0.0;
        let add = |(at, pile): (usize, &Vec<u32>)| {
            sum += weight(at, pile);
            sum
        };
        piles.iter().enumerate().map(add).collect::<Vec<f64>>()
    };
    let left = up_to(&|at, pile| if pile.is_empty() { 0.0 } else { shares[at] });
    if left.last().is_some_and(|sum| *sum > 0.0) {
        return left;
    }
    up_to(&|_, pile| pile.len() as f64)
}

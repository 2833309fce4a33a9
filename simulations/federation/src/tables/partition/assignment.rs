//! Assigns rows to agencies.
//!
//! This module works on row indices and does no I/O. Test rows are drawn with the seed before any row is assigned to an
//! agency, so all partitions of a table with one seed are evaluated on the same records.
//!
//! A *unit* is assigned as a whole: a single row, or a person with all of their rows. A row's *partition key* is its
//! label or its value in the partition column.

use rand_chacha::ChaCha20Rng;

use super::PartitionRule;
use super::label_skew::{assign_by_label, deal_shards, divide_each_label};
use super::rows::Rows;
use crate::draws::{dirichlet, shuffle, stream};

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
    test_share: f64,
    seed: u64,
) -> Result<Vec<u32>, String> {
    let agencies = names.len();
    let unit_count = rows.units();
    let unit_name = if rows.has_persons() { "persons" } else { "records" };
    if unit_count == 0 {
        return Err("the table has no records".to_owned());
    }
    // If the partition column identifies persons, holding out a person removes that partition key from training. Allow
    // this as long as at least as many keys as agencies remain.
    let spare_keys = match by {
        PartitionRule::Column { .. } if rows.has_persons() => {
            rows.key_count().saturating_sub(agencies)
        }
        _ => 0,
    };
    let train = training_units(rows, spare_keys, test_share, seed);
    if test_share > 0.0 && train.len() == unit_count {
        return Err(format!(
            "none of the {unit_count} {unit_name} can be held out: raise test_share, use fewer agencies, or name a \
             test table"
        ));
    }
    if train.len() < agencies {
        let remaining = train.len();
        return Err(format!(
            "{remaining} {unit_name} to train on for {agencies} agencies: use at most {remaining} agencies"
        ));
    }
    let (mut assignment, rng) = (vec![HELD_OUT; rows.count()], &mut stream(seed, "dealt out", &[]));
    let mut assign = |unit_rows: &[u32], agency: usize| {
        for row in unit_rows {
            if let Some(assignment) = assignment.get_mut(*row as usize) {
                *assignment = agency as u32;
            }
        }
    };
    match by {
        PartitionRule::Iid => {
            let units = train.iter().enumerate();
            units.for_each(|(at, unit)| assign(rows.unit_rows(unit), at % agencies));
        }
        PartitionRule::Quantity { alpha } => {
            let shares = dirichlet(&vec![*alpha; agencies], rng);
            let mut remaining = train.iter();
            for (agency, size) in sizes(&shares, train.len()).into_iter().enumerate() {
                remaining.by_ref().take(size).for_each(|unit| assign(rows.unit_rows(unit), agency));
            }
        }
        PartitionRule::Column { column } => {
            let agency_of = assign_by_value(rows, &train, names, rng).map_err(|limit| {
                format!(
                    "column {column:?} has {limit} values for {agencies} agencies: use at most {limit} agencies"
                )
            })?;
            for row in train.iter().flat_map(|unit| rows.unit_rows(unit)) {
                assign(std::slice::from_ref(row), agency_of[rows.key(*row)]);
            }
        }
        PartitionRule::Dirichlet { alpha } => {
            let assign = |unit: u32, agency: usize| assign(rows.unit_rows(&unit), agency);
            assign_by_label(rows, &train, (agencies, *alpha), rng, assign);
        }
        PartitionRule::DirichletPerClass { alpha } => {
            for (agency, units) in
                divide_each_label(rows, &train, (agencies, *alpha), rng).iter().enumerate()
            {
                units.iter().for_each(|unit| assign(rows.unit_rows(unit), agency));
            }
        }
        PartitionRule::Shards { per_agency } => {
            let dealt = deal_shards(rows, &train, (agencies, *per_agency), rng).ok_or_else(|| {
                let count = train.len();
                format!("{count} {unit_name} to train on are too few for {agencies} agencies with {per_agency} shards each")
            })?;
            for (agency, units) in dealt.iter().enumerate() {
                units.iter().for_each(|unit| assign(rows.unit_rows(unit), agency));
            }
        }
    }
    Ok(assignment)
}

/// Returns the training units in random order. At most `spare_keys` partition keys lose all their rows to the test set.
fn training_units(rows: &Rows, mut spare_keys: usize, test_share: f64, seed: u64) -> Vec<u32> {
    let mut order: Vec<u32> = (0..rows.units() as u32).collect();
    shuffle(&mut order, &mut stream(seed, "held out", &[]));
    let mut remaining = rows.counts();
    let mut units_to_hold_out = (test_share * order.len() as f64).round() as usize;
    order.retain(|unit| {
        if units_to_hold_out == 0 {
            return true;
        }
        let unit_rows = rows.unit_rows(unit);
        let takes_last_row_of_key = |row: &&u32| {
            let remaining = &mut remaining[rows.key(**row)];
            *remaining -= 1;
            *remaining == 0
        };
        let exhausted_keys = unit_rows.iter().filter(takes_last_row_of_key).count();
        if exhausted_keys > spare_keys {
            unit_rows.iter().for_each(|row| remaining[rows.key(*row)] += 1);
            return true;
        }
        spare_keys -= exhausted_keys;
        units_to_hold_out -= 1;
        false
    });
    order
}

/// Divides the number `rows` into one count for each fraction in `shares`. Every count is at least 1.
pub(super) fn sizes(shares: &[f64], rows: usize) -> Vec<usize> {
    let rows_to_distribute = rows.saturating_sub(shares.len());
    let (mut sum, mut previous_cumulative_rows) = (0.0, 0);
    let size = |share: &f64| {
        sum += share;
        // Round the cumulative shares, which end at 1, so that no row is lost.
        let cumulative_rows = ((sum * rows_to_distribute as f64).round() as usize)
            .clamp(previous_cumulative_rows, rows_to_distribute);
        1 + cumulative_rows - std::mem::replace(&mut previous_cumulative_rows, cumulative_rows)
    };
    shares.iter().map(size).collect()
}

/// Returns the agency of each partition key. A key goes to the agency of the same name, if any; the other keys are
/// distributed so as to even out the number of keys per agency.
///
/// # Errors
/// If there are too few keys. The error is the maximum possible number of agencies.
fn assign_by_value(
    rows: &Rows,
    train: &[u32],
    agencies: &[String],
    rng: &mut ChaCha20Rng,
) -> Result<Vec<usize>, usize> {
    let mut has_training_rows = vec![false; rows.key_count()];
    for row in train.iter().flat_map(|unit| rows.unit_rows(unit)) {
        has_training_rows[rows.key(*row)] = true;
    }
    let keys = rows.matching_agencies(agencies).into_iter().zip(has_training_rows);
    let keys: Vec<(Option<usize>, bool)> = keys.collect();
    let mut keys_matched_by_name = vec![0_usize; agencies.len()];
    let matching_agencies = keys
        .iter()
        .filter(|(_, has_training_rows)| *has_training_rows)
        .filter_map(|(agency, _)| *agency);
    matching_agencies.for_each(|agency| keys_matched_by_name[agency] += 1);
    let unmatched_keys = keys.iter().filter(|key| **key == (None, true)).count();
    let limit = unmatched_keys + keys_matched_by_name.iter().filter(|keys| **keys > 0).count();
    if limit < agencies.len() {
        return Err(limit);
    }
    // Give each unmatched key to an agency that has the fewest keys so far.
    let keys_matched_by_name = &keys_matched_by_name;
    let order = (0..).flat_map(|limit| {
        (0..keys_matched_by_name.len()).filter(move |at| keys_matched_by_name[*at] <= limit)
    });
    let mut order: Vec<usize> = order.take(unmatched_keys).collect();
    shuffle(&mut order, rng);
    let mut order = order.into_iter();
    let agency = |key: (Option<usize>, bool)| match key {
        (Some(agency), _) => agency,
        (None, true) => order.next().unwrap_or_default(),
        (None, false) => 0,
    };
    Ok(keys.into_iter().map(agency).collect())
}

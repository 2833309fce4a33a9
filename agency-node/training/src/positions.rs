//! The rule that gives each record its position in a batch of a trainer program.
//!
//! A tensor library may round a row differently at each position of a batch, and a network can magnify that difference
//! without limit. So an added record must move no other. Each row therefore gets an independent random *draw*, and its
//! position is that draw modulo the batch's width. Rows with the same position go to successive batches, and the gaps are
//! filled, so all batches have one shape. The width must never depend on the number of rows.
//!
//! `docs/trust/sensitivity.md` has the argument. This module is independent of the tensor library.

use std::borrow::Cow;
use std::collections::BTreeMap;

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};
use tributary_data::language::masking::Salt;

use crate::batch::Batch;

/// The source of the draws of one sum, which may take several calls of a trainer.
///
/// A unit's draws are a pseudorandom function of its values and of the number of its earlier copies. An added unit thus
/// changes no other draw even for a fixed key, which lets an audit compare neighbouring tables exactly. Copies are
/// interchangeable, so it does not matter which of them is the added one. The key must be secret only so that the number
/// of batches, and hence a round's duration, says nothing about the records.
pub struct Positions {
    key: Salt,
    /// How often each unit has occurred, by a keyed hash of its values.
    copies: BTreeMap<u64, u64>,
}

impl Positions {
    /// Draws the key of a new sum.
    pub fn new(rng: &mut dyn RngCore) -> Self {
        let mut key = [0; 32];
        rng.fill_bytes(&mut key);
        Self { key: Salt::from_key(key), copies: BTreeMap::new() }
    }

    /// Returns one draw for each row of the sum's next batch.
    pub fn draw(&mut self, batch: &Batch<'_>) -> Vec<u32> {
        let (rows, label_width) = (batch.rows(), batch.label_width());
        let mut draws = Vec::with_capacity(batch.len());
        for unit in batch.unit_ranges() {
            let values = &rows.values()[unit.start * rows.width()..unit.end * rows.width()];
            let labels = &batch.labels()[unit.start * label_width..unit.end * label_width];
            let of_values =
                Salt::from_key(self.key.row_seed("tributary/positions/values/v1", values));
            let mut rng =
                ChaCha20Rng::from_seed(of_values.row_seed("tributary/positions/labels/v1", labels));
            let copies = self.copies.entry(rng.next_u64()).or_default();
            rng.set_stream(*copies);
            *copies += 1;
            draws.extend(unit.map(|_| rng.next_u32()));
        }
        draws
    }
}

/// Returns a batch's draws. A batch that has none is a sum of its own, and gets them from a public key.
pub fn draws_of<'a>(batch: &Batch<'a>) -> Cow<'a, [u32]> {
    match batch.draws() {
        Some(draws) => draws.into(),
        None => Positions { key: Salt::fixed(), copies: BTreeMap::new() }.draw(batch).into(),
    }
}

/// Arranges rows in batches of `width` positions, and returns the row at each position, or `None` for a gap. Consecutive
/// numbers as `draws` pack the rows in order.
pub fn arrange_rows(draws: &[u32], width: usize) -> Vec<Vec<Option<usize>>> {
    let width = width.max(1);
    let mut batches: Vec<Vec<Option<usize>>> = Vec::new();
    let mut next_batch = vec![0; width];
    for (row, draw) in draws.iter().enumerate() {
        let position = *draw as usize % width;
        if next_batch[position] == batches.len() {
            batches.push(vec![None; width]);
        }
        batches[next_batch[position]][position] = Some(row);
        next_batch[position] += 1;
    }
    batches
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::batch::Rows;

    /// Returns each record's value and label with its draw, from calls of seven records.
    fn placed(records: &[(u8, u8)], seed: u64) -> BTreeSet<((u8, u8), u32)> {
        let mut positions = Positions::new(&mut ChaCha20Rng::seed_from_u64(seed));
        let draws = records.chunks(7).flat_map(|call| {
            let (values, labels): (Vec<f32>, Vec<f32>) =
                call.iter().map(|(value, label)| (f32::from(*value), f32::from(*label))).unzip();
            positions.draw(&Batch::new(Rows::new(&values, 1).unwrap(), &labels).unwrap())
        });
        records.iter().copied().zip(draws).collect()
    }

    #[test]
    fn an_added_record_changes_no_other_draw() {
        let table: Vec<(u8, u8)> = (0..40).map(|i| (i % 5, i % 2)).collect();
        let before = placed(&table, 1);
        for added in [(9, 0), (3, 1), (3, 2)] {
            for at in 0..=table.len() {
                let mut neighbour = table.clone();
                neighbour.insert(at, added);
                assert!(before.is_subset(&placed(&neighbour, 1)), "{added:?} at {at}");
            }
        }
    }

    /// Otherwise, a round's duration would show how many records are alike.
    #[test]
    fn copies_and_rounds_draw_independently() {
        let [first, second] = [1, 2].map(|seed| placed(&[(1, 1); 800], seed));
        assert!(first.len() == 800 && first.is_disjoint(&second));
        let draws: Vec<u32> = first.iter().map(|(_, draw)| *draw).collect();
        // Each position expects 100 rows, with a standard deviation of 9.4.
        assert!(arrange_rows(&draws, 8).len() < 147);
    }

    #[test]
    fn colliding_rows_keep_their_position_in_further_batches() {
        let batches = [[Some(2), Some(0), None], [None, Some(1), None], [None, Some(3), None]];
        assert_eq!(arrange_rows(&[1, 4, 9, 7], 3), batches);
        assert!(arrange_rows(&[], 3).is_empty());
    }
}

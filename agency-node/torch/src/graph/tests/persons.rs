//! Tests of persons whose rows share the passes of a small network.

use serde_json::json;
use tributary_data::Assets;
use tributary_job::family::graph::Graph;
use tributary_training::{Batch, ClippedSum, Rows, Trainer};

use super::{GraphTrainer, distance, graph, norm};

const WIDTH: usize = 32;
const CLIP: f64 = 0.01;

/// Returns a network that turns the last bits of a matrix product into the direction of its gradient.
fn magnifier() -> Graph {
    let steps = json!([
        { "op": "linear", "x": 0, "weight": "inner" },
        { "op": "linear", "x": 1, "weight": "spread" },
        { "op": "combine", "x": 2, "f": "mul", "number": 1e9 },
        { "op": "map", "x": 3, "f": "sin" },
        { "op": "map", "x": 4, "f": "detach" },
        { "op": "dropout", "x": 5, "share": 0.1 },
        { "op": "linear", "x": 6, "weight": "head" },
    ]);
    let tensors: [(&str, &[u32]); 3] =
        [("inner", &[3, 32]), ("spread", &[16, 3]), ("head", &[1, 16])];
    graph(&json!([{ "shape": [1, WIDTH] }]), &steps, &tensors)
}

fn person(id: usize, rows: usize) -> Vec<f32> {
    (0..rows * WIDTH).map(|at| ((id * 7919 + at) as f32 * 0.37).sin()).collect()
}

/// Returns the clipped sum of persons, of whom the last `padding` are padding.
fn clipped_sum(trainer: &mut GraphTrainer, persons: &[Vec<f32>], padding: usize) -> ClippedSum {
    let parameters: Vec<f32> = (0..trainer.dimension()).map(|i| (i as f32).cos() / 4.0).collect();
    let lengths: Vec<u32> = persons.iter().map(|rows| (rows.len() / WIDTH) as u32).collect();
    let values = persons.concat();
    let labels = vec![1.0; values.len() / WIDTH];
    let batch = Batch::with_units(Rows::new(&values, WIDTH).unwrap(), &labels, &lengths).unwrap();
    let draws = tributary_training::positions::draws_of(&batch);
    let batch = batch.with_draws(&draws, padding).unwrap();
    trainer.clipped_gradient_sum(&parameters, &batch, CLIP).unwrap()
}

fn shares_passes(trainer: &GraphTrainer) -> bool {
    trainer.core.row_factors.get().is_some_and(Option::is_some)
}

/// The persons have more rows than are kept at once, so the added one also moves the border between two groups.
#[test]
fn an_added_person_changes_no_other_gradient_of_a_network_that_magnifies_rounding() {
    let mut trainer = GraphTrainer::new(&magnifier(), WIDTH, 1, &Assets::none()).unwrap();
    let lengths = [1, 2, 3, 5, 17, 256].into_iter().cycle().take(96);
    let persons: Vec<_> = lengths.enumerate().map(|(id, rows)| person(id, rows)).collect();
    let before = clipped_sum(&mut trainer, &persons, 0);
    assert!(shares_passes(&trainer) && before.non_finite == 0);
    for (at, rows) in [(0, 1), (0, 256), (40, 7), (96, 2)] {
        let mut neighbour = persons.clone();
        neighbour.insert(at, person(1000, rows));
        let alone = clipped_sum(&mut trainer, &neighbour[at..=at], 0).sum;
        let expected: Vec<f64> = before.sum.iter().zip(&alone).map(|(a, b)| a + b).collect();
        let error = distance(&clipped_sum(&mut trainer, &neighbour, 0).sum, &expected);
        assert!((0.5 * CLIP..=CLIP).contains(&norm(&alone)), "{rows} rows");
        assert!(error < 1e-11 * CLIP, "{rows} rows at {at}: {error}");
    }
}

#[test]
fn padding_and_persons_that_overflow_add_nothing() {
    let mut trainer = GraphTrainer::new(&magnifier(), WIDTH, 1, &Assets::none()).unwrap();
    let alone = clipped_sum(&mut trainer, &[person(0, 5)], 0);
    let padded = clipped_sum(&mut trainer, &[person(0, 5), person(1, 200), person(2, 1)], 2);
    assert_eq!(padded, alone);
    let mut overflowing = person(1, 200);
    overflowing[..WIDTH].fill(3e38);
    let found = clipped_sum(&mut trainer, &[overflowing, person(0, 5)], 0);
    assert_eq!((found.sum, found.non_finite), (alone.sum, 1));
}

#[test]
fn a_small_microbatch_or_large_factors_give_each_person_its_own_passes() {
    let steps = json!([
        { "op": "linear", "x": 0, "weight": "a" },
        { "op": "linear", "x": 1, "weight": "b" },
    ]);
    let tensors: [(&str, &[u32]); 2] = [("a", &[20_000, 32]), ("b", &[1, 20_000])];
    let wide = graph(&json!([{ "shape": [1, WIDTH] }]), &steps, &tensors);
    for model in [Graph { microbatch: 1, ..magnifier() }, wide] {
        let mut trainer = GraphTrainer::new(&model, WIDTH, 1, &Assets::none()).unwrap();
        clipped_sum(&mut trainer, &[person(0, 2)], 0);
        assert!(!shares_passes(&trainer));
    }
}

//! Tests of the threshold for review, on models whose true accuracy is known.

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore as _, SeedableRng as _};
use tributary_data::Dataset;

use super::*;

/// Draws persons with equal rows. A confidence is uniform between 0.5 and 1, and is the probability of being right, so the
/// accuracy above a threshold t is (1 + t) / 2.
fn draw(rng: &mut ChaCha20Rng, persons: u32, rows: usize) -> Vec<Answer> {
    let mut uniform = || rng.next_u32() as f32 / u32::MAX as f32;
    let person = |unit| {
        let confidence = 0.5 + 0.5 * uniform();
        vec![
            Answer { confidence: Some(confidence), is_correct: uniform() < confidence, unit };
            rows
        ]
    };
    (0..persons).flat_map(person).collect()
}

#[test]
fn a_threshold_holds_on_new_records_and_is_not_needlessly_high() {
    let mut rng = ChaCha20Rng::seed_from_u64(1);
    for (persons, rows, least_share) in [(300, 1, 0.0), (3000, 1, 0.27), (300, 10, 0.0)] {
        let (mut misses, mut shares) = (0, 0.0);
        for _ in 0..200 {
            let found = find_threshold(&draw(&mut rng, persons, rows), 0, 0.9);
            if let Finding::Found { threshold, share, .. } = found {
                misses += u32::from((1.0 + threshold) / 2.0 < 0.9);
                shares += share / 200.0;
            }
        }
        // The best possible share is 0.4.
        assert!(misses <= 10 && shares > least_share, "{persons} x {rows}: {misses}, {shares}");
    }
}

#[test]
fn few_records_or_persons_and_a_weak_model_give_no_threshold() {
    let right = |unit| Answer { confidence: Some(0.987_65), is_correct: true, unit };
    let find = |answers: Vec<Answer>| find_threshold(&answers, 0, 0.95);
    let too_few = Finding::TooFewRecords { needed: 59 };
    assert_eq!(find(Vec::new()), too_few);
    assert_eq!(find((0..58).map(right).collect()), too_few);
    assert_eq!(find((0..580).map(|row| right(row / 10)).collect()), too_few);
    let all = Finding::Found { threshold: 0.9876, share: 1.0, accuracy: 1.0 };
    assert_eq!(find((0..59).map(right).collect()), all);
    let weak = (0..1000).map(|unit| Answer { is_correct: unit % 10 > 0, ..right(unit) });
    assert_eq!(find(weak.collect()), Finding::NotReached);
}

#[test]
fn records_without_a_text_are_not_coded() {
    let answer = |unit| Answer { confidence: (unit < 100).then_some(1.0), is_correct: true, unit };
    let found = find_threshold(&Vec::from_iter((0..150).map(answer)), 50, 0.9);
    assert_eq!(found, Finding::Found { threshold: 1.0, share: 0.5, accuracy: 1.0 });
}

#[test]
fn the_p_value_is_the_binomial_tail() {
    let accepted = Accepted { threshold: 0.0, records: 10, errors: 2, squares: 10 };
    assert!((accepted.p_value(0.5) - 56.0 / 1024.0).abs() < 1e-12);
}

#[test]
fn a_list_is_right_if_all_codes_are_and_as_confident_as_the_least_certain() {
    let targets = serde_json::json!([
        { "column": "list", "codes": ["a", "b"] },
        { "column": "kind", "classes": ["x", "y", "z"] },
    ]);
    let data = serde_json::json!({ "label": { "targets": targets } });
    let data: DataSpec = serde_json::from_value(data).unwrap();
    let dataset = Dataset::read_csv("list,kind\na,z\na;b,\n".as_bytes(), &data).unwrap();
    let probabilities = [[0.875, 0.25, 0.125, 0.25, 0.625]; 2].concat();
    let test = Source { dataset: &dataset, rows: &[0, 1] };
    let answer =
        |confidence, is_correct, unit| Answer { confidence: Some(confidence), is_correct, unit };
    assert_eq!(
        collect_answers(&data, &probabilities, test, &[0, 1]),
        [vec![answer(0.75, true, 0), answer(0.75, false, 1)], vec![answer(0.625, true, 0)]]
    );
}

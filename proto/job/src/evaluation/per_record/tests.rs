//! Tests the sensitivity of the per-record vector, its estimates, and the precision and coverage of its intervals.

use std::f64::consts::{LN_2, TAU};

use proptest::prelude::*;

use super::*;
use crate::evaluation::{RECORD_NORM, z_score};
use crate::{AttemptKind, Operation, Plan, WrittenJob};

/// A job that evaluates a language model on all records.
const JOB: &str = r#"
name = "evaluate"
description = "Evaluates a model."
agencies = ["a", "b", "c", "d", "e"]
dataset = "d"
model = { family = "decoder", width = 16, layers = 1, heads = 2, hidden = 32 }
training = { rounds = 0 }
privacy = { mode = "record", epsilon = 1.0, delta = 1e-6 }
evaluation = { holdout = 1.0 }
data.text = { column = "answer", prompt = "{question}", context = 32, end = ".", tokenizer = { kind = "bytes" } }
"#;

/// A seeded generator (splitmix64).
struct Random(u64);

impl Random {
    fn uniform(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) >> 11) as f64 / (1_u64 << 53) as f64
    }

    fn normal(&mut self) -> f64 {
        (-2.0 * (1.0 - self.uniform()).ln()).sqrt() * (TAU * self.uniform()).cos()
    }
}

/// Returns a row from the bits per token of the model and the base, and from whether each matches the answer.
fn row(tokens: u64, bits: [f64; 2], matches: [bool; 2]) -> ScoredRow {
    let score = |at: usize| RowScore {
        nats: bits[at] * LN_2 * tokens as f64,
        correct: if matches[at] { tokens } else { tokens / 2 },
    };
    ScoredRow { tokens, is_cut: false, model: score(0), base: score(1) }
}

fn sum(units: impl IntoIterator<Item = Vec<ScoredRow>>) -> [f64; PER_RECORD_LEN] {
    let mut total = [0.0; PER_RECORD_LEN];
    for unit in units {
        total.iter_mut().zip(unit_vector(&unit)).for_each(|(total, value)| *total += value);
    }
    total
}

fn norm(vector: &[f64]) -> f64 {
    vector.iter().map(|value| value * value).sum::<f64>().sqrt()
}

fn half_width(interval: Interval) -> f64 {
    (interval.high - interval.low) / 2.0
}

#[test]
fn the_worst_record_nearly_reaches_the_sensitivity() {
    let worst = norm(&unit_vector(&[row(3, [0.0, 100.0], [true, false])]));
    assert!(worst < RECORD_NORM && worst > 0.99 * RECORD_NORM, "{worst}");
    assert_eq!(unit_vector(&[row(0, [1.0, 1.0], [true, true])]), [0.0; PER_RECORD_LEN]);
}

proptest! {
    #[test]
    fn no_results_of_a_trainer_exceed_the_sensitivity(
        rows in prop::collection::vec(
            (0..40_u64, [prop_oneof![prop::num::f64::ANY, 0.0..400.0], prop_oneof![prop::num::f64::ANY, 0.0..400.0]], [0..50_u64, 0..50_u64]),
            0..4,
        )
    ) {
        let scored = |(tokens, nats, correct): (u64, [f64; 2], [u64; 2])| {
            let score = |at: usize| RowScore { nats: nats[at], correct: correct[at] };
            ScoredRow { tokens, is_cut: false, model: score(0), base: score(1) }
        };
        let rows: Vec<ScoredRow> = rows.into_iter().map(scored).collect();
        prop_assert!(norm(&unit_vector(&rows)) < RECORD_NORM);
    }
}

#[test]
fn each_unit_counts_once_whatever_its_length() {
    let short = vec![row(2, [1.0, 4.0], [true, false])];
    let long = vec![row(100, [2.0, 2.0], [true, true]), row(300, [6.0, 6.0], [false, false])];
    let sums = ScoreSums::from_sum(&sum([short, long]), 0.0).unwrap();
    let (loss, exact) = (sums.loss(1.96), sums.exact_match(1.96));
    let found = [
        sums.units,
        loss.model.value / LN_2,
        loss.base.value / LN_2,
        loss.difference.value / LN_2,
        exact.model.value,
        exact.base.value,
        exact.difference.value,
        sums.token_accuracy().value,
    ];
    let expected = [2.0, 3.0, 4.5, -1.5, 0.75, 0.25, 0.5, 0.8125];
    assert!(found.iter().zip(expected).all(|(a, b)| (a - b).abs() < 1e-9), "{found:?}");
}

#[test]
fn a_sum_that_noise_dominates_gives_no_estimates() {
    let ten = sum(vec![vec![row(2, [1.0, 4.0], [true, false])]; 10]);
    assert!(ScoreSums::from_sum(&ten, 1.0).is_some());
    assert!(ScoreSums::from_sum(&ten, 2.0).is_none());
    assert!(ScoreSums::from_sum(&ten[..3], 0.0).is_none());
    assert!(ScoreSums::from_sum(&[f64::NAN; PER_RECORD_LEN], 0.0).is_none());
}

/// Returns the planned noise in the sum of a job with epsilon 1, for the noisier kind of attempt.
fn planned_noise(agencies: usize) -> f64 {
    let names = format!("{:?}", (0..agencies).map(|at| format!("a{at}")).collect::<Vec<_>>());
    let spec = WrittenJob::from_toml(&JOB.replace(r#"["a", "b", "c", "d", "e"]"#, &names)).unwrap();
    let declared = vec![2000 / agencies as u64; agencies];
    let plan = Plan::expected(&spec.resolve(&declared), &declared, false).unwrap();
    assert_eq!(plan.kinds(), [Operation::Statistics, Operation::Evaluation]);
    assert_eq!(plan.main().vector_len as usize, PER_RECORD_LEN);
    let epsilon = plan.epsilon().unwrap().unwrap().epsilon;
    assert!((0.9..=1.0).contains(&epsilon), "{epsilon}");
    plan.main().for_attempt(AttemptKind::Tolerant, agencies).noise_in_units(agencies)
}

/// The model has 2.5 bits per token and matches 45 % of the answers; the base has 4.5 bits and matches 25 %. A record's
/// gain has a standard deviation of 1.2 bits, and the two disagree on 30 % of the answers.
fn answer(random: &mut Random) -> Vec<ScoredRow> {
    let bits = 5.0 * random.uniform();
    let matches = match random.uniform() {
        draw if draw < 0.2 => [true, true],
        draw if draw < 0.45 => [true, false],
        draw if draw < 0.5 => [false, true],
        _ => [false, false],
    };
    let tokens = 2 + (30.0 * random.uniform()) as u64;
    vec![row(tokens, [bits, bits + 4.0 * random.uniform()], matches)]
}

/// Returns the mean half-width and the coverage of the six intervals, in bits and in shares.
fn precision(answers: usize, sigma: f64, random: &mut Random) -> [[f64; 2]; 6] {
    const REPEATS: usize = 600;
    let truths = [2.5 * LN_2, 4.5 * LN_2, -2.0 * LN_2, 0.45, 0.25, 0.2];
    let mut results = [[0.0; 2]; 6];
    for _ in 0..REPEATS {
        let noisy = sum((0..answers).map(|_| answer(random))).map(|v| v + sigma * random.normal());
        let sums = ScoreSums::from_sum(&noisy, sigma).unwrap();
        let pairs = [sums.loss(z_score(1)), sums.exact_match(z_score(1))];
        let intervals = pairs.into_iter().flat_map(|pair| [pair.model, pair.base, pair.difference]);
        for (at, interval) in intervals.enumerate() {
            let unit = if at < 3 { LN_2 } else { 1.0 };
            let covers = (interval.low..=interval.high).contains(&truths[at]);
            results[at][0] += half_width(interval) / unit / REPEATS as f64;
            results[at][1] += f64::from(covers) / REPEATS as f64;
        }
    }
    results
}

#[test]
fn two_thousand_answers_at_epsilon_1_give_the_gain_to_015_bits_and_3_points() {
    let sigma = [3, 5, 10].map(planned_noise).into_iter().fold(0.0, f64::max);
    let results = precision(2000, sigma, &mut Random(1));
    println!(
        "half-width and coverage of loss and exact match (model, base, difference): {results:.3?}"
    );
    assert!(results[2][0] <= 0.15, "{results:?}");
    assert!(results[3..].iter().all(|[width, _]| *width <= 0.03), "{results:?}");
    assert!(results.iter().all(|[_, coverage]| *coverage >= 0.93), "{results:?}");
}

#[test]
fn intervals_cover_with_few_answers_and_without_noise() {
    let mut random = Random(2);
    for (answers, sigma) in [(20, 0.0), (300, 0.0), (60, 1.0), (200, planned_noise(5))] {
        let results = precision(answers, sigma, &mut random);
        assert!(results.iter().all(|[_, coverage]| *coverage >= 0.93), "{answers}: {results:?}");
    }
}

#[test]
fn a_cut_answer_is_no_exact_match() {
    let whole = row(8, [1.0, 2.0], [true, true]);
    let cut = unit_vector(&[ScoredRow { is_cut: true, ..whole }]);
    assert_eq!((cut[0], cut[BOTH]), (MATCH_WEIGHT, 0.0));
    assert_eq!(cut[MODEL_LOSS..], unit_vector(&[whole])[MODEL_LOSS..]);
}

//! Trains alone on small tables whose best model is known.

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore as _, SeedableRng as _};
use tributary_data::Dataset;

use super::*;
use crate::BuiltInTrainer;
use crate::scoring::parts::Scores;

const TWO_NUMBERS: &str = r#"[{"kind": "numeric", "column": "a", "min": 0, "max": 1},
                              {"kind": "numeric", "column": "b", "min": 0, "max": 1}]"#;

fn to_spec(label: &str) -> DataSpec {
    serde_json::from_str(&format!(r#"{{"label": {label}, "features": {TWO_NUMBERS}}}"#)).unwrap()
}

/// Returns a table whose last cells `write` derives from the two features and a third uniform number.
fn draw(data: &DataSpec, rows: usize, seed: u64, write: impl Fn([f64; 3]) -> String) -> Dataset {
    let mut rng = ChaCha20Rng::seed_from_u64(seed);
    let mut text = format!("a,b,y{}\n", if data.label.exposure.is_some() { ",years" } else { "" });
    for _ in 0..rows {
        let numbers = [(); 3].map(|()| f64::from(rng.next_u32()) / f64::from(u32::MAX));
        text += &format!("{},{},{}\n", numbers[0], numbers[1], write(numbers));
    }
    Dataset::read_csv(text.as_bytes(), &data.for_scoring()).unwrap()
}

/// Returns each candidate's name and scores, best first.
fn train(task: Task<'_>, own: &Dataset, test: &Dataset) -> Vec<(&'static str, Scores)> {
    let rows = [own, test].map(|dataset| Vec::from_iter(0..dataset.len() as u32));
    let network = match task.network().into_owned() {
        network @ ModelSpec::Mlp(_) => network,
        _ => perceptron(),
    };
    let mut trainer = BuiltInTrainer::from_spec(&network, task.data);
    let sources = [Source { dataset: own, rows: &rows[0] }];
    let candidates = task.train(&mut trainer, &sources, None, &mut |_| {}).unwrap();
    let test = Source { dataset: test, rows: &rows[1] };
    let score =
        |one: Candidate| (one.name, one.model.score(&mut trainer, task.data, test).unwrap());
    candidates.into_iter().map(score).collect()
}

fn perceptron() -> ModelSpec {
    ModelSpec::Mlp(Mlp { hidden: vec![8] })
}

fn task<'a>(model: &'a ModelSpec, data: &'a DataSpec) -> Task<'a> {
    Task { model, data, drops_base: false, start: None, seed: 1, method: Method::Best }
}

fn train_perceptron(
    label: &str,
    rows: usize,
    write: impl Fn([f64; 3]) -> String,
) -> Vec<(&'static str, Scores)> {
    let data = to_spec(label);
    train(task(&perceptron(), &data), &draw(&data, rows, 1, &write), &draw(&data, 2000, 2, &write))
}

#[test]
fn every_candidate_predicts_the_codes_that_the_job_omits() {
    let code = |[a, b, _]: [f64; 3]| {
        ["x", "y", "own", "rare"][usize::from(a > 0.5) + 2 * usize::from(b > 0.5)].to_owned()
    };
    for label in [
        r#"{"column": "y", "classes": ["x", "y"]}"#,
        r#"{"column": "y", "positive": "y", "negative": "x"}"#,
    ] {
        let candidates = train_perceptron(label, 400, code);
        assert_eq!(candidates.len(), 3);
        for (name, Scores { whole, parts, .. }) in candidates {
            // The job's classes cover only half of the records.
            assert!(whole.accuracy.unwrap() > 0.95, "{name}: {whole:?}");
            assert!(parts.iter().all(|part| part.accuracy.unwrap() > 0.85), "{name}");
            assert!(whole.log_loss.unwrap() < 0.2, "{name}: {whole:?}");
        }
    }
}

#[test]
fn the_regression_wins_unless_the_outcome_is_clearly_not_linear() {
    let label = r#"{"column": "y", "positive": "true", "negative": "false"}"#;
    let linear =
        |[a, b, luck]: [f64; 3]| (luck < 1.0 / (1.0 + (3.0 - 2.0 * a - 2.0 * b).exp())).to_string();
    // `MAX_P_VALUE` lets a rival win on some tables by chance, so one table proves nothing.
    let (data, model) = (to_spec(label), perceptron());
    let winners = Vec::from_iter((1..=9).map(|seed| {
        let own = draw(&data, 300, seed, linear);
        train(task(&model, &data), &own, &own)[0].0
    }));
    let wins = winners.iter().filter(|name| **name == "logistic regression").count();
    assert!(2 * wins > winners.len(), "{winners:?}");
    let crossed = train_perceptron(label, 300, |[a, b, _]| ((a > 0.5) == (b > 0.5)).to_string());
    assert!(crossed[0].1.whole.auc.unwrap() > 0.95, "{}", crossed[0].0);
}

#[test]
fn regressions_recover_a_line_and_a_rate_with_exposures() {
    let explained = |name: &str, candidates: Vec<(&str, Scores)>| {
        let (_, scores) = candidates.into_iter().find(|(own, _)| *own == name).unwrap();
        scores.whole.errors.unwrap().explained.unwrap()
    };
    let line = train_perceptron(r#"{"column": "y", "min": 0, "max": 500}"#, 100, |[a, b, _]| {
        (200.0 + 90.0 * a - 30.0 * b).to_string()
    });
    assert!(explained("linear regression", line) > 0.999);
    let label = r#"{"column": "y", "counts": true, "max": 5000, "exposure": "years"}"#;
    let rate = train_perceptron(label, 100, |[a, b, size]| {
        let years = 1.0 + 9.0 * size;
        format!("{:.0},{years}", years * (4.0 + 2.0 * a - b).exp())
    });
    assert!(explained("Poisson regression", rate) > 0.999);
}

#[test]
fn a_regression_on_the_tokens_replaces_an_encoder_that_a_job_has_trained() {
    let data: DataSpec = serde_json::from_str(
        r#"{"label": {"column": "y", "classes": ["no", "on"]},
            "text": {"column": "text", "context": 16, "tokenizer": {"kind": "bytes"}}}"#,
    )
    .unwrap();
    let model = serde_json::json!({
        "family": "encoder", "base": "0".repeat(64), "lora": { "rank": 1, "alpha": 1, "targets": [], "layers": 0 },
        "layers": 1, "width": 8, "heads": 1, "hidden": 8, "vocabulary": 256, "positions": 16,
    });
    let model: ModelSpec = serde_json::from_value(model).unwrap();
    // Only the order of the letters tells the first two labels apart.
    let table = |numbers: std::ops::Range<usize>| {
        let rows = numbers.map(|at| format!("{at} {0},{0}\n", ["no", "on", "own"][at % 3]));
        let text = "text,y\n".to_owned() + &rows.collect::<String>();
        Dataset::read_csv(text.as_bytes(), &data.for_scoring()).unwrap()
    };
    let task = Task { drops_base: true, ..task(&model, &data) };
    let [(name, scores)] = &train(task, &table(0..60), &table(60..90))[..] else { panic!() };
    assert_eq!((*name, scores.whole.accuracy), ("logistic regression", Some(1.0)));
    assert_eq!(task.warning(), None);
}

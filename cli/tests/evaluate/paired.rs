//! Two models on the same records: `tributary evaluate` with one job for both, and a job that scores its start.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::{evaluate, figure, read_json, tributary, write_tables};

const HEADER: &str = "patient,age,ward,back,days";

/// The risk of a readmission, of which 12 % of the patients have one.
fn risk(age: u32) -> f64 {
    0.38 / (1.0 + (4.5 - 0.06 * f64::from(age)).exp())
}

/// Returns one hospital stay for each of `count` patients, whom no other seed gives.
fn stays(count: u32, seed: u64) -> Vec<String> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mut uniform = move || {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 11) as f64 / 9_007_199_254_740_992.0
    };
    let stay = |patient| {
        let age = 20 + (uniform() * 70.0) as u32;
        let ward = if uniform() < 0.5 { "heart" } else { "lung" };
        let back = if uniform() < risk(age) { "yes" } else { "no" };
        let days = f64::from(age) / 10.0 + 3.0 * uniform();
        format!("p{seed}-{patient},{age},{ward},{back},{days:.3}\n")
    };
    (0..count).map(stay).collect()
}

/// Writes a job of three agencies that protects patients and holds out a fifth of them, and runs it into the folder `name`.
/// Returns what the run prints.
fn train(folder: &Path, name: &str, label: &str, settings: &str) -> String {
    let job = format!(
        "name = 't'\ndescription = 'A test.'\nagencies = ['a', 'b', 'c']\ndataset = 't'\n\
         privacy = {{ mode = 'person', epsilon = 2.0, delta = 1e-6 }}\nevaluation.holdout = 0.2\n\
         secure_aggregation.min_survivors = 3\ndata.person_column = 'patient'\ndata.label = {label}\n\
         data.features = [{{ kind = 'numeric', column = 'age', min = 0, max = 110 }}, \
         {{ kind = 'category', column = 'ward', values = ['heart', 'lung'] }}]\n{settings}\n"
    );
    fs::write(folder.join(format!("{name}.toml")), job).unwrap();
    let scenario =
        format!("job = '{name}.toml'\nseed = 1\n[partition]\ntable = 't.csv'\nby = 'iid'\n");
    fs::write(folder.join("scenario.toml"), scenario).unwrap();
    let [output, _] =
        tributary(folder, &format!("run scenario.toml --out {name} --no-comparisons"), true);
    output
}

const BACK: &str = "{ column = 'back', positive = 'yes', negative = 'no' }";
const DAYS: &str = "{ column = 'days', min = 0, max = 15 }";
const LINEAR: &str = "model = { family = 'mlp', hidden = [] }";

#[test]
fn one_job_measures_the_difference_between_independent_models() {
    for (label, loss) in [(BACK, "log_loss"), (DAYS, "mean_squared_error")] {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        write_tables(folder, HEADER, &stays(4500, 1));
        train(folder, "trees", label, "model.family = 'trees'\ntraining.rounds = 4");
        train(folder, "linear", label, &format!("{LINEAR}\ntraining.rounds = 6"));
        // Without noise, the pair has the values that each model has alone.
        let pair = evaluate(folder, "--model trees --model linear --epsilon none");
        assert_eq!(pair["models"][0]["job"], pair["models"][1]["job"], "{pair}");
        let alone = ["trees", "linear"].map(|name| {
            figure(
                &evaluate(folder, &format!("--model {name} --epsilon none")),
                0,
                loss,
                "interval",
            )[0]
        });
        for (model, value) in alone.into_iter().enumerate() {
            assert!(
                (figure(&pair, model, loss, "interval")[0] - value).abs() < 1e-3,
                "{value} {pair}"
            );
        }
        let [difference, ..] = figure(&pair, 1, loss, "difference");
        assert!((difference - (alone[1] - alone[0])).abs() < 1e-3, "{alone:?} {pair}");

        let options = "--model trees --model linear --holdout 1 --seed 1";
        let plan = evaluate(folder, &format!("{options} --plan"));
        assert_eq!(plan["jobs"][0]["compared_with"], "trees", "{plan}");
        if label == BACK {
            let [_, low, high] = figure(&evaluate(folder, options), 1, loss, "difference");
            let planned = plan["differences"][0]["loss_margin"].as_f64().unwrap();
            assert!(((high - low) / 2.0 / planned - 1.0).abs() < 0.3, "{low} {high} {plan}");
        }
    }
}

#[test]
fn a_later_stage_that_got_worse_says_so_first() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_tables(folder, HEADER, &stays(9000, 1));
    let first = train(folder, "first", BACK, &format!("{LINEAR}\ntraining.rounds = 12"));
    assert!(!first.contains("vs start"), "{first}");
    let steps = "training = { rounds = 2, learning_rate = 1000.0, calibration_rounds = 0 }";
    let later = train(folder, "later", BACK, &format!("model.base = 'first'\n{steps}"));
    let warning = "The model is worse than the model that it started from";
    assert!(later.starts_with(warning), "{later}");
    // The agencies' own evaluation shows the same, although it has noise.
    let card = read_json(&folder.join("later/model-card.json"));
    assert!(card["row_warnings"][0].as_str().unwrap().starts_with(warning), "{card}");
    let start_loss = read_json(&folder.join("later/summary.json"))["start"]["loss"].clone();
    assert_eq!(start_loss, read_json(&folder.join("first/summary.json"))["test_log_loss"]);
    tributary(folder, "model verify later", true);
}

/// Returns a model's expected log loss in the population.
fn true_loss(folder: &Path, model: &str) -> f64 {
    let ages = || (20..90).flat_map(|age| [(age, "heart"), (age, "lung")]);
    let rows: String = ages().map(|(age, ward)| format!("{age},{ward}\n")).collect();
    fs::write(folder.join("grid.csv"), format!("age,ward\n{rows}")).unwrap();
    tributary(folder, &format!("predict --model {model} grid.csv --out {model}.csv"), true);
    let predictions = fs::read_to_string(folder.join(format!("{model}.csv"))).unwrap();
    let loss = |((age, _), line): ((u32, &str), &str)| {
        let predicted: f64 = line.rsplit(',').next().unwrap().parse().unwrap();
        -risk(age) * predicted.ln() - (1.0 - risk(age)) * (1.0 - predicted).ln()
    };
    ages().zip(predictions.lines().skip(1)).map(loss).sum::<f64>() / 140.0
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn two_versions_are_told_apart_to_two_hundredths_at_epsilon_1() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_tables(folder, HEADER, &stays(27_000, 1000));
    train(folder, "first", BACK, "model.family = 'trees'\ntraining.rounds = 15");
    write_tables(folder, HEADER, &stays(13_500, 1001));
    train(folder, "second", BACK, "model.family = 'trees'\ntraining.rounds = 15");
    let truth = true_loss(folder, "second") - true_loss(folder, "first");
    let simulate = |seed| {
        write_tables(folder, HEADER, &stays(13_500, seed));
        let result: Value = evaluate(
            folder,
            &format!("--model first --model second --holdout 0.17 --epsilon 1 --seed {seed}"),
        );
        let [_, low, high] = figure(&result, 1, "log_loss", "difference");
        ((high - low) / 2.0, (low..=high).contains(&truth))
    };
    let (mut margins, covers): (Vec<f64>, Vec<bool>) = (0..100).map(simulate).unzip();
    margins.sort_by(f64::total_cmp);
    let narrow = margins.iter().filter(|margin| **margin <= 0.02).count();
    let covered = covers.into_iter().filter(|covers| *covers).count();
    let median = margins[50];
    println!(
        "difference {truth:.4}, median margin {median:.4}, {narrow} margins of at most 0.02, {covered} cover"
    );
    assert!(narrow >= 90 && covered >= 90);
}

//! Tests that default models estimate the means of skewed labels and the rates of unequal exposures or say that they do
//! not, and that a column with many categories helps or is harmless.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::path::Path;
use std::process::Command;

const WARNING: &str = "the predictions are not means of \"y\"";

/// A linear congruential generator.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn uniform(&mut self) -> f64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        ((self.0 >> 32) as f64 + 0.5) / 4_294_967_296.0
    }

    pub(crate) fn normal(&mut self) -> f64 {
        (0..12).map(|_| self.uniform()).sum::<f64>() - 6.0
    }

    fn poisson(&mut self, mean: f64) -> f64 {
        let (mut count, mut time) = (0.0, -self.uniform().ln());
        while time < mean {
            (count, time) = (count + 1.0, time - self.uniform().ln());
        }
        count
    }
}

/// A record: its cells without the label, its label, and the label's expected value.
struct Row {
    cells: String,
    label: f64,
    mean: f64,
}

/// A model that `new` and `run` have trained.
struct Trained {
    folder: tempfile::TempDir,
    /// All that the two commands printed.
    said: String,
    /// The predictions for the training rows.
    predictions: Vec<f64>,
}

pub(crate) fn succeed(folder: &Path, arguments: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
    let output = command.current_dir(folder).args(arguments.split(' ')).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{said}");
    said
}

/// Trains a model. The family `linear` stands for an `mlp` without hidden layers.
fn train(header: &str, rows: &[Row], options: &str) -> Trained {
    let folder = tempfile::tempdir().unwrap();
    let lines: Vec<String> =
        rows.iter().map(|row| format!("{},{}", row.cells, row.label)).collect();
    fs::write(folder.path().join("t.csv"), format!("{header},y\n{}\n", lines.join("\n"))).unwrap();
    let new = format!("new t.csv --target y --out job {}", options.replace("linear", "mlp"));
    let mut said = succeed(folder.path(), &new);
    if options.contains("linear") {
        let path = folder.path().join("job/job.toml");
        let job = fs::read_to_string(&path).unwrap();
        let hidden = job.lines().find(|line| line.starts_with("hidden")).unwrap();
        fs::write(path, job.replace(hidden, "hidden = []")).unwrap();
    }
    said += &succeed(folder.path(), "run job/scenario.toml --out out --no-comparisons");
    succeed(folder.path(), "predict t.csv --model out --out p.csv");
    let text = fs::read_to_string(folder.path().join("p.csv")).unwrap();
    let last_cell = |line: &str| line.rsplit(',').next().unwrap().parse().unwrap();
    let predictions = text.lines().skip(1).map(last_cell).collect();
    Trained { folder, said, predictions }
}

/// Returns the predicted total divided by the observed total, for the rows of a plan.
fn ratio(rows: &[Row], model: &Trained, plan: &str) -> f64 {
    let of_plan =
        || rows.iter().zip(&model.predictions).filter(|(row, _)| row.cells.starts_with(plan));
    of_plan().map(|(_, predicted)| predicted).sum::<f64>()
        / of_plan().map(|(row, _)| row.label).sum::<f64>()
}

/// Costs under a steady plan, and under a risky plan whose rare large costs give it the higher mean. `columns` numbers
/// without any effect follow the age.
fn costs(count: usize, columns: usize) -> (String, Vec<Row>) {
    let mut random = Random(1);
    let row = |index: usize| {
        let (is_risky, age) = (index.is_multiple_of(2), (20.0 + 60.0 * random.uniform()).floor());
        let large = f64::from(random.uniform() < 0.1) * (5000.0 + 1000.0 * random.normal());
        let extra = if is_risky { large } else { 300.0 + 60.0 * random.normal() };
        let mut cells = format!("{},{age}", if is_risky { "risky" } else { "steady" });
        cells.extend((0..columns).map(|_| format!(",{:.2}", random.normal())));
        let mean = 20.0 * age + if is_risky { 500.0 } else { 300.0 };
        Row { cells, label: ((20.0 * age + extra) * 10.0).round() / 10.0, mean }
    };
    let names = (0..columns).map(|column| format!("x{column}"));
    let header: Vec<String> =
        ["plan".to_owned(), "age".to_owned()].into_iter().chain(names).collect();
    (header.join(","), (0..count).map(row).collect())
}

#[test]
fn private_trees_estimate_the_means_of_skewed_costs() {
    let (header, rows) = costs(12_000, 0);
    let model = train(&header, &rows, "--epsilon 4");
    for plan in ["risky", "steady"] {
        let ratio = ratio(&rows, &model, plan);
        assert!((0.94..1.06).contains(&ratio), "{plan}: {ratio}");
    }
    assert!(!model.said.contains(WARNING), "{}", model.said);
    succeed(model.folder.path(), "verify out");
}

#[test]
#[ignore = "slow: trains trees on 30,000 rows"]
fn a_bias_that_is_small_only_against_the_standard_deviation_is_removed_or_reported() {
    let mut random = Random(5);
    let row = |index: usize| {
        let (is_risky, age) = (index.is_multiple_of(2), (20.0 + 60.0 * random.uniform()).floor());
        let (chance, size) = if is_risky { (0.03, 20_000.0) } else { (0.6, 750.0) };
        let cost = f64::from(random.uniform() < chance) * size * -random.uniform().ln();
        let cells = format!("{},{age}", if is_risky { "risky" } else { "steady" });
        Row { cells, label: cost.round() + 0.5, mean: chance * size }
    };
    let rows: Vec<Row> = (0..30_000).map(row).collect();
    let model = train("plan,age", &rows, "--epsilon 8 --kind number");
    for plan in ["risky", "steady"] {
        let ratio = ratio(&rows, &model, plan);
        let range = if model.said.contains(WARNING) { 0.8..1.2 } else { 0.9..1.1 };
        assert!(range.contains(&ratio), "{plan}: {ratio}");
    }
}

fn assert_warns_of_a_long_tail(family: &str) {
    let (header, rows) = costs(8000, 12);
    let model = train(&header, &rows, &format!("--epsilon 4 --family {family}"));
    assert!(model.said.contains(WARNING) && model.said.contains("\"trees\""), "{}", model.said);
    let card = fs::read_to_string(model.folder.path().join("out/model-card.md")).unwrap();
    assert!(card.contains("Warning: the predictions are not means"), "{card}");
}

#[test]
fn a_linear_model_that_clips_a_long_tail_says_so() {
    assert_warns_of_a_long_tail("linear");
}

#[test]
#[ignore = "slow: trains three models on 14 columns"]
fn other_models_that_clip_a_long_tail_say_so_and_the_remedy_works() {
    assert_warns_of_a_long_tail("mlp");
    let (header, rows) = costs(8000, 12);
    let few = train(&header, &rows[..5000], "--epsilon 1");
    assert!(few.said.contains(WARNING) && few.said.contains("larger epsilon"), "{}", few.said);
    // At epsilon 8, these trees still clip enough to warn for about half of all seeds.
    let trees = train(&header, &rows, "--epsilon 16");
    assert!(!trees.said.contains(WARNING), "{}", trees.said);
    assert!(ratio(&rows, &trees, "risky") > 0.92);
}

#[test]
fn normal_residuals_cause_no_warning_even_in_a_model_shorter_than_the_histogram() {
    let (header, mut rows) = costs(6000, 0);
    let mut random = Random(2);
    rows.iter_mut().for_each(|row| row.label = (row.mean + 500.0 * random.normal()).round() + 0.5);
    for family in ["trees", "linear"] {
        let model = train(&header, &rows, &format!("--epsilon 2 --family {family}"));
        assert!(!model.said.contains("means"), "{}", model.said);
    }
}

#[test]
#[ignore = "slow: trains trees on 12,000 rows, and a network"]
fn private_trees_estimate_the_rates_of_small_exposures_and_networks_say_that_they_do_not() {
    let mut random = Random(3);
    let row = |index: usize| {
        let (is_small, x) = (index.is_multiple_of(2), random.normal());
        let exposure = (random.normal() + if is_small { -1.5 } else { 2.0 }).exp();
        let mean = exposure * (0.5 * x - if is_small { 1.2 } else { 0.0 }).exp();
        let cells = format!("{},{x:.2},{exposure:.4}", if is_small { "small" } else { "large" });
        Row { cells, label: random.poisson(mean), mean }
    };
    let rows: Vec<Row> = (0..12_000).map(row).collect();
    let model = train("plan,x,years", &rows, "--epsilon 1 --exposure years");
    for (plan, range) in [("small", 0.7..1.4), ("large", 0.9..1.1)] {
        let ratio = ratio(&rows, &model, plan);
        assert!(range.contains(&ratio), "{plan}: {ratio}");
    }
    let unweighted = "did not weight the records by their exposure";
    assert!(!model.said.contains(unweighted), "{}", model.said);
    let network = train("plan,x,years", &rows[..2000], "--exposure years --family linear");
    assert!(network.said.contains(unweighted), "{}", network.said);
}

#[test]
#[ignore = "slow: trains four models"]
fn many_categories_are_harmless_if_useless_and_help_if_useful() {
    for effect in [0.0, 2.0] {
        let mut random = Random(4);
        let towns: Vec<f64> = (0..500).map(|_| effect * random.normal()).collect();
        let row = |_| {
            let (x, town) = (random.normal(), (500.0 * random.uniform()) as usize);
            let mean = 1.0 / (1.0 + (2.0 - x - towns[town]).exp());
            Row {
                cells: format!("{x:.2},town {town}"),
                label: f64::from(random.uniform() < mean),
                mean,
            }
        };
        let rows: Vec<Row> = (0..6000).map(row).collect();
        // The mean squared distance of the predicted probabilities from the true ones.
        let error = |options: &str| {
            let predictions = train("x,town", &rows, options).predictions;
            rows.iter().zip(predictions).map(|(row, p)| (row.mean - p).powi(2)).sum::<f64>()
                / 6000.0
        };
        let (with, without) = (error("--epsilon none"), error("--epsilon none --ignore town"));
        let limit = if effect > 0.0 { 0.6 * without } else { without + 0.001 };
        assert!(with < limit, "{effect}: {with} against {without}");
    }
}

/// Visits under two plans. Under the plan `open`, a tenth of the persons have most visits, and more events per visit.
fn visits() -> Vec<Row> {
    let (mut random, mut rows) = (Random(5), Vec::new());
    for person in 0..2400 {
        let (plan, count, mean) = match person % 20 {
            0 => ("open", 40, 0.6),
            1..10 => ("open", 2, 0.1),
            _ => ("closed", 2, 0.2),
        };
        rows.extend((0..count).map(|_| Row {
            cells: format!("{plan},p{person},{:.2}", random.normal()),
            label: f64::from(u8::from(random.uniform() < mean)),
            mean,
        }));
    }
    rows
}

#[test]
#[ignore = "slow: trains two models on 9,000 rows"]
fn persons_with_many_rows_count_fully_or_the_run_names_their_column() {
    const CLIPPED: &str = "The values of patient with about 32 or more rows";
    let (header, rows) = ("plan,patient,x", visits());
    let network = train(header, &rows, "--person patient --epsilon 50 --family linear");
    assert!(network.said.contains(CLIPPED), "{}", network.said);
    // The warning's remedy is to use trees.
    let trees = train(header, &rows, "--person patient --epsilon 50");
    let ratios = ["open", "closed"].map(|plan| ratio(&rows, &trees, plan));
    assert!(ratios.iter().all(|ratio| (0.8..1.25).contains(ratio)), "{ratios:?}");
    assert!(!trees.said.contains("weight in training"), "{}", trees.said);
}

//! End-to-end tests of `tributary utility`, on small generated raw files and, if available, on the public datasets.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::io::Write as _;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::Value;
use tributary_data::Assets;
use tributary_federation::tables::data::{DataDir, all_rows};
use tributary_federation::trainers::{self, TrainerKind};
use tributary_job::family::{Cnn, ImageShape, Mlp, ModelSpec};
use tributary_job::spec::JobSpec;
use tributary_job::{Normalisation, ParameterLayout};
use tributary_sweep::benchmarks::utility::{self, Choice, Options};
use tributary_training::evaluate;
use tributary_training::local::{LocalTraining, Optimiser, Source, train};

const HOSPITALS: [&str; 4] = ["cleveland", "hungarian", "switzerland", "va"];

/// Writes raw files in the public formats: a few patients, a few digits of 20 writers.
fn write_raw_files(dir: &Path) {
    let heart = dir.join("heart_disease");
    std::fs::create_dir_all(&heart).unwrap();
    let mut split = "center,line,set\n".to_owned();
    for (h, name) in HOSPITALS.iter().enumerate() {
        let mut text = String::new();
        for i in 0..30 {
            let sick = (i + h) % 2;
            let max_heart_rate = 150 - 30 * sick;
            text += &format!(
                "{},{sick},{}.0,130,220,0,1,{max_heart_rate},{sick},{sick}.5,?,?,?,{sick}\n",
                40 + i,
                2 + 2 * sick
            );
            let set = if i % 3 == 2 { "test" } else { "train" };
            split += &format!("{name},{i},{set}\n");
        }
        std::fs::write(heart.join(format!("processed.{name}.data")), text).unwrap();
    }
    std::fs::write(heart.join("flamby_split.csv"), split).unwrap();
    let income = dir.join("acs_income_states");
    std::fs::create_dir_all(&income).unwrap();
    for (s, state) in ["CO", "CT", "HI", "IA", "KS", "MO", "NV", "UT"].into_iter().enumerate() {
        let mut text = "AGEP,COW,SCHL,MAR,OCCP,POBP,RELP,WKHP,SEX,RAC1P,PINCP\n".to_owned();
        for i in 0..60 {
            let rich = (i / 2 + s) % 2;
            let label = if rich == 1 { "True" } else { "False" };
            text += &format!(
                "{}.0,1.0,{}.0,1.0,10.0,8.0,0.0,40.0,1.0,1.0,{label}\n",
                30 + i % 9,
                16 + 6 * rich
            );
        }
        std::fs::write(income.join(format!("{state}.csv")), text).unwrap();
    }
    let digits = dir.join("mnist_by_writer");
    std::fs::create_dir_all(&digits).unwrap();
    let count = 200u32;
    let size = count.to_be_bytes();
    // An IDX file starts with two zero bytes, the element type (8 is unsigned byte) and the number of dimensions.
    let (mut images, mut labels, mut writers) = (vec![0, 0, 8, 3], vec![0, 0, 8, 1], String::new());
    for part in [size, 28u32.to_be_bytes(), 28u32.to_be_bytes()] {
        images.extend(part);
    }
    labels.extend(size);
    for i in 0..count {
        let digit = (i % 10) as u8;
        // Each image is a horizontal band whose position encodes the digit.
        images.extend((0..784).map(|p| if p / 78 == u32::from(digit) { 250u8 } else { 0 }));
        labels.push(digit);
        writers += &format!("{digit}\t4\t{}\t0\t0\t{i}\t0\t0\n", i / 10);
    }
    write_gzip(&digits.join("t10k-images-idx3-ubyte.gz"), &images);
    write_gzip(&digits.join("t10k-labels-idx1-ubyte.gz"), &labels);
    std::fs::write(digits.join("qmnist_labels_first10000.tsv"), writers).unwrap();
}

fn write_gzip(path: &Path, bytes: &[u8]) {
    let mut encoder = GzEncoder::new(std::fs::File::create(path).unwrap(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap();
}

fn quick_options(data: &Path, out: &Path) -> Options {
    Options {
        problem: Choice::All,
        data: data.to_owned(),
        out: out.to_owned(),
        seeds: 3,
        jobs: NonZeroUsize::MIN,
        quick: true,
        validation: false,
        check: false,
    }
}

fn run(options: &Options) -> Result<Vec<String>, String> {
    let steps = Mutex::new(Vec::new());
    let on_status = |step: &str| steps.lock().unwrap().push(step.to_owned());
    utility::run(options, TrainerKind::Reference, &on_status).map_err(|e| e.to_string())?;
    Ok(steps.into_inner().unwrap())
}

fn json(path: &Path) -> Value {
    serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
}

/// Returns the folder of public data beside the repository. Prints a skip notice if it is missing.
fn public_data_dir() -> Option<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/data");
    let exists = dir.join("heart_disease").is_dir() && dir.join("mnist_by_writer").is_dir();
    if !exists {
        println!("skipped: no public files in {}", dir.display());
    }
    exists.then_some(dir)
}

/// Returns the numbers of training and held-out rows of each agency.
fn sizes(data: &DataDir, agencies: &[&str]) -> Vec<(usize, usize)> {
    let rows = |path: PathBuf| std::fs::read_to_string(path).unwrap().lines().count() - 1;
    let describe = |agency: &&str| {
        let train = data.train(agency);
        (rows(train.clone()), rows(train.with_file_name("test.csv")))
    };
    agencies.iter().map(describe).collect()
}

#[test]
fn from_raw_files_to_table_and_plot() {
    let dir = tempfile::tempdir().unwrap();
    write_raw_files(dir.path());
    let out = dir.path().join("out");
    let options = quick_options(dir.path(), &out);
    let steps = run(&options).unwrap();
    assert!(steps.iter().any(|step| step.contains("skipping flights-v1")), "{steps:?}");
    let document = json(&out.join(utility::JSON));
    let rows = document["rows"].as_array().unwrap();
    let describe = |problem: &str| -> String {
        let problem_rows = rows.iter().filter(|row| row["problem"] == problem);
        let name = |row: &Value| match row["what"].as_str().unwrap() {
            "federated" => format!("{} {}", row["mode"].as_str().unwrap(), row["target"]),
            what => what.to_owned(),
        };
        problem_rows
            .map(name)
            .collect::<Vec<_>>()
            .join(", ")
            .replace(" null", "")
            .replace(" 1.0", " 1")
    };
    assert_eq!(
        describe("heart"),
        "pooled, alone, cyclic, none, fedavg, fedprox, scaffold, own-intercept, fedavgm, fedadagrad, \
         fedadam, fedyogi, central 1, record 1, record-local 1"
    );
    assert_eq!(
        describe("digits"),
        "pooled, alone, none, central 1, record 1, record-local 1, person 1"
    );
    assert_eq!(describe("income"), "pooled, alone, cyclic, none, fedavg, record 1, record-local 1");
    for row in rows {
        assert!((0.0..=1.0).contains(&row["accuracy"][0].as_f64().unwrap()), "{row}");
        assert!(row["epsilon"].as_f64().is_none_or(|e| e > 0.5 && e <= 1.0), "{row}");
        assert_eq!(row["sites"].is_array(), row["problem"] != "digits", "{row}");
    }
    // One column separates the classes of the synthetic patients. Row 0 is the pooled baseline, and row 3 is the
    // federation in mode `none`.
    assert!(
        rows[0]["accuracy"][0].as_f64() > Some(0.9) && rows[3]["accuracy"][0].as_f64() > Some(0.9)
    );
    let table = std::fs::read_to_string(out.join(utility::TABLE)).unwrap();
    assert!(table.contains("| record-local | 1 | 1e-5 |"), "{table}");
    assert!(table.contains("| switzerland | ") && table.contains("| ut | "), "{table}");
    for problem in ["heart", "digits", "income"] {
        let svg = std::fs::read_to_string(out.join(format!("utility-{problem}.svg"))).unwrap();
        assert!(svg.starts_with("<svg xmlns") && svg.contains("record-local"), "{svg}");
    }
    // A second run gives the same results from the cache.
    let steps = run(&options).unwrap();
    // No status line names a run in privacy mode `record`, so none of those runs was trained again.
    assert!(steps.iter().all(|step| !step.contains("record")), "{steps:?}");
    assert_eq!(json(&out.join(utility::JSON)), document);
}

#[test]
fn user_files_are_not_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    write_raw_files(dir.path());
    let out = dir.path().join("out");
    for name in ["utility.json", "utility.csv", "data/heart/va/train.csv", "data/heart-none.toml"] {
        let path = out.join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, "mine").unwrap();
        let options = Options { problem: Choice::Heart, ..quick_options(dir.path(), &out) };
        let problem = run(&options).unwrap_err();
        assert!(problem.contains(&format!("{name}: was not written by Tributary")), "{problem}");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "mine");
        assert!(!out.join("cells").exists(), "nothing is trained");
        std::fs::remove_file(path).unwrap();
    }
}

#[test]
fn validation_split_does_not_use_the_test_records() {
    let dir = tempfile::tempdir().unwrap();
    write_raw_files(dir.path());
    let tables = |validation| {
        let (raw, root) = (dir.path().join("heart_disease"), dir.path().join("tables"));
        sizes(&utility::tables(Choice::Heart, &raw, &root, validation).unwrap(), &HOSPITALS)
    };
    assert_eq!(tables(false), [(20, 10); 4]);
    assert_eq!(tables(true), [(16, 4); 4]);
    let va = std::fs::read_to_string(dir.path().join("tables/va/train.csv")).unwrap();
    assert!(va.starts_with(
        "age,sex,cp,trestbps,chol,fbs,restecg,thalach,exang,oldpeak,disease\n40,1,4,"
    ));
}

#[test]
fn errors_name_the_malformed_raw_file() {
    let dir = tempfile::tempdir().unwrap();
    let refused = |problem| {
        run(&Options { problem, ..quick_options(dir.path(), &dir.path().join("out")) }).unwrap_err()
    };
    assert!(refused(Choice::All).contains("benchmarks/accuracy/README.md"));
    assert!(refused(Choice::Heart).contains("heart_disease"));
    write_raw_files(dir.path());
    let change = |file: &str, text: &str| std::fs::write(dir.path().join(file), text).unwrap();
    let writers = "mnist_by_writer/qmnist_labels_first10000.tsv";
    let text = std::fs::read_to_string(dir.path().join(writers)).unwrap();
    change(writers, &text.replacen("0\t4\t0", "7\t4\t0", 1));
    assert!(refused(Choice::Digits).contains("line 1 has a digit that differs"));
    change(writers, "0\t4\t0\n");
    assert!(refused(Choice::Digits).contains("labels and writers differ"));
    change("mnist_by_writer/t10k-labels-idx1-ubyte.gz", "not gzip");
    assert!(refused(Choice::Digits).contains("t10k-labels"));
    change("heart_disease/flamby_split.csv", "center,line,set\nva,99,train\n");
    assert!(refused(Choice::Heart).contains("line 2"));
    change("heart_disease/flamby_split.csv", "center,line,set\nva,3,train\n");
    change("heart_disease/processed.va.data", "1\n2\n3\n29,1,2,140,?,0,0,170,0,0,?,?,?,0\n");
    assert!(refused(Choice::Heart).contains("va.data: line 4"));
    change("acs_income_states/CT.csv", "AGEP,COW\n");
    assert!(refused(Choice::Income).contains("CT.csv: line 1"));
}

#[test]
fn the_public_files_give_the_published_numbers_of_records() {
    let (Some(dir), out) = (public_data_dir(), tempfile::tempdir().unwrap()) else { return };
    let hearts = utility::tables(Choice::Heart, &dir.join("heart_disease"), out.path(), false);
    let expected = [(199, 104), (172, 89), (30, 16), (85, 45)];
    assert_eq!(sizes(&hearts.unwrap(), &HOSPITALS), expected);
    let raw = dir.join("mnist_by_writer");
    let digits = utility::tables(Choice::Digits, &raw, out.path(), false).unwrap();
    let names: Vec<String> = (0..10).map(|i| format!("w{i}")).collect();
    let digits = sizes(&digits, &names.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(digits.iter().map(|(train, test)| train + test).sum::<usize>(), 10_000);
    for (train, test) in digits {
        assert!((900..=1100).contains(&(train + test)), "{train} {test}");
    }
}

/// Both models are trained identically, without privacy, on 1600 digits by writers outside the test set. The
/// convolutional one makes fewer than three quarters as many errors.
#[test]
#[ignore = "slow: trains a convolutional network for 12 epochs"]
fn cnn_beats_softmax_regression_on_a_digit_subset() {
    let Some(dir) = public_data_dir().filter(|_| trainers::trainer_is_built()) else { return };
    let out = tempfile::tempdir().unwrap();
    let data = utility::tables(Choice::Digits, &dir.join("mnist_by_writer"), out.path(), false);
    let job = JobSpec::from_toml(include_str!("../../scenarios/public/digits-job.toml")).unwrap();
    let tables = data.unwrap().load(&job.agencies[..2], &job.data).unwrap();
    let silos: Vec<_> = tables.silos.iter().map(|(_, data)| (data, all_rows(data))).collect();
    let sources: Vec<_> = silos.iter().map(|(dataset, rows)| Source { dataset, rows }).collect();
    let (norm, inputs) = (Normalisation::identity(0), job.data.input_width());
    let error_rate = |model: ModelSpec| {
        let trainer = trainers::make(TrainerKind::Auto, (&model, &job.data), &Assets::none());
        let mut trainer = trainer.unwrap();
        let initial = ParameterLayout::from_model(&model, inputs, 10).initial_parameters(1);
        let optimiser = Optimiser::Adam { learning_rate: 0.005 };
        let settings = LocalTraining {
            epochs: 12,
            steps: None,
            batch_size: 64,
            optimiser,
            seed: 1,
            proximal: 0.0,
        };
        let trained = train(trainer.as_mut(), &sources, &norm, initial, &settings).unwrap();
        let rows = all_rows(&tables.test);
        let measured = evaluate(trainer.as_mut(), &trained, &tables.test, &rows, &norm).unwrap();
        1.0 - measured.accuracy.unwrap()
    };
    let softmax = error_rate(ModelSpec::Mlp(Mlp { hidden: vec![] }));
    let image = ImageShape { height: 14, width: 14, channels: 1 };
    let cnn = Cnn { image, channels: vec![8, 16], kernel: 3, pool: 2, microbatch: 64 };
    let cnn = error_rate(ModelSpec::Cnn(cnn));
    println!("error rates: softmax regression {softmax:.4}, CNN {cnn:.4}");
    assert!(cnn < 0.75 * softmax && cnn < 0.10, "{cnn} against {softmax}");
}

/// Checks the benchmark's accuracy targets, as `tributary utility PROBLEM --seeds N --check` does.
///
/// The gain over local noise on the digits varies by 0.37 points between seeds at epsilon 8, so thirty seeds give it a
/// standard error of 0.07 points. Its target lies at least three standard errors below the measured gain.
#[test]
#[ignore = "slow: it trains hundreds of federations"]
fn benchmark_accuracy_targets_are_met() {
    let Some(dir) = public_data_dir() else { return };
    for (problem, seeds, count) in [(Choice::Heart, 3, 3), (Choice::Digits, 30, 6)] {
        let out = tempfile::tempdir().unwrap();
        let options = Options { problem, seeds, quick: false, ..quick_options(&dir, out.path()) };
        let (_, targets) = utility::run(&options, TrainerKind::Reference, &|_| ()).unwrap();
        assert_eq!(targets.len(), count);
        for target in &targets {
            assert!(target.met(), "{target:?}");
        }
    }
}

#[test]
#[ignore = "slow: it reads the whole census sample"]
fn benchmark_trains_on_the_public_income_files() {
    let Some(dir) = public_data_dir() else { return };
    let out = tempfile::tempdir().unwrap();
    run(&Options { problem: Choice::Income, ..quick_options(&dir, out.path()) }).unwrap();
    let results = json(&out.path().join(utility::JSON));
    let runs = results["runs"].as_array().unwrap();
    assert!(!runs.is_empty());
    assert!(runs.iter().all(|run| run["auc"].as_f64().unwrap() > 0.7), "{results}");
}

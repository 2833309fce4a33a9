//! Tests of `tributary sweep` on the toy scenario: splitting it across processes, resuming after a kill, and varying
//! scenario settings. A cell is one point of the sweep's grid of settings and seeds.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::Value;
use tributary_federation::SimulationError;
use tributary_federation::tables::data::DataDir;
use tributary_federation::trainers::TrainerKind;
use tributary_scenario_loader::scenario::Scenario;
use tributary_sweep::experiment::{self, Options};

/// Writes the toy job and its scenario, with `vary` appended, into a folder.
fn scenario(folder: &Path, vary: &str) -> PathBuf {
    let scenarios = Path::new(env!("CARGO_MANIFEST_DIR")).join("../simulations/scenarios");
    std::fs::copy(scenarios.join("toy-job.toml"), folder.join("toy-job.toml")).unwrap();
    let text = std::fs::read_to_string(scenarios.join("toy.toml")).unwrap();
    let path = folder.join("toy.toml");
    std::fs::write(&path, format!("rounds = 12\n{text}\n{vary}")).unwrap();
    path
}

/// Runs the sweep with two seeds per combination of settings, and returns the result table if this call wrote it.
/// `task` selects a share of the cells, as `INDEX/COUNT`.
fn run(file: &Path, out: &Path, task: Option<&str>) -> Option<String> {
    try_run(file, out, task).unwrap()
}

fn try_run(file: &Path, out: &Path, task: Option<&str>) -> Result<Option<String>, SimulationError> {
    let options = Options {
        show_withheld: false,
        file: file.to_owned(),
        out: out.to_owned(),
        seeds: Some(2),
        jobs: NonZeroUsize::MIN,
        task: task.map(|task| task.parse().unwrap()),
        quick: false,
    };
    experiment::run(&options, TrainerKind::Reference, &|_| ())
}

/// Reads every run's result, with the timing fields cleared.
fn runs(out: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(out.join("results.jsonl")).unwrap();
    let run = |line: &str| {
        let mut run: Value = serde_json::from_str(line).unwrap();
        (run["seconds"], run["round_millis"]) = (Value::Null, Value::Null);
        run
    };
    text.lines().map(run).collect()
}

const MODES: &str = "[[vary]]\nmode = [\"none\", \"record\"]";

#[test]
fn parallel_tasks_give_the_same_results_as_one_run() {
    let dir = tempfile::tempdir().unwrap();
    let file = scenario(dir.path(), MODES);
    let [single_process_out, parallel_out] = ["alone", "shared"].map(|name| dir.path().join(name));
    let table = run(&file, &single_process_out, None).unwrap();
    // Both tasks start at once and need the same input tables. The last to finish writes the results; if they finish
    // together, both may write them.
    let reported = std::thread::scope(|scope| {
        let task = |task| {
            let (file, parallel_out) = (&file, &parallel_out);
            scope.spawn(move || run(file, parallel_out, Some(task)))
        };
        [task("0/2"), task("1/2")].map(|task| task.join().unwrap())
    });
    assert!(reported.contains(&Some(table.clone())), "{reported:?}");
    assert_eq!(runs(&parallel_out), runs(&single_process_out));
    assert_eq!(run(&file, &parallel_out, None), Some(table));
    for name in ["results.csv", "results.parquet", "rounds.parquet", "means.csv"] {
        assert!(parallel_out.join(name).is_file(), "{name}");
    }
    let cell_files = std::fs::read_dir(parallel_out.join("cells")).unwrap().count();
    assert_eq!(cell_files, 4, "a file for each cell, and nothing else");
}

/// The cells with `min_survivors = 9` are infeasible, because the job has only five agencies.
#[test]
fn infeasible_cells_are_reported_before_training() {
    let dir = tempfile::tempdir().unwrap();
    let file = scenario(dir.path(), "[[vary]]\nsecure_aggregation.min_survivors = [9, 4]");
    let out = dir.path().join("out");
    let mut program = Command::new(env!("CARGO_BIN_EXE_simulate"));
    program.args(["sweep", "--seeds", "2", "--trainer", "reference", "--progress", "json"]);
    let output = program.arg("--out").arg(&out).arg(&file).output().unwrap();
    let reported = String::from_utf8_lossy(&output.stderr);
    let warning_line = reported
        .lines()
        .position(|line| line.contains("min-survivors-9-2, running the other cells"));
    let first_result_line = reported.lines().position(|line| line.contains("\"event\":\"cell\""));
    assert!(
        output.status.success() && warning_line.is_some() && warning_line < first_result_line,
        "{reported}"
    );
    assert_eq!(runs(&out).len(), 2);
    let table = std::fs::read_to_string(out.join("results.md")).unwrap();
    assert!(table.contains("Left out: toy-record-secure-aggregation"), "{table}");
    // A sweep with no valid cell is an error.
    let file = scenario(dir.path(), "[[vary]]\nsecure_aggregation.min_survivors = 9");
    let problem = try_run(&file, &out, None).unwrap_err().to_string();
    assert!(problem.starts_with("2 of 2 cells failed; toy-"), "{problem}");
}

/// Two of the four cells fail, because their learning rate causes an overflow.
#[test]
fn last_task_to_finish_writes_the_result_files_although_cells_have_failed() {
    let dir = tempfile::tempdir().unwrap();
    let file = write_diverging_scenario(dir.path());
    for order in [["0/4", "1/4", "2/4", "3/4"], ["3/4", "2/4", "1/4", "0/4"]] {
        let out = dir.path().join(order[0].replace('/', "-of-"));
        let mut last = Ok(None);
        for task in order {
            assert!(
                !out.join("results.csv").exists(),
                "{task}: results were written before all tasks finished"
            );
            last = try_run(&file, &out, Some(task));
        }
        let problem = last.unwrap_err().to_string();
        assert!(problem.contains("cells failed"), "{problem}");
        assert_eq!(runs(&out).len(), 2, "{order:?}");
    }
}

#[test]
fn killed_sweep_resumes_and_keeps_finished_cells() {
    let dir = tempfile::tempdir().unwrap();
    let (file, out) = (scenario(dir.path(), MODES), dir.path().join("out"));
    let mut program = Command::new(env!("CARGO_BIN_EXE_simulate"));
    program.args(["sweep", "--seeds", "2", "--trainer", "reference", "--out"]);
    let mut child = program.arg(&out).arg(&file).spawn().unwrap();
    let finished = || {
        let entries = std::fs::read_dir(out.join("cells")).into_iter().flatten().flatten();
        let paths = entries.map(|entry| entry.path());
        let results = paths.filter(|path| path.extension().is_some_and(|kind| kind == "json"));
        let read = |path: PathBuf| (path.clone(), std::fs::read_to_string(path).unwrap());
        results.map(read).collect::<BTreeMap<_, _>>()
    };
    let started = Instant::now();
    while finished().is_empty() {
        assert!(
            started.elapsed() < Duration::from_secs(120) && child.try_wait().unwrap().is_none()
        );
        std::thread::sleep(Duration::from_millis(10));
    }
    child.kill().unwrap();
    child.wait().unwrap();
    let finished_before = finished();
    run(&file, &out, None).unwrap();
    let all = finished();
    assert_eq!(all.len(), 4);
    // The files of finished cells are unchanged, including their timings, so those cells were not run again.
    assert!(finished_before.iter().all(|(path, text)| all.get(path) == Some(text)));
}

/// If no row had the positive label, the model would always predict the negative one and score perfectly.
#[test]
fn positive_label_value_that_no_row_has_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (file, job) = (scenario(dir.path(), MODES), dir.path().join("toy-job.toml"));
    let values = "positive = \"1\"\nnegative = \"0\"";
    let text = std::fs::read_to_string(&job).unwrap();
    std::fs::write(&job, text.replace(values, "positive = \"2\"")).unwrap();
    let problem = try_run(&file, &dir.path().join("out"), None).unwrap_err().to_string();
    assert!(problem.contains("4 of 4 cells failed"), "{problem}");
    assert!(problem.contains("\"y\": no row is \"2\"; values found: \"0\", \"1\""), "{problem}");
}

/// A diverged multiclass model gets every prediction wrong, which must not be reported as an accuracy of 0 %.
#[test]
fn diverged_model_fails_its_cell() {
    let dir = tempfile::tempdir().unwrap();
    let (file, out) = (write_diverging_scenario(dir.path()), dir.path().join("out"));
    let problem = try_run(&file, &out, None).unwrap_err().to_string();
    assert!(problem.contains("2 of 4 cells failed"), "{problem}");
    assert!(problem.contains("the model has diverged"), "{problem}");
    assert_eq!(runs(&out).len(), 2, "the other cells are trained and reported");
}

/// Writes a sweep over two learning rates for a multiclass model. Training diverges with the second rate.
fn write_diverging_scenario(folder: &Path) -> PathBuf {
    let vary = "[[vary]]\nmode = \"none\"\nlearning_rate = [1, 1e30]";
    let (file, job) = (scenario(folder, vary), folder.join("toy-job.toml"));
    let text = std::fs::read_to_string(&job).unwrap();
    let feature = "[[data.features]]\nkind = \"category\"\ncolumn = \"kind\"\nvalues =";
    let label = "column = \"y\"\npositive = \"1\"\nnegative = \"0\"";
    let kinds = " [\"red\", \"green\", \"blue\"]";
    assert!(text.contains(&format!("{feature}{kinds}")) && text.contains(label));
    let text = text.replace(&format!("{feature}{kinds}"), "");
    let text = text.replace(label, &format!("column = \"kind\"\nclasses ={kinds}"));
    std::fs::write(&job, text).unwrap();
    file
}

#[test]
fn cells_with_the_same_data_settings_share_their_input_tables() {
    let dir = tempfile::tempdir().unwrap();
    let vary = "[[vary]]\nmode = \"none\"\nsynthetic.spread = [0.0, 2.0]";
    let (file, out) = (scenario(dir.path(), vary), dir.path().join("out"));
    let table = run(&file, &out, None).unwrap();
    assert!(table.contains("| none, synthetic.spread 2.0 |") && table.contains("95 %"), "{table}");
    let tables = std::fs::read_dir(out.join("tables")).unwrap();
    assert_eq!(tables.count(), 2, "one folder for each spread, and no lock");
    let runs = runs(&out);
    assert_eq!(runs.len(), 4);
    assert_ne!(runs[0]["accuracy"], runs[2]["accuracy"]);
    let csv = std::fs::read_to_string(out.join("means.csv")).unwrap();
    assert!(csv.lines().next().unwrap().contains(",synthetic.spread,seeds,accuracy,accuracy_low,"));
}

#[test]
fn a_folder_of_tables_with_decimal_commas_is_copied_once_for_all_cells() {
    let dir = tempfile::tempdir().unwrap();
    let toy = Scenario::load(&scenario(dir.path(), "")).unwrap();
    let plain = toy.data(dir.path()).unwrap();
    let tables = |data: &DataDir| -> Vec<PathBuf> {
        toy.job.agencies.iter().map(|agency| data.train(agency)).chain([data.test()]).collect()
    };
    for (from, to) in tables(&plain).iter().zip(tables(&DataDir::new(dir.path().join("commas")))) {
        std::fs::create_dir_all(to.parent().unwrap()).unwrap();
        let text = std::fs::read_to_string(from).unwrap();
        std::fs::write(to, text.replace(',', ";").replace('.', ",")).unwrap();
    }
    let sweep_folder = |folder: &str| {
        let (file, out) = (dir.path().join("own.toml"), dir.path().join(format!("{folder}-out")));
        let text = format!("job = \"toy-job.toml\"\nseed = 1\nrounds = 3\ndata = {folder:?}\n");
        std::fs::write(&file, text + "[[vary]]\nmode = \"none\"\n").unwrap();
        run(&file, &out, None).unwrap();
        let copies = std::fs::read_dir(out.join("tables")).map_or(0, |folder| folder.count());
        let accuracies: Vec<Value> = runs(&out).iter().map(|run| run["accuracy"].clone()).collect();
        (accuracies, copies)
    };
    // The folder `data` holds the original tables, which have decimal points and need no converted copy.
    let (uncopied, copied) = (sweep_folder("data"), sweep_folder("commas"));
    assert_eq!((uncopied.0, uncopied.1, copied.1), (copied.0, 0, 1));
}

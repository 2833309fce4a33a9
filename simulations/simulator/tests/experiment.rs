//! Tests `tributary sweep` on a sweep file that refers to a scenario, and the data preparation scripts of the built-in
//! sweeps. A *cell* is one run of a sweep: one baseline or combination of settings, with one seed.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use serde_json::Value;
use tributary_federation::trainers::TrainerKind;
use tributary_sweep::benchmarks::{inventory, language};
use tributary_sweep::experiment::{self, Options};

/// Writes a sweep file for the toy scenario with the settings in `text`, and returns the options that run it with
/// `jobs` cells in parallel.
fn options(out: &Path, text: &str, jobs: usize) -> Options {
    let scenario = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios/toy.toml");
    let file = out.join("toy.toml");
    std::fs::write(&file, format!("scenario = {scenario:?}\n{text}")).unwrap();
    let jobs = NonZeroUsize::new(jobs).unwrap();
    let (out, quick) = (out.to_owned(), false);
    Options { file, out, seeds: None, jobs, task: None, quick, show_withheld: false }
}

/// Runs the sweep, and returns its results table and status messages, or the error.
fn run(out: &Path, text: &str, jobs: usize) -> Result<(String, Vec<String>), String> {
    let options = options(out, text, jobs);
    let steps = Mutex::new(Vec::new());
    let on_status = |step: &str| steps.lock().unwrap().push(step.to_owned());
    let table = experiment::run(&options, TrainerKind::Reference, &on_status);
    Ok((table.map_err(|e| e.to_string())?.unwrap(), steps.into_inner().unwrap()))
}

/// Returns every run in `results.jsonl`, without its timings.
fn runs(out: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(out.join("results.jsonl")).unwrap();
    let run = |line: &str| {
        let mut run: Value = serde_json::from_str(line).unwrap();
        (run["seconds"], run["round_millis"]) = (Value::Null, Value::Null);
        run
    };
    text.lines().map(run).collect()
}

#[test]
fn each_cell_is_trained_once_and_is_independent_of_parallelism() {
    let text = "
        seeds = [4, 2]
        compare = [\"pooled\", \"alone\"]
        [[vary]]
        mode = [\"none\", \"record\"]
        epsilon = [4, 1]
        rounds = 6
        [[vary]]
        mode = \"none\"
        algorithm = \"fedavg\"
        agencies = [4, 5]
        training.rounds = 2";
    let results = |jobs| {
        let dir = tempfile::tempdir().unwrap();
        let (table, steps) = run(dir.path(), text, jobs).unwrap();
        // Two baselines and five combinations of settings each run with two seeds.
        assert!(steps.iter().any(|step| step.contains("of 14 cells done, about")), "{steps:?}");
        let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!(read("results.md"), table);
        assert!(
            read("means.csv").contains("each alone, no privacy"),
            "the CSV label must not change"
        );
        let csv = read("results.csv");
        assert!(
            csv.lines().count() == 15
                && csv.contains(",seconds,agencies,run,name,algorithm,privacy_unit\n"),
            "{csv}"
        );
        for plot in ["comparison.svg", "learning.svg", "against-epsilon.svg"] {
            assert!(read(plot).contains("record"), "{plot}");
        }
        let runs = runs(dir.path());
        let cells =
            std::fs::read_dir(dir.path().join("cells")).unwrap().map(|cell| cell.unwrap().path());
        let cached = cells.filter(|path| path.is_file()).map(|path| std::fs::read(path).unwrap());
        let cached = cached.map(|text| serde_json::from_slice::<Value>(&text).unwrap());
        let keys: BTreeSet<String> = cached.map(|cell| cell["key"].to_string()).collect();
        assert_eq!(keys.len(), 14, "every cell must have its own cache key");
        // Running the sweep again finds all results in the cache.
        let again = run(dir.path(), text, 1).unwrap();
        assert_eq!(again, (table.clone(), vec!["preparing the tables".to_owned()]));
        (table, runs)
    };
    let (table, runs) = results(1);
    // A row is (mode or algorithm, target epsilon, seed, rounds).
    let row = |run: &Value| {
        let name = run["mode"].as_str().unwrap().to_owned();
        (
            name,
            run["target"].as_f64(),
            run["seed"].as_u64().unwrap(),
            run["rounds"].as_u64().unwrap(),
        )
    };
    let expected_rows = |name: &str, epsilon: Option<f64>, rounds: u64| {
        [4_u64, 2].map(|seed| (name.to_owned(), epsilon, seed, rounds)).to_vec()
    };
    let expected = [
        // The pooled and single-agency baselines.
        expected_rows("none", None, 0),
        expected_rows("none", None, 0),
        expected_rows("none", None, 6),
        expected_rows("record", Some(1.0), 6),
        expected_rows("record", Some(4.0), 6),
        expected_rows("fedavg", None, 2),
        expected_rows("fedavg", None, 2),
    ];
    assert_eq!(runs.iter().map(row).collect::<Vec<_>>(), expected.concat());
    assert_ne!(runs[4]["accuracy"], runs[5]["accuracy"], "the seed chooses the initial model, too");
    assert!(table.lines().any(|line| line.starts_with("| pooled") && line.contains(" ± ")));
    assert_eq!(results(3), (table, runs));
}

#[test]
fn a_cell_can_read_a_column_that_the_base_job_does_not() {
    let dir = tempfile::tempdir().unwrap();
    let rows = (0..300).map(|row| format!("1,1,0,{},red,{y},{y}\n", row % 3, y = row % 2));
    let table = dir.path().join("table.csv");
    std::fs::write(&table, format!("x1,x2,x3,x4,kind,w,y\n{}", String::from_iter(rows))).unwrap();
    let job = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios/toy-job.toml");
    let options = options(dir.path(), "", 1);
    let scenario = format!(
        "job = {job:?}\nseeds = 1\npartition.table = {table:?}\n[[vary]]\nmode = 'none'\nrounds = 2\n\
         data.features = [[{{ kind = 'numeric', column = 'w', min = 0, max = 1 }}]]"
    );
    std::fs::write(&options.file, scenario).unwrap();
    experiment::run(&options, TrainerKind::Reference, &|_| ()).unwrap();
    assert_eq!(runs(dir.path()).len(), 1);
}

#[test]
fn toggling_per_agency_scores_replaces_cached_results() {
    let dir = tempfile::tempdir().unwrap();
    let rows = (0..60).map(|row| format!("{},1,0,{},red,{}\n", row % 2, row % 3, row % 2));
    let table = format!("x1,x2,x3,x4,kind,y\n{}", rows.collect::<String>());
    let data = dir.path().join("tables");
    for agency in ["north", "east", "south", "west", "isle"] {
        std::fs::create_dir_all(data.join(agency)).unwrap();
        for file in ["train.csv", "test.csv"] {
            std::fs::write(data.join(agency).join(file), &table).unwrap();
        }
    }
    std::fs::write(data.join("test.csv"), &table).unwrap();
    let job = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios/toy-job.toml");
    let options = options(dir.path(), "", 1);
    for (sites, expected_agencies) in [(false, 0), (true, 5), (false, 0)] {
        let scenario = format!(
            "job = {job:?}\ndata = {data:?}\nseeds = 1\nsites = {sites}\n[[vary]]\nmode = \"none\"\nrounds = 2"
        );
        std::fs::write(&options.file, scenario).unwrap();
        experiment::run(&options, TrainerKind::Reference, &|_| ()).unwrap();
        let agencies = runs(dir.path())[0]["sites"].as_object().map_or(0, serde_json::Map::len);
        assert_eq!(agencies, expected_agencies, "sites = {sites}");
    }
}

#[test]
fn example_sweep_file_gives_a_complete_table() {
    let dir = tempfile::tempdir().unwrap();
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../sweep/toy.toml");
    let (out, jobs) = (dir.path().to_owned(), NonZeroUsize::MIN);
    let options =
        Options { file, out, seeds: None, jobs, task: None, quick: true, show_withheld: false };
    let table = experiment::run(&options, TrainerKind::Reference, &|_| ()).unwrap().unwrap();
    // The header, two baselines, one row without noise, and two privacy modes at four epsilons.
    assert_eq!(
        table.lines().filter(|line| line.starts_with("| ")).count(),
        1 + 2 + 1 + 8,
        "{table}"
    );
}

#[test]
fn invalid_settings_are_reported_before_training() {
    let dir = tempfile::tempdir().unwrap();
    for (text, expected) in [
        ("sees = 3", "unknown field `sees`, did you mean `seeds`?"),
        ("seeds = \"x\"", "a number of seeds, or a list of seeds"),
        ("seeds = 0", "at least one"),
        ("compare = [\"poled\"]", "`pooled`"),
        ("[[vary]]\nepsilom = 1", "unknown setting `epsilom`; did you mean `epsilon`?"),
        (
            "[[vary]]\nalgorithm = \"fedavgg\"",
            "unknown algorithm `fedavgg`; did you mean `fedavg`?",
        ),
        ("[[vary]]\ntraining.round = 1", "training.round: unknown field `round`"),
        ("[[vary]]\ntraining.round = 1", "did you mean `rounds`?"),
        ("[[vary]]\nmode = \"recrod\"", "unknown variant `recrod`, did you mean `record`?"),
        ("[[vary]]\nalgorithm = \"fedavg\"", "training.local"),
        ("[[vary]]\nagencies = 9", "9 requested, but the job lists only 5"),
        ("[[vary]]\nrounds = 9\n[[vary]]\nrounds = 8", "give one of them a `name`"),
    ] {
        let problem = run(dir.path(), text, 1).unwrap_err();
        assert!(problem.contains(expected), "{text}: {problem}");
    }
    assert!(!dir.path().join("cells").exists());
}

/// Settings under which training overflows: a huge learning rate with four hidden layers. The `model.hidden` list lacks
/// its closing bracket, so that callers can append further architectures for the sweep to try.
const DIVERGES: &str =
    "mode = \"none\"\nrounds = 3\nlearning_rate = 1e30\nmodel.hidden = [[8, 8, 8, 8]";

#[test]
fn failed_cell_does_not_stop_the_others() {
    let dir = tempfile::tempdir().unwrap();
    let text = format!("seeds = 1\n[[vary]]\n{DIVERGES}, [8]]");
    let problem = run(dir.path(), &text, 1).unwrap_err();
    assert!(problem.contains("1 of 2 cells failed; toy-none-"), "{problem}");
    let runs = runs(dir.path());
    assert_eq!(runs.len(), 1);
    assert_eq!(runs[0]["settings"]["model.hidden"], "[8]");
}

/// Both a cell and the writing of the result tables fail, as they would on a full disk. Here the cell diverges, and a
/// directory occupies the path of `means.csv`.
#[test]
fn failed_cell_is_reported_even_if_results_cannot_be_written() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path(), &format!("seeds = 1\n[[vary]]\n{DIVERGES}]"), 1);
    let block_output_file = |step: &str| {
        if step.starts_with("toy-") {
            _ = std::fs::create_dir(dir.path().join("means.csv"));
        }
    };
    let problem = experiment::run(&options, TrainerKind::Reference, &block_output_file)
        .unwrap_err()
        .to_string();
    assert!(problem.contains("1 of 1 cells failed; toy-none"), "{problem}");
    assert!(
        problem.contains("the result tables cannot be written either")
            && problem.contains("means.csv"),
        "{problem}"
    );
}

#[test]
fn sweep_does_not_overwrite_a_user_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("results.csv");
    std::fs::write(&path, "mine").unwrap();
    let problem = run(dir.path(), "seeds = 1", 1).unwrap_err();
    assert!(problem.contains("results.csv: was not written by Tributary"), "{problem}");
    assert_eq!(std::fs::read_to_string(path).unwrap(), "mine");
    assert!(!dir.path().join("cells").exists(), "nothing is trained");
}

#[test]
fn built_in_sweeps_do_not_overwrite_user_files() {
    let dir = tempfile::tempdir().unwrap();
    let [data, encoder, out] = ["data", "encoder", "out"].map(|name| dir.path().join(name));
    let (trainer, quick, seeds, validation) = (TrainerKind::Reference, true, 1, false);
    std::fs::create_dir(&out).unwrap();
    for name in ["language.json", "inventory.md"] {
        std::fs::write(out.join(name), "mine").unwrap();
    }
    let (only, on_status) = (Vec::new(), &|_: &str| ());
    let options = language::Options { data: data.clone(), out: out.clone(), seeds, only, quick };
    let problem = language::run(&options, trainer, on_status).unwrap_err().to_string();
    assert!(problem.contains("language.json: was not written by Tributary"), "{problem}");
    let options = inventory::Options { data, encoder, out, seeds, quick, validation };
    let problem = inventory::run(&options, trainer, on_status).unwrap_err().to_string();
    assert!(problem.contains("inventory.md: was not written by Tributary"), "{problem}");
}

/// Runs the preparation scripts of `language` and `inventory` on raw files, and returns each command's error message
/// and tables. Both commands are expected to fail after the preparation, because training needs libtorch and an
/// encoder. Returns `None` if Python is not installed.
fn prepare_built_in_tables(
    data: &Path,
    validation: bool,
) -> Option<[(String, BTreeMap<String, String>); 2]> {
    let (dir, trainer) = (tempfile::tempdir().unwrap(), TrainerKind::Reference);
    let outs = ["language", "inventory"].map(|name| dir.path().join(name));
    let [out, inventory_out] = outs.clone();
    let (data, quick, seeds) = (data.to_owned(), true, 1);
    let options = language::Options { data: data.clone(), out, seeds, only: Vec::new(), quick };
    let language_error = language::run(&options, trainer, &|_| ()).unwrap_err().to_string();
    let encoder = dir.path().join("none");
    let options =
        inventory::Options { data, encoder, out: inventory_out, seeds, quick, validation };
    let inventory_error = inventory::run(&options, trainer, &|_| ()).unwrap_err().to_string();
    if language_error.contains("install Python") {
        println!("skipped: {language_error}");
        return None;
    }
    let tables = |out: PathBuf| {
        let mut found = BTreeMap::new();
        for entry in std::fs::read_dir(out.join("tables")).into_iter().flatten() {
            let folder = entry.unwrap().path();
            let name = folder.file_name().unwrap().to_str().unwrap().to_owned();
            for (name, path) in [
                (format!("{name}/train.csv"), folder.join("train.csv")),
                (format!("{name}/test.csv"), folder.join("test.csv")),
                (name, folder),
            ] {
                found.extend(std::fs::read_to_string(path).ok().map(|text| (name, text)));
            }
        }
        found
    };
    let [language_tables, inventory_tables] = outs.map(tables);
    Some([(language_error, language_tables), (inventory_error, inventory_tables)])
}

/// The hashes are those of version 0.1.0's tables.
#[test]
fn tables_from_public_files_match_those_of_0_1_0() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/data");
    if !dir.join("tinyshakespeare").is_dir() {
        println!("skipped: no public files in {}", dir.display());
        return;
    }
    let hashes = |validation| {
        let hash = |(_, tables): (String, BTreeMap<String, String>)| {
            let parts = tables.iter().flat_map(|(name, text)| [name.as_bytes(), text.as_bytes()]);
            tributary_secagg::hash("tables", &parts.collect::<Vec<_>>()).to_string()
        };
        Some(prepare_built_in_tables(&dir, validation)?.map(hash))
    };
    let Some([plays, use_cases]) = hashes(false) else { return };
    assert!(plays.starts_with("480f034525be0faf"), "{plays}");
    assert!(use_cases.starts_with("f2730550612c2a57"), "{use_cases}");
    let [_, use_cases] = hashes(true).unwrap();
    assert!(use_cases.starts_with("7c644657c3127d66"), "{use_cases}");
}

#[test]
fn preparation_converts_valid_raw_files_and_rejects_malformed_ones() {
    let dir = tempfile::tempdir().unwrap();
    let write = |plays: &str, use_cases: &str| {
        let (a, b) = (dir.path().join("tinyshakespeare"), dir.path().join("federal_ai_inventory"));
        for folder in [&a, &b] {
            std::fs::create_dir_all(folder).unwrap();
        }
        std::fs::write(a.join("input.txt"), plays).unwrap();
        // Encode the text as Windows-1252, like the public file.
        let use_cases: Vec<u8> = use_cases.chars().map(|c| c as u8).collect();
        std::fs::write(b.join("2024_consolidated_ai_inventory_raw_v2.csv"), use_cases).unwrap();
    };
    write("no speakers here\n\nat all\n", "a,b\n1,2\n");
    let Some([(plays, _), (use_cases, _)]) = prepare_built_in_tables(dir.path(), false) else {
        return;
    };
    assert!(plays.contains("input.txt: 0 speeches"), "{plays}");
    assert!(
        use_cases.contains("no column that begins with \"Agency Abbreviation\""),
        "{use_cases}"
    );

    let plays: String =
        (0..200).map(|i| format!("Speaker {}:\nline {i}, \"so\"\r\nand more\n\n", i % 7)).collect();
    let mut use_cases = String::from(
        "Use Case Name,Agency Abbreviation,What is the intended purpose and expected benefits of \
         it?,\"Describe the AI system\u{92}s outputs.\",\"Is the AI use case rights-impacting, \
         safety-impacting, both, or neither?\"\n",
    );
    for i in 0..60 {
        let label = ["Neither", "Both", "Rights-Impacting\n", "", "Safety-impacting"][i % 5];
        let agency = ["HHS", "U.S. DOT", "VA"][i / 20];
        use_cases += &format!("Use {i},{agency},\"to \"\"sort\"\",\nmail\",lists,\"{label}\"\n");
    }
    write(&plays, &use_cases);
    let [(_, plays), (_, use_cases)] = prepare_built_in_tables(dir.path(), false).unwrap();
    assert_eq!(plays["test.csv"].matches("Speaker").count(), 20);
    // Every tenth speech is a test row, so "line 9," identifies the test table.
    let training_tables: Vec<&String> =
        plays.values().filter(|table| !table.contains("line 9,")).collect();
    for speaker in 0..7 {
        let name = format!("\"Speaker {speaker}\"");
        assert_eq!(
            training_tables.iter().filter(|table| table.contains(&name)).count(),
            1,
            "{name}"
        );
    }
    let row = "speaker,text\n\"Speaker 0\",\"line 0, \"\"so\"\"\nand more\"\n";
    assert!(training_tables.iter().any(|table| table.starts_with(row)), "{plays:?}");
    let names: Vec<&String> = use_cases.keys().filter(|name| name.ends_with("train.csv")).collect();
    assert_eq!(names, ["hhs/train.csv", "u-s--dot/train.csv", "va/train.csv"]);
    let row = "impacting,text\nno,\"Use 40. to  sort , mail. lists\"\n";
    assert!(use_cases["va/train.csv"].starts_with(row), "{use_cases:?}");
    let held_out = use_cases["va/test.csv"].strip_prefix("impacting,text\n").unwrap();
    assert!(use_cases["test.csv"].contains(held_out));
    // Test rows are not used while hyperparameters are tuned.
    let [_, (_, validation_tables)] = prepare_built_in_tables(dir.path(), true).unwrap();
    let rows = |tables: &BTreeMap<String, String>| -> usize {
        tables
            .iter()
            .filter(|(name, _)| name.contains('/'))
            .map(|(_, t)| t.lines().count() - 1)
            .sum()
    };
    assert_eq!(
        // 48 of the 60 use cases have a label. Each of the three agencies holds out equally many test rows.
        (rows(&use_cases), rows(&validation_tables)),
        (48, 48 - held_out.lines().count() * 3)
    );
    assert!(
        held_out.lines().all(|line| validation_tables.values().all(|table| !table.contains(line)))
    );
}

/// `KEY` is the cache key that version 0.1.0 computed for the generated speeches below. The built-in trainer cannot
/// train a language model, so its refusal shows that the cached result was not used.
#[test]
fn a_cell_that_an_earlier_release_has_cached_is_trained_again() {
    const KEY: &str = "ecfb567e99dd8a210dcb3365c861c8a586e3d8f2176ce309fdfa43400d4092a0";
    let dir = tempfile::tempdir().unwrap();
    let [data, out] = ["tinyshakespeare", "out"].map(|name| dir.path().join(name));
    [&data, &out.join("cells")].iter().for_each(|path| std::fs::create_dir_all(path).unwrap());
    let plays: String = (0..200).map(|i| format!("Speaker {}:\nline {i}\n\n", i % 7)).collect();
    std::fs::write(data.join("input.txt"), plays).unwrap();
    let cached = serde_json::json!({
        "name": "federated", "seed": 0, "mode": "none", "epsilon": null, "delta": 1e-5, "bits": 2.125,
        "accuracy": 0.5, "rounds": 1200, "parameters": 998_016, "curve": [[1200, 2.125]], "seconds": 9.0, "key": KEY,
    });
    std::fs::write(out.join("cells/federated-0.json"), cached.to_string()).unwrap();
    let only = vec!["federated".to_owned()];
    let options = language::Options { data, out: out.clone(), seeds: 1, only, quick: false };
    let table = language::run(&options, TrainerKind::Reference, &|_| ()).map_err(|e| e.to_string());
    if table.as_ref().is_err_and(|e| e.contains("Python")) {
        println!("skipped: {table:?}");
        return;
    }
    let error = table.unwrap_err();
    assert!(error.contains("does not support the model family"), "{error}");
}

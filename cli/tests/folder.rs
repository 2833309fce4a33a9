//! Tests of `simulate run` with a results folder that is not empty.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

const SCENARIO: &str = "job = \"toy-job.toml\"\nseed = 1\nrounds = 2\n";

const RECORDS: &str = "synthetic = { agencies = 5, records = 100, features = 4, seed = 7 }\n";

/// A folder with a scenario.
fn project() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let job = Path::new(env!("CARGO_MANIFEST_DIR")).join("../simulations/scenarios/toy-job.toml");
    fs::copy(job, dir.path().join("toy-job.toml")).unwrap();
    fs::write(dir.path().join("toy.toml"), SCENARIO.to_owned() + RECORDS).unwrap();
    dir
}

fn command(folder: &Path, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
    command.current_dir(folder).args(["run", "--trainer", "reference", "--no-comparisons"]);
    command.args(arguments.split(' '));
    command
}

/// Returns the error output of a run, or an empty string if it succeeds.
fn problem(folder: &Path, arguments: &str) -> String {
    let output = command(folder, arguments).output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert_ne!(output.status.success(), said.contains("error: "), "{said}");
    said
}

#[test]
fn files_of_a_project_are_neither_replaced_nor_deleted() {
    let dir = project();
    let mine = ["run/train.py", "data/test.csv", "report.html"].map(|name| dir.path().join(name));
    for path in &mine {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "mine").unwrap();
    }
    for _ in &mine {
        let said = problem(dir.path(), "toy.toml --out .");
        let left = mine.iter().filter(|path| path.exists());
        assert!(left.clone().all(|path| fs::read_to_string(path).unwrap() == "mine"));
        let mut left =
            left.filter(|path| said.contains(path.file_name().unwrap().to_str().unwrap()));
        assert!(said.contains("is your own file") && said.contains("another --out"), "{said}");
        fs::remove_file(left.next().unwrap()).unwrap();
    }
    // The run's own files are replaced.
    for _ in 0..2 {
        assert_eq!(problem(dir.path(), "toy.toml --out ."), "");
    }
}

#[test]
fn results_stay_until_a_new_run_trains_and_go_when_it_does() {
    let dir = project();
    let (out, there) = (dir.path().join("out"), ["model.safetensors", "report.html", "run"]);
    let there = there.map(|name| out.join(name));
    assert_eq!(problem(dir.path(), "toy.toml --out out"), "");
    fs::write(dir.path().join("bad.csv"), "x1,y\n1,2\n").unwrap();
    fs::write(dir.path().join("bad.toml"), SCENARIO.to_owned() + "partition.table = \"bad.csv\"\n")
        .unwrap();
    assert!(problem(dir.path(), "bad.toml --out out").contains("bad.csv"));
    assert!(there.iter().all(|path| path.exists()));

    let mut long = command(dir.path(), "toy.toml --out out --rounds 10000 --progress json");
    let mut long = long.stderr(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(long.stderr.take().unwrap()).lines().map_while(Result::ok);
    let begun = lines.any(|line| line.contains("\"event\":\"round\""));
    let second = problem(dir.path(), "toy.toml --out out");
    long.kill().unwrap();
    long.wait().unwrap();
    assert!(begun && second.contains("another run is writing into this folder"), "{second}");
    assert!(there.iter().all(|path| !path.exists()));
    // Whether the other run got far enough to be resumable depends on timing.
    assert!(!problem(dir.path(), "toy.toml --out out").contains("resuming"));
    assert!(there.iter().all(|path| path.exists()));
}

#[test]
fn a_results_folder_says_what_was_simulated() {
    let dir = project();
    assert_eq!(problem(dir.path(), "toy.toml --out out"), "");
    let split = "partition = { table = \"out/data/test.csv\", by = \"dirichlet\", alpha = 0.5 }\n";
    let attacks = "attacks = [{ kind = \"flip-signs\", agencies = [\"isle\"] }]\n";
    let text = format!("{SCENARIO}{split}{attacks}");
    fs::write(dir.path().join("split.toml"), &text).unwrap();
    let said = problem(dir.path(), "split.toml --rounds 3 --out split");
    assert!(!said.contains("error: "), "{said}");
    let read = |name: &str| fs::read_to_string(dir.path().join("split").join(name)).unwrap();
    let (copy, report) = (read("run/scenario.toml"), read("report.html"));
    assert!(copy.ends_with(&text) && copy.contains("\"split.toml\""), "{copy}");
    assert!(copy.contains("# Run with --rounds 3.\n") && !copy.contains("--protocol"), "{copy}");
    for part in [
        "partition: test.csv by labels, Dirichlet with alpha 0.5; ",
        "attack: sign-flipped vectors: isle.",
    ] {
        assert!(report.contains(part), "{part}");
    }
    // It is the run's own file, which the next run replaces.
    assert_eq!(problem(dir.path(), "toy.toml --out split"), "");
    assert!(read("run/scenario.toml").ends_with(RECORDS));
}

/// The run is killed during training, and again during evaluation.
#[test]
fn a_killed_run_goes_on_to_the_same_bits() {
    let dir = project();
    let many = SCENARIO.to_owned() + &RECORDS.replace("records = 100", "records = 3000");
    fs::write(dir.path().join("many.toml"), many).unwrap();
    let arguments = |out: &str| format!("many.toml --rounds 400 --progress json --out {out}");
    assert!(!problem(dir.path(), &arguments("whole")).contains("resuming"));
    let kept = dir.path().join("out/.simulate/rounds");
    let killed_when = |word: &str| {
        let mut run = command(dir.path(), &arguments("out"));
        let mut run = run.stderr(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        let lines = BufReader::new(run.stderr.take().unwrap()).lines().map_while(Result::ok);
        let mut said = String::new();
        for line in lines {
            said += &(line.clone() + "\n");
            if line.contains(word) && kept.join("rounds.jsonl").exists() {
                break;
            }
        }
        run.kill().unwrap();
        run.wait().unwrap();
        said
    };
    killed_when("\"event\":\"round\"");
    let said = killed_when("verifying the job log");
    assert!(said.contains("note: resuming from round"), "{said}");
    let said = problem(dir.path(), &arguments("out"));
    assert!(said.contains("note: all 401 rounds were restored"), "{said}");
    for name in ["model.safetensors", "run/rounds.jsonl", "run/sums/0400.bin"] {
        let [whole, out] = ["whole", "out"].map(|out| fs::read(dir.path().join(out).join(name)));
        assert!(whole.unwrap() == out.unwrap(), "{name}");
    }
    // The saved rounds are removed, so the next run starts from the beginning.
    assert!(!dir.path().join("out/.simulate/rounds").exists());
}

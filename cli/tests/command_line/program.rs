//! The program `tributary` as its users call it: help, mistakes, hints, and the two kinds of `query`.

use std::fs;
use std::path::Path;
use std::process::Command;

const TRIBUTARY: &str = env!("CARGO_BIN_EXE_tributary");
const SIMULATE: &str = env!("CARGO_BIN_EXE_simulate");

const COUNT: &str = "SELECT/**/COUNT(*)/**/FROM/**/visits";

/// Runs a program in a folder. Leading words of the form `NAME=value` set environment variables, as in a shell.
/// Returns the exit code, and standard output followed by standard error.
fn call(program: &str, folder: &Path, line: &str) -> (i32, String) {
    let mut command = Command::new(program);
    for variable in ["TRIBUTARY_IDENTITY", "TRIBUTARY_AGGREGATOR_DIR", "TRIBUTARY_NODE_DIR"] {
        command.env_remove(variable);
    }
    let mut words = line.split_whitespace().peekable();
    while let Some(setting) = words.next_if(|word| word.starts_with("TRIBUTARY_")) {
        command.envs(setting.split_once('='));
    }
    let output = command.args(words).current_dir(folder).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

/// Checks the exit code of `tributary`, and that its output contains all of `expected`.
#[track_caller]
fn expect(folder: &Path, line: &str, code: i32, expected: &[&str]) -> String {
    let (found, text) = call(TRIBUTARY, folder, line);
    assert!(
        found == code && expected.iter().all(|part| text.contains(part)),
        "{line}: {found}\n{text}"
    );
    text
}

/// A folder with `tables`: three agencies with 40 visits each.
fn folder_with_tables() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for agency in ["a", "b", "c"] {
        let own = folder.path().join("tables").join(agency);
        fs::create_dir_all(&own).unwrap();
        fs::write(own.join("visits.csv"), format!("age\n{}", "30\n41\n".repeat(20))).unwrap();
    }
    folder
}

#[test]
fn every_program_prints_its_release_and_commit() {
    let here = Path::new(".");
    let version = concat!(env!("CARGO_PKG_VERSION"), " (commit ");
    expect(here, "--version", 0, &[version]);
    for line in ["--version", "agency-node --version", "aggregator --version"] {
        let (code, output) = call(SIMULATE, here, line);
        assert!(code == 0 && output.contains(version), "{line}: {output}");
    }
}

#[test]
fn help_and_version_name_tributary() {
    let here = Path::new(".");
    let help = expect(here, "--help", 0, &["Usage: tributary <COMMAND>", "Operate a federation:"]);
    assert_eq!(expect(here, "help", 0, &[]), help);
    expect(here, "", 2, &["Operate a federation:"]);
    let version = concat!("tributary ", env!("CARGO_PKG_VERSION"));
    expect(here, "--version", 0, &[version]);
    expect(here, "help node dataset add", 0, &["Usage: tributary node dataset add", "<DATASET>"]);
    expect(here, "help node", 0, &["tributary node setup INVITATION"]);
    expect(here, "help aggregator", 0, &["--data-dir /var/lib/tributary-aggregator"]);
    expect(here, "help query", 0, &["Local files:", "Agencies:", "TRIBUTARY_IDENTITY"]);
    let verify = expect(here, "model verify -h", 0, &["tributary model verify --run evidence"]);
    assert!(!verify.contains("--identity"), "{verify}");
    // The wheel's script calls it this way.
    assert_eq!(call(SIMULATE, here, "tributary --help"), (0, help));
}

#[test]
fn benchmarks_work_but_are_in_no_help() {
    let here = Path::new(".");
    for benchmark in ["utility", "inventory", "language"] {
        for program in [TRIBUTARY, SIMULATE] {
            assert!(!call(program, here, "--help").1.contains(&format!("\n  {benchmark} ")));
            assert_eq!(call(program, here, &format!("{benchmark} --help")).0, 0);
        }
    }
}

#[test]
fn mistakes_are_answered_with_commands_of_tributary() {
    let here = Path::new(".");
    expect(here, "swep", 2, &["'sweep'", "Usage: tributary <COMMAND>"]);
    expect(here, "model verfy", 2, &["'verify'", "Usage: tributary model"]);
    expect(here, "run s.toml", 2, &["Usage: tributary run --out <DIR>"]);
    expect(here, "verify release", 2, &["use `tributary model verify`"]);
    expect(here, "help verify", 2, &["use `tributary model verify`"]);
    expect(here, "simulate run", 2, &["use `tributary run`"]);
    expect(here, "serve", 2, &["`tributary node serve` or `tributary aggregator serve`"]);
}

#[test]
fn hints_name_the_program_that_was_called() {
    let folder = tempfile::tempdir().unwrap();
    let here = folder.path();
    let init = "aggregator init --host localhost --data-dir";
    expect(here, &format!("{init} one"), 0, &["next: tributary aggregator serve --data-dir"]);
    expect(here, "job status none --data-dir one", 1, &["`tributary job list`"]);
    expect(here, "node status --data-dir none", 1, &["`tributary node enrol`"]);
    assert!(call(SIMULATE, here, &format!("{init} two")).1.contains("next: aggregator serve"));
    let (_, text) = call(SIMULATE, here, "aggregator job status none --data-dir two");
    assert!(text.contains("`aggregator job list`"), "{text}");
}

#[test]
fn a_query_goes_to_local_files_or_to_agencies() {
    let folder = folder_with_tables();
    let here = folder.path();
    let local = format!("query --data tables --noise 0 --format csv {COUNT}");
    expect(here, &local, 0, &["\n120\n"]);
    expect(here, &format!("TRIBUTARY_IDENTITY=ada {local}"), 0, &["\n120\n"]);

    expect(here, "aggregator init --host localhost --data-dir central", 0, &[]);
    let no_dataset = ["no agency has a dataset visits", "`tributary catalogue search`"];
    expect(here, &format!("query --data-dir central {COUNT}"), 1, &no_dataset);
    expect(here, &format!("TRIBUTARY_AGGREGATOR_DIR=central query {COUNT}"), 1, &no_dataset);
    let no_identity = ["ada", "make an identity with `tributary connect`"];
    expect(here, &format!("query --identity ada {COUNT}"), 1, &no_identity);
    expect(here, &format!("TRIBUTARY_IDENTITY=ada query {COUNT}"), 1, &no_identity);
    // An option outranks the environment.
    let both = format!("TRIBUTARY_IDENTITY=ada query --data-dir central {COUNT}");
    expect(here, &both, 1, &no_dataset);
    expect(here, "TRIBUTARY_IDENTITY=ada job --data-dir central list", 0, &["no job yet"]);
    expect(here, "TRIBUTARY_IDENTITY=ada job list --data-dir central", 0, &["no job yet"]);
}

#[test]
fn a_query_with_no_source_or_two_says_what_to_do() {
    let here = Path::new(".");
    expect(here, "query q", 2, &["--data DATADIR", "--identity DIR", "Usage: tributary query"]);
    expect(here, "query q --data d --identity i", 2, &["--identity is for real agencies"]);
    expect(here, "query q --data d --study s", 2, &["--study is for real agencies"]);
    expect(here, "query q --identity i --seed 1", 2, &["--seed is for local files"]);
}

#[test]
fn completions_and_manual_pages_describe_tributary() {
    let folder = tempfile::tempdir().unwrap();
    let here = folder.path();
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let script =
            expect(here, &format!("completions {shell}"), 0, &["tributary", "share-budget"]);
        assert!(!script.contains("inventory"), "{shell}");
    }
    expect(here, "man --out .", 0, &[]);
    for page in ["tributary", "tributary-model-verify", "tributary-node-study-approve"] {
        assert!(here.join(format!("{page}.1")).is_file(), "{page}");
    }
    expect(here, "man --out missing", 1, &["cannot write manual pages into missing"]);
}

//! Checks that the programs accept the commands in the documentation.
//!
//! For every command line in a code fence, the subcommand must exist and its help must list every `--option` that is
//! used. Only `--help` is run, and the README's Python example in the environment that the README sets up.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, call_within};
use tributary_tests::python;

use super::documents::pages;

/// Command-line prefixes and the programs that they call.
const PROGRAMS: [(&[&str], Program); 5] = [
    (&["tributary"], Program::Tributary),
    (&["cargo", "xtask"], Program::Xtask),
    (&["aggregator"], Program::Aggregator),
    (&["agency-node"], Program::AgencyNode),
    (&["simulate"], Program::Simulate),
];

/// Replaces `cargo xtask` by the built program. pip finds the tests' NumPy, and no other package, without a network.
const SHELL_PRELUDE: &str = r#"
cargo() { shift; "$XTASK" "$@" >&2 || exit; }
unset CARGO_MANIFEST_DIR TRIBUTARY_SIMULATE
mkdir installed
ln -s "$TESTS_VENV"/lib/python*/site-packages/numpy* installed
export PYTHONPATH="$PWD/installed" PIP_NO_INDEX=1 PYTHONPYCACHEPREFIX="$PWD/bytecode"
"#;

/// A command line of a document.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Line {
    program: Program,
    /// The subcommands and other words before the first option.
    words: Vec<String>,
    options: BTreeSet<String>,
}

#[test]
fn every_command_in_the_readme_exists() {
    let text = fs::read_to_string(tributary_tests::root().join("README.md")).unwrap();
    let lines = command_lines(&text);
    // The first two commands that a new user runs.
    for task in ["demo", "test"] {
        let wanted = |line: &Line| line.program == Program::Xtask && line.words == [task];
        assert!(lines.iter().any(wanted), "README.md does not show `cargo xtask {task}`");
    }
    check(lines.into_iter().map(|line| ("README.md".to_owned(), line)));
}

#[test]
fn the_python_example_of_the_readme_prints_what_it_shows() {
    let clone = tempfile::tempdir().unwrap();
    let script = "tributary --version >&2\npython -c \"$EXAMPLE\"";
    let Some(mut shell) = newcomer_shell(clone.path(), script) else { return };
    let read = |name: &str| fs::read_to_string(tributary_tests::root().join(name)).unwrap();
    let text = read("README.md");
    let block =
        |language: &str| text.split_once(&format!("```{language}\n"))?.1.split("```").next();
    shell.env("EXAMPLE", block("python").unwrap());
    let outcome = call_within(&mut shell, tributary_tests::JOB_TIMEOUT);
    assert_eq!(Some(outcome.stdout.as_str()), block("text"), "{}", outcome.stderr);

    let requirements = read("python/build/requirements.txt");
    let names: Vec<&str> = requirements.lines().filter(|line| !line.starts_with('#')).collect();
    assert!(read("pyproject.toml").contains(&format!("\ndependencies = {names:?}\n")), "{names:?}");
}

/// Returns a shell that sets up the environment as the README says and then runs `script`, or `None` if the test is
/// skipped. The empty folder `clone` imitates a clone after the demo, but has no workspace that cargo could compile.
///
/// # Panics
/// If the README lacks the command, or the folder cannot be written.
pub fn newcomer_shell(clone: &Path, script: &str) -> Option<Command> {
    let root = tributary_tests::root();
    if !root.join(".cache/data/flights-v1").is_dir() {
        println!("skipped: no flights data; `cargo xtask setup` downloads it");
        return None;
    }
    let python = python::interpreter()?;
    for name in ["xtask", "python", ".cache"] {
        symlink(root.join(name), clone.join(name)).unwrap();
    }
    // Asking for a program builds it if it is missing or stale.
    let _built = (binaries::folder(), binaries::path(Program::Tributary));
    let text = fs::read_to_string(root.join("README.md")).unwrap();
    let set_up = text.lines().find(|line| line.starts_with("cargo xtask env")).unwrap();
    let mut shell = Command::new("bash");
    // Running the line twice checks that it can be repeated in the active environment.
    shell
        .args(["-ec", &format!("{SHELL_PRELUDE}\n{set_up}\n{set_up}\n{script}")])
        .current_dir(clone);
    shell
        .env("XTASK", binaries::path(Program::Xtask))
        .env("TESTS_VENV", python.ancestors().nth(2).unwrap());
    Some(shell)
}

#[test]
fn every_command_in_the_guides_exists() {
    let mut found = Vec::new();
    for (page, text) in pages() {
        found.extend(command_lines(&text).into_iter().map(|line| (page.clone(), line)));
    }
    check(found);
}

/// Checks each line against the program's help, which is fetched once per subcommand.
fn check(lines: impl IntoIterator<Item = (String, Line)>) {
    let mut helps: BTreeMap<(Program, Vec<String>), Result<String, String>> = BTreeMap::new();
    let mut found = Vec::new();
    for (file, line) in lines {
        let key = (line.program, line.words.clone());
        let help = helps.entry(key).or_insert_with(|| help(line.program, &line.words));
        let command_text = format!("{} {}", line.program.name(), line.words.join(" "));
        match help {
            Err(problem) => found.push(format!("{file}: `{command_text}`: {problem}")),
            Ok(help) => {
                let unknown = line.options.iter().filter(|option| !has_option(help, option));
                found.extend(
                    unknown.map(|option| format!("{file}: `{command_text}` has no {option}")),
                );
            }
        }
    }
    assert!(found.is_empty(), "\n{}\n", found.join("\n"));
}

fn help(program: Program, words: &[String]) -> Result<String, String> {
    let mut command = Command::new(binaries::path(program));
    let outcome = call(command.args(words).arg("--help"));
    match outcome.code {
        Some(0) => Ok(outcome.stdout),
        _ => Err(outcome.stderr),
    }
}

fn has_option(help: &str, option: &str) -> bool {
    help.split_whitespace().any(|word| word.trim_end_matches([',', '.']) == option)
}

/// The command lines of our programs in a document's code fences.
fn command_lines(text: &str) -> BTreeSet<Line> {
    let mut in_fence = false;
    let mut code = String::new();
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            in_fence = !in_fence;
        } else if in_fence {
            code.push_str(line);
            code.push('\n');
        }
    }
    code.replace("\\\n", " ").lines().filter_map(command_line).collect()
}

fn command_line(text: &str) -> Option<Line> {
    // The program's arguments end at a comment, redirection, pipe or further command.
    let end = [" #", " >", " |", " <", " &&"].iter().filter_map(|stop| text.find(stop)).min();
    let text = text.get(..end.unwrap_or(text.len()))?;
    let words: Vec<&str> = text.trim().trim_start_matches("$ ").split_whitespace().collect();
    let (start, program) = PROGRAMS.into_iter().find(|(start, _)| words.starts_with(start))?;
    let rest = &words[start.len()..];
    // The word `aggregator` also appears in diagrams.
    if rest
        .first()
        .is_some_and(|word| !word.starts_with(|c: char| c == '-' || c.is_ascii_lowercase()))
    {
        return None;
    }
    let subcommand_words = rest.iter().take_while(|w| !w.starts_with('-')).map(|w| (*w).to_owned());
    let options = rest.iter().filter(|w| w.starts_with("--") && w.len() > 2);
    let options = options.map(|w| w.split('=').next().unwrap().to_owned());
    Some(Line { program, words: subcommand_words.collect(), options: options.collect() })
}

#[test]
fn command_lines_are_extracted_and_parsed() {
    let text = "aggregator outside\n```sh\n$ aggregator job submit \\\n  --data-dir X job.toml\n\
                cargo xtask demo --rounds=8   # a --comment\n\
                agency-node policy example > policy.toml\ncat --nothing\n```\n";
    let found: Vec<_> = command_lines(text).into_iter().collect();
    let line = |program, words: &[&str], options: &[&str]| Line {
        program,
        words: words.iter().map(|w| (*w).to_owned()).collect(),
        options: options.iter().map(|o| (*o).to_owned()).collect(),
    };
    let expected = [
        line(Program::Aggregator, &["job", "submit"], &["--data-dir"]),
        line(Program::AgencyNode, &["policy", "example"], &[]),
        line(Program::Xtask, &["demo"], &["--rounds"]),
    ];
    assert_eq!(found, expected);
}

#[test]
#[should_panic(expected = "has no --data-dri")]
fn a_mistyped_option_is_noticed() {
    check(
        command_lines("```\naggregator serve --data-dri X\n```")
            .into_iter()
            .map(|l| (String::new(), l)),
    );
}

#[test]
#[should_panic(expected = "aggregator enlist")]
fn a_mistyped_command_is_noticed() {
    check(
        command_lines("```\naggregator enlist token\n```").into_iter().map(|l| (String::new(), l)),
    );
}

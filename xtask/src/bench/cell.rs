//! Runs a benchmark, which consists of cells (single program invocations that print JSON lines) and a function that
//! summarises their output.
//!
//! A failed cell is listed in the results and does not stop the others. Only Ctrl-C aborts the benchmark.

use std::collections::HashMap;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};
use tributary_installer::files;

use super::build::Program;
use super::child;
use super::figures::{self, matching_lines, time};
use crate::support::command::describe;
use crate::support::machine;
use crate::support::repo::Repo;
use crate::support::{interrupt, ui};

/// Timeout for one cell. No cell takes this long, even on a slow machine.
const TIMEOUT: Duration = Duration::from_secs(40 * 60);

/// One invocation of a benchmark program.
#[derive(Debug, Clone)]
pub struct Cell {
    /// Unique name, used in `--cells`, log file names and errors.
    pub name: String,
    /// The program to run.
    pub program: Program,
    /// The program's arguments, separated by spaces.
    pub arguments: String,
    /// The required output lines: the field values that identify each, and the name of its timing field.
    required_lines: Vec<(Value, &'static str)>,
}

impl Cell {
    /// Creates a cell that does not yet require any particular output line.
    pub fn new(name: impl Into<String>, program: Program, arguments: impl Into<String>) -> Self {
        Self { name: name.into(), program, arguments: arguments.into(), required_lines: Vec::new() }
    }

    /// Requires an output line that has the keys and values of `fields`, and a positive duration under the key `field`.
    pub fn require_line(mut self, fields: Value, field: &'static str) -> Self {
        self.required_lines.push((fields, field));
        self
    }

    /// Parses and checks the cell's output. Lines that do not start with `{` are ignored.
    pub fn read(&self, output: &str) -> Result<Vec<Value>> {
        let lines = output.lines().map(str::trim).filter(|line| line.starts_with('{'));
        let parse = |line: &str| {
            serde_json::from_str(line)
                .with_context(|| format!("an output line is not JSON: {line:.120}"))
        };
        let lines = lines.map(parse).collect::<Result<Vec<Value>>>()?;
        for (fields, field) in &self.required_lines {
            let found = matching_lines(&lines, fields).any(|line| time(line, field).is_some());
            ensure!(found, "the benchmark printed no line with {fields} and a time in {field:?}");
        }
        Ok(lines)
    }
}

/// Builds and runs the cells, writes `target/bench/NAME.json` and prints its metrics. Fails if a cell failed.
pub fn run(
    repo: &Repo,
    name: &str,
    cells: &[Cell],
    summarise: impl FnOnce(&[Value]) -> Value,
) -> Result<()> {
    let out = repo.root().join("target/bench");
    let logs = out.join("logs");
    files::make_folder(&logs)?;
    ui::heading("Build");
    let mut paths = HashMap::new();
    for Cell { program, .. } in cells {
        paths.entry(*program).or_insert_with(|| program.prepare(repo, &out));
        interrupt::check()?;
    }
    ui::heading("Measure: leave the machine idle");
    let (lines, failed) = measure(cells, &logs, |program| match &paths[&program] {
        Ok(path) => Ok(program.command(path, repo, &out)),
        Err(error) => Err(anyhow!("{error:#}")),
    })?;
    let mut file = summarise(&lines);
    file["version"] = json!(1);
    file["machine"] = machine::describe();
    file["commit"] = json!(machine::commit(repo));
    write_results(&out.join(format!("{name}.json")), file, &failed)
}

/// The name and error of a failed cell.
type Failure = (String, String);

/// Runs the cells sequentially, and returns their JSON lines and the failures.
fn measure(
    cells: &[Cell],
    logs: &Path,
    command: impl Fn(Program) -> Result<Command>,
) -> Result<(Vec<Value>, Vec<Failure>)> {
    let (mut lines, mut failed) = (Vec::new(), Vec::new());
    for (index, cell) in cells.iter().enumerate() {
        println!("  [{}/{}] {}: {}", index + 1, cells.len(), cell.name, cell.arguments);
        let start = Instant::now();
        let result = command(cell.program).and_then(|mut command| {
            command.args(cell.arguments.split_whitespace());
            let output = child::run(&mut command, logs, &cell.name, TIMEOUT)?;
            cell.read(&output).with_context(|| format!("`{}` has no result", describe(&command)))
        });
        interrupt::check()?;
        let status_text = if result.is_ok() { "done in" } else { "FAILED after" };
        println!("        {status_text} {}", ui::format_duration(start.elapsed()));
        match result {
            Ok(cell_lines) => lines.extend(cell_lines),
            Err(error) => failed.push((cell.name.clone(), format!("{error:#}"))),
        }
    }
    Ok((lines, failed))
}

/// Writes the results atomically and prints them. Top-level fields that are null are omitted.
fn write_results(path: &Path, mut file: Value, failed: &[Failure]) -> Result<()> {
    file["failed"] =
        failed.iter().map(|(cell, error)| json!({"cell": cell, "error": error})).collect();
    let file = file.as_object_mut().context("the results are not a JSON object")?;
    file.retain(|_, value| !value.is_null());
    let temporary_path = path.with_extension("json.part");
    files::write(&temporary_path, serde_json::to_string_pretty(file)? + "\n")?;
    files::rename(&temporary_path, path)?;
    ui::heading("Results");
    figures::table(file).iter().for_each(|line| println!("  {line}"));
    println!("\n  all results: {}", path.display());
    let errors: String = failed.iter().map(|(cell, error)| format!("\n{cell}: {error}")).collect();
    ensure!(failed.is_empty(), "{} of the cells failed\n{errors}", failed.len());
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// A mock benchmark program whose first argument selects its behaviour.
    const FAKE: &str = r#"
        echo "some talk"
        case "$0" in
        good) echo '  {"bench":"round","nodes":10,"round_s":{"median":0.5},"more":"kept"}' ;;
        other) echo '{"bench":"round","nodes":11,"round_s":0.5}' ;;
        timeless) echo '{"bench":"round","nodes":10,"round_s":0}' ;;
        broken) echo '{"bench":' ;;
        *) echo "no file descriptors left" >&2; exit 3 ;;
        esac
    "#;

    #[test]
    fn a_failed_cell_does_not_stop_the_others_and_is_named_in_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let cell = |name: &str| {
            let program = if name == "unbuilt" { Program::Load } else { Program::Secagg };
            Cell::new(name, program, name)
                .require_line(json!({"bench": "round", "nodes": 10}), "round_s")
        };
        let cells = ["unbuilt", "dies", "other", "timeless", "broken", "good"].map(cell);
        let (lines, failed) = measure(&cells, dir.path(), |program| {
            ensure!(program == Program::Secagg, "no compiler");
            let mut command = Command::new("sh");
            command.args(["-c", FAKE]);
            Ok(command)
        })
        .unwrap();
        assert_eq!((lines.len(), &lines[0]["more"], failed.len()), (1, &json!("kept"), 5));
        let reasons =
            ["no compiler", "no file descriptors", "no line with", "no line with", "not JSON"];
        for ((_, error), reason) in failed.iter().zip(reasons) {
            assert!(error.contains(reason), "{error}");
        }

        let path = dir.path().join("results/a.json");
        // Writing fails because the folder does not exist yet.
        assert!(write_results(&path, json!({}), &[]).is_err());
        fs::create_dir(path.parent().unwrap()).unwrap();
        write_results(&path, json!({}), &[]).unwrap();
        let error = write_results(&path, json!({"a": 2, "b": null}), &failed[..1]).unwrap_err();
        assert!(error.to_string().contains("unbuilt: no compiler"), "{error}");
        let file: Value = serde_json::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
        assert_eq!(file, json!({"a": 2, "failed": [{"cell": "unbuilt", "error": "no compiler"}]}));
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
    }
}

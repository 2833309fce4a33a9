//! The test programs that cargo has built, and the tests in them.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::support::command::capture;

/// One test program.
#[derive(Debug, PartialEq, Eq)]
pub struct Program {
    /// The package it belongs to.
    pub package: String,
    /// The executable.
    pub path: PathBuf,
    /// The package's folder, in which cargo runs tests.
    pub folder: PathBuf,
}

/// One test.
#[derive(Debug)]
pub struct Test<'a> {
    /// The program that contains it.
    pub program: &'a Program,
    /// Its module path and name.
    pub name: String,
    /// Whether it is marked `#[ignore]`.
    pub is_ignored: bool,
}

impl Program {
    /// Returns a command that runs the program in the same folder and environment as cargo does.
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.current_dir(&self.folder).env("CARGO_MANIFEST_DIR", &self.folder);
        command
    }

    fn test_names(&self, options: &[&str]) -> Result<Vec<String>> {
        let list = capture(self.command().args(["--list", "--format", "terse"]).args(options))?;
        Ok(list.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    }
}

/// Lists the tests of all programs.
pub fn list_tests(programs: &[Program]) -> Result<Vec<Test<'_>>> {
    let mut tests = Vec::new();
    for program in programs {
        let ignored = program.test_names(&["--ignored"])?;
        let names = program.test_names(&[])?.into_iter();
        tests.extend(names.map(|name| Test { program, is_ignored: ignored.contains(&name), name }));
    }
    Ok(tests)
}

/// The test programs in the messages that `cargo build --tests` writes with `--message-format=json`.
pub fn parse_cargo_messages(messages: &str) -> Result<Vec<Program>> {
    let mut found = Vec::new();
    for line in messages.lines() {
        let Ok(message) = serde_json::from_str::<Value>(line) else { continue };
        let text = |pointer| message.pointer(pointer).and_then(Value::as_str);
        let is_test = message.pointer("/profile/test") == Some(&Value::Bool(true));
        let (true, Some(path)) = (is_test, text("/executable")) else { continue };
        let manifest =
            text("/manifest_path").context("cargo reported a test executable without a package")?;
        let folder = Path::new(manifest)
            .parent()
            .context("cargo reported a manifest path without a parent folder")?;
        // A package ID is `path+file:///folder#name@version`. The name is omitted if it equals the folder's name.
        let id = text("/package_id").unwrap_or_default();
        let id = id.rsplit_once('#').map_or("", |(_, name)| name);
        let package = match id.split_once('@') {
            Some((name, _)) => name.to_owned(),
            None => folder.file_name().unwrap_or_default().to_string_lossy().into_owned(),
        };
        found.push(Program { package, path: path.into(), folder: folder.to_owned() });
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_programs_are_found_in_cargos_messages() {
        let message = |test: bool, id: &str, executable: &str| {
            format!(
                r#"{{"reason":"compiler-artifact","package_id":"{id}","manifest_path":"/r/dp/Cargo.toml",
                "profile":{{"test":{test}}},"executable":{executable}}}"#
            )
            .replace('\n', "")
        };
        let lines = [
            "not json".to_owned(),
            message(true, "path+file:///r/dp#tributary-dp@0.1.0", r#""/t/dp-1""#),
            message(true, "path+file:///r/dp#0.1.0", r#""/t/dp-2""#),
            message(false, "path+file:///r/dp#0.1.0", r#""/t/program""#),
            message(true, "path+file:///r/dp#0.1.0", "null"),
        ];
        let found = parse_cargo_messages(&lines.join("\n")).unwrap();
        let found: Vec<_> = found.iter().map(|p| (p.package.as_str(), p.path.to_str())).collect();
        assert_eq!(found, [("tributary-dp", Some("/t/dp-1")), ("dp", Some("/t/dp-2"))]);
    }
}

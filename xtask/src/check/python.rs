//! Checks Python code. ruff runs on every file that is not listed in `tests/python/unchecked.txt`, and mypy on those of
//! them that are not tests.

use std::process::Command;

use anyhow::Result;
use tributary_installer::files;

use super::steps::Step;
use crate::support::command::capture;
use crate::support::repo::Repo;

/// The file that lists the legacy files exempt from these checks, one per line.
const UNCHECKED: &str = "tests/python/unchecked.txt";

/// Installs ruff and mypy if they are missing, and returns the steps that run them.
pub(super) fn steps(repo: &Repo) -> Result<Vec<Step>> {
    let root = repo.root();
    let python = tributary_launcher::python::interpreter(root)?;
    let listing = ["ls-files", "--cached", "--others", "--exclude-standard", "*.py"];
    let all = capture(Command::new("git").args(listing).current_dir(root))?;
    let checked = checked_files(&all, &files::read_text(&root.join(UNCHECKED))?);
    let step = |title, arguments: &[&str], wanted: fn(&str) -> bool| {
        let mut command = Command::new(&python);
        command.current_dir(root).arg("-m").args(arguments);
        command.args(checked.iter().filter(|file| wanted(file)));
        Step { title, command }
    };
    Ok(vec![
        step("Python lints", &["ruff", "check", "--no-cache"], |_| true),
        // mypy uses the types of imported exempt modules, but does not report errors in them.
        step("Python types", &["mypy", "--follow-imports=silent"], is_source),
    ])
}

fn checked_files<'a>(all: &'a str, unchecked: &str) -> Vec<&'a str> {
    all.lines().filter(|file| !unchecked.lines().any(|line| line == *file)).collect()
}

/// Whether a file is outside every `tests` directory.
fn is_source(file: &str) -> bool {
    !file.split('/').any(|part| part == "tests")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_that_are_not_exempt_are_linted_and_tests_are_not_type_checked() {
        let checked =
            checked_files("src/old.py\nsrc/new.py\ntests/new.py\n", "# Older.\nsrc/old.py\n");
        assert_eq!(checked, ["src/new.py", "tests/new.py"]);
        assert_eq!(checked.into_iter().map(is_source).collect::<Vec<_>>(), [true, false]);
    }
}

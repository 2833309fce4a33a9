//! Runs cargo and other programs. Errors include the command line and the end of its output.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use tributary_launcher::command::tail;
pub use tributary_launcher::command::{describe, log_tail};

use super::interrupt;
use super::repo::Repo;

/// Returns a `cargo` command that runs in the repository's root. The inherited environment variable `LIBTORCH` is
/// removed, so that the value in `.cargo/config.toml` applies: a symlink that set-up has pointed at the user's libtorch
/// folder. A second path to the same folder would make cargo rebuild everything.
pub fn cargo<I, S>(repo: &Repo, args: I) -> Command
where
    I: IntoIterator<Item = S>,
    S: AsRef<OsStr>,
{
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(args).current_dir(repo.root()).env_remove("LIBTORCH");
    command
}

/// Runs a build and returns cargo's JSON messages. Cargo's progress is shown on the terminal.
pub fn build(command: &mut Command) -> Result<String> {
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot start `{}`", describe(command)))?;
    interrupt::check()?;
    if !output.status.success() {
        bail!("the build failed; to repeat it: {}", describe(command));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Finds a built program in the messages that cargo writes with `--message-format=json`, one JSON object per line.
pub fn executable(messages: &str, name: &str) -> Result<PathBuf> {
    messages
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok())
        .find(|message| message.pointer("/target/name") == Some(&Value::from(name)))
        .and_then(|message| message.get("executable")?.as_str().map(PathBuf::from))
        .with_context(|| format!("the build produced no executable `{name}`"))
}

/// Runs a command on the terminal.
pub fn run_in_terminal(command: &mut Command) -> Result<()> {
    let status =
        command.status().with_context(|| format!("cannot start `{}`", describe(command)))?;
    interrupt::check()?;
    ensure!(status.success(), "`{}` failed ({status})", describe(command));
    Ok(())
}

/// Runs a command and returns what it wrote to standard output; on failure the error carries the
/// end of what it wrote to standard error.
pub fn capture(command: &mut Command) -> Result<String> {
    interrupt::check()?;
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot start `{}`", describe(command)))?;
    interrupt::check()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() {
        bail!("`{}` failed ({})\n{}", describe(command), output.status, tail(&stderr, 12));
    }
    String::from_utf8(output.stdout)
        .with_context(|| format!("`{}` wrote output that is not valid UTF-8", describe(command)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[test]
    fn captures_output_and_reports_failures_with_the_command() {
        assert_eq!(capture(&mut shell("echo yes")).unwrap(), "yes\n");
        let error = capture(&mut shell("echo first >&2; echo last words >&2; exit 3"))
            .unwrap_err()
            .to_string();
        assert!(error.contains("last words") && error.contains("sh -c"), "{error}");
        assert!(capture(&mut Command::new("no-such-program-here")).is_err());
    }

    #[test]
    fn programs_are_found_in_cargos_messages() {
        let message = |name: &str| {
            format!(
                r#"{{"reason":"compiler-artifact","target":{{"name":"{name}"}},"executable":"/t/{name}"}}"#
            )
        };
        let messages = ["not json", &message("simulate"), &message("aggregator")].join("\n");
        assert_eq!(executable(&messages, "aggregator").unwrap(), PathBuf::from("/t/aggregator"));
        let error = executable(&messages, "agency-node").unwrap_err().to_string();
        assert!(error.contains("agency-node"), "{error}");
    }
}

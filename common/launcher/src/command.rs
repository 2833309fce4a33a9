//! Formats command lines and log excerpts for messages.

use std::ffi::OsStr;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Formats a command as a shell command line.
pub fn describe(command: &Command) -> String {
    let variables = command.get_envs().filter_map(|(key, value)| {
        value.map(|value| format!("{}={}", key.to_string_lossy(), quoted(value)))
    });
    let program = Path::new(command.get_program());
    let program = program.file_name().unwrap_or(program.as_os_str());
    let words = std::iter::once(program).chain(command.get_args()).map(quoted);
    variables.chain(words).collect::<Vec<_>>().join(" ")
}

/// Returns a log's path and its last lines, indented, or a note if it is empty or unreadable.
pub fn log_tail(path: &Path, lines: usize) -> String {
    match fs::read(path) {
        Ok(bytes) if bytes.is_empty() => format!("    ({} is empty)", path.display()),
        Ok(bytes) => {
            format!("{}:\n{}", path.display(), tail(&String::from_utf8_lossy(&bytes), lines))
        }
        Err(error) => format!("    (no log at {}: {error})", path.display()),
    }
}

/// The last lines of a text, indented.
pub fn tail(text: &str, lines: usize) -> String {
    let all: Vec<&str> = text.trim_end().lines().collect();
    let last_lines = all.iter().skip(all.len().saturating_sub(lines));
    last_lines.map(|line| format!("    {line}")).collect::<Vec<_>>().join("\n")
}

fn quoted(word: &OsStr) -> String {
    let word = word.to_string_lossy();
    let is_shell_safe = |c: char| c.is_ascii_alphanumeric() || "-_./=:,+@%".contains(c);
    if !word.is_empty() && word.chars().all(is_shell_safe) {
        return word.into_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_is_formatted_as_a_shell_line() {
        let mut command = Command::new("/usr/bin/cargo");
        command.args(["doc", "--no-deps"]).env("RUSTDOCFLAGS", "-D warnings").env_remove("X");
        assert_eq!(describe(&command), "RUSTDOCFLAGS='-D warnings' cargo doc --no-deps");
    }

    #[test]
    fn tail_returns_the_last_lines() {
        assert_eq!(tail("a\nb\nc\n", 2), "    b\n    c");
        assert!(log_tail(Path::new("/nonexistent/log"), 3).contains("no log"));
    }
}

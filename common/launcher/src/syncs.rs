//! Records the order in which a test writes, syncs and deletes files, with `strace`. A kill keeps the operating system's
//! cache, so only this order shows what would survive a power failure.

use std::path::Path;
use std::process::Command;

use anyhow::ensure;

/// The environment variable that passes the folder to the traced test.
pub const FOLDER: &str = "TRIBUTARY_TEST_TRACED_FOLDER";

/// Runs an ignored test of the current test program, with `folder` in [`FOLDER`]. Returns its calls as texts such as
/// `sync NAME`, with the verbs `write`, `sync` and `delete`, and without immediate repetitions. `name_of` names each path
/// of interest. Returns `None` if `strace` is missing or not permitted.
///
/// # Errors
/// If the test fails.
pub fn trace_test(
    test: &str,
    folder: &Path,
    name_of: impl Fn(&Path) -> Option<&'static str>,
) -> anyhow::Result<Option<Vec<String>>> {
    if !Command::new("strace").arg("true").output().is_ok_and(|output| output.status.success()) {
        println!("skipped: strace is missing or not permitted");
        return Ok(None);
    }
    let output = Command::new("strace")
        .args(["-f", "-y", "-s0", "-e", "trace=write,pwrite64,fsync,fdatasync,/^unlink"])
        .arg(std::env::current_exe()?)
        .args([test, "--exact", "--ignored"])
        .env(FOLDER, folder)
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    let describe = |line: &str| {
        let (call, arguments) = line.split_once('(')?;
        let (verb, marks) = match call.rsplit(' ').next()? {
            "write" | "pwrite64" => ("write", ['<', '>']),
            "fsync" | "fdatasync" => ("sync", ['<', '>']),
            _ => ("delete", ['"', '"']),
        };
        Some(format!("{verb} {}", name_of(Path::new(arguments.split(marks).nth(1)?))?))
    };
    let mut calls: Vec<_> =
        String::from_utf8_lossy(&output.stderr).lines().filter_map(describe).collect();
    calls.dedup();
    Ok(Some(calls))
}

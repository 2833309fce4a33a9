//! Kills a hung test together with the programs that it has started, which would otherwise slow the remaining tests.
//!
//! A process group would not do: tests must stay in the terminal's group to receive Ctrl-C.

use std::fs;

use anyhow::Result;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// Kills a process and its descendants, except for those that have detached themselves, as PostgreSQL does.
///
/// # Errors
/// If the process itself cannot be killed.
pub(super) fn kill_with_descendants(id: u32) -> Result<()> {
    let process = Pid::from_raw(id.try_into()?);
    // A stopped process starts no further children, and remains the parent of its present ones.
    kill(process, Signal::SIGSTOP)?;
    for child in list_children(id) {
        // The child may have ended in the meantime.
        let _ = kill_with_descendants(child);
    }
    Ok(kill(process, Signal::SIGKILL)?)
}

fn list_children(parent: u32) -> Vec<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let parent_line = format!("\nPPid:\t{parent}\n");
    let read_status = |id: u32| fs::read_to_string(format!("/proc/{id}/status"));
    ids.filter(|id| read_status(*id).is_ok_and(|status| status.contains(&parent_line))).collect()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Read as _};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn grandchildren_end_with_the_process() {
        let script = "sh -c 'echo started; sleep 30; echo survived'; true";
        let mut child =
            Command::new("sh").args(["-c", script]).stdout(Stdio::piped()).spawn().unwrap();
        let (mut reader, mut output) =
            (BufReader::new(child.stdout.take().unwrap()), String::new());
        reader.read_line(&mut output).unwrap();
        kill_with_descendants(child.id()).unwrap();
        reader.read_to_string(&mut output).unwrap();
        assert_eq!(output, "started\n");
        assert!(!child.wait().unwrap().success());
    }
}

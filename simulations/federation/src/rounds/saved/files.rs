//! The append-only files of [`super::SavedRounds`]. They are valid up to the last round that all of them contain.
//! Partial data from a crash or power failure is truncated.

use std::fs::{self, File, TryLockError};
use std::io::{Seek as _, SeekFrom, Write as _};
use std::path::Path;

use tributary_coordinator::record::KIND_ROUND;
use tributary_ledger::Entry;

use super::RunSnapshot;
use super::client_state::{self, ClientStates};
use crate::error::SimulationError;

/// File with the hash of the run's inputs. The process that writes the folder's other files holds a lock on this file.
pub const KEY_FILE: &str = "key";
/// The job log, in the format of the evidence.
const JOB_LOG_FILE: &str = "rounds.jsonl";
/// For each round, a header and the sum in the format of the evidence.
const SUMS_FILE: &str = "sums.bin";
/// Length of a sum's header: the round's duration in milliseconds (f64) and the sum's length in bytes (u64), both
/// little-endian.
const HEADER_BYTES: usize = 16;
/// The data restored from an interrupted run.
#[derive(Debug, Default)]
pub struct RestoredRun {
    /// Lines of the job log.
    pub lines: Vec<String>,
    /// Each round's duration in milliseconds, and its sum.
    pub rounds: Vec<(f64, Vec<u8>)>,
    /// The state that each agency keeps privately between rounds, as of the last restored round; empty if the job uses
    /// no such state.
    pub client_states: ClientStates,
    pub lengths: Lengths,
}

/// The lengths of the files up to the last complete round. `lines` counts the lines of the job log.
#[derive(Debug, Default, Clone, Copy)]
pub struct Lengths {
    pub lines: usize,
    rounds: usize,
    /// Length of the job log file in bytes.
    record: u64,
    /// Length of the sums file in bytes.
    sums: u64,
}

impl RestoredRun {
    /// Reads the complete rounds in a folder.
    pub fn read(folder: &Path) -> Result<Self, SimulationError> {
        let read = |name: &str| fs::read(folder.join(name)).unwrap_or_default();
        let (record, sums) = (read(JOB_LOG_FILE), read(SUMS_FILE));
        let sums = parse_sums(&sums);
        // The valid lengths after each number of rounds, starting at 0.
        let (mut lengths_by_round, mut lines) = (vec![Lengths::default()], Vec::new());
        let mut so_far = Lengths::default();
        // Ignore an incomplete last line.
        for line in record.split_inclusive(|byte| *byte == b'\n').filter(|l| l.ends_with(b"\n")) {
            let Ok(entry) = serde_json::from_slice::<Entry>(line) else { break };
            lines.push(String::from_utf8_lossy(line).trim_end().to_owned());
            so_far.lines += 1;
            so_far.record += line.len() as u64;
            if entry.kind == KIND_ROUND {
                let Some((_, sum)) = sums.get(so_far.rounds) else { break };
                so_far.rounds += 1;
                so_far.sums += (HEADER_BYTES + sum.len()) as u64;
                lengths_by_round.push(so_far);
            }
        }
        let (rounds, states) = client_state::read(folder, lengths_by_round.len() - 1)?;
        let lengths = lengths_by_round.get(rounds).copied().unwrap_or_default();
        lines.truncate(lengths.lines);
        let rounds = sums.iter().take(rounds).map(|(millis, sum)| (*millis, sum.to_vec()));
        Ok(Self { lines, rounds: rounds.collect(), client_states: states, lengths })
    }
}

impl Lengths {
    /// Appends the new rounds durably, and returns the new valid lengths.
    pub fn append_rounds(
        self,
        folder: &Path,
        run: &RunSnapshot<'_>,
    ) -> Result<Self, SimulationError> {
        let mut sums = Vec::new();
        for ((_, sum), millis) in run.sums.iter().zip(run.millis).skip(self.rounds) {
            sums.extend(millis.to_le_bytes());
            sums.extend((sum.len() as u64).to_le_bytes());
            sums.extend(sum);
        }
        let lines = run.record.iter().skip(self.lines);
        let text: String = lines.flat_map(|line| [line, "\n"]).collect();
        let (rounds, path) = (run.sums.len(), folder.join(SUMS_FILE));
        let sums = append(&path, self.sums, &sums).map_err(SimulationError::io(&path))?;
        client_state::write(folder, rounds, &run.client_states)?;
        // The job log determines the valid length of the other files, so write it last.
        let path = folder.join(JOB_LOG_FILE);
        let record = append(&path, self.record, text.as_bytes());
        let record = record.map_err(SimulationError::io(&path))?;
        client_state::remove_stale(folder, rounds);
        Ok(Self { lines: run.record.len(), rounds, record, sums })
    }
}

/// Locks a folder's files. Returns `None` if another process holds the lock.
pub fn try_lock_folder(folder: &Path) -> Result<Option<File>, SimulationError> {
    let path = folder.join(KEY_FILE);
    let file = File::options().create(true).append(true).open(&path);
    let file = file.map_err(SimulationError::io(&path))?;
    // Some file systems do not support locks, so ignore every error except that another process holds the lock.
    Ok(if let Err(TryLockError::WouldBlock) = file.try_lock() { None } else { Some(file) })
}

/// Removes an earlier run's data, and writes `key`, the hash of this run's inputs, to the locked `KEY_FILE`.
pub fn reset_folder(folder: &Path, lock: &mut File, key: &str) -> std::io::Result<()> {
    // Ignore errors, because the file might be missing.
    drop(fs::remove_file(folder.join(JOB_LOG_FILE)));
    // No client state file has the round count `usize::MAX`, so this removes all such files.
    client_state::remove_stale(folder, usize::MAX);
    lock.set_len(0)?;
    lock.write_all(key.as_bytes())?;
    lock.sync_all()
}

/// Truncates a file to `length` bytes, appends `bytes`, and returns the new length.
fn append(path: &Path, length: u64, bytes: &[u8]) -> std::io::Result<u64> {
    let mut file = File::options().create(true).truncate(false).write(true).open(path)?;
    file.set_len(length)?;
    file.seek(SeekFrom::End(0))?;
    file.write_all(bytes)?;
    file.sync_all()?;
    Ok(length + bytes.len() as u64)
}

/// Parses the sums that were written in full, each with its round's duration in milliseconds.
fn parse_sums(mut bytes: &[u8]) -> Vec<(f64, &[u8])> {
    let mut found = Vec::new();
    while let Some((header, rest)) = bytes.split_at_checked(HEADER_BYTES) {
        let (millis, length) = header.split_at(HEADER_BYTES / 2);
        let number = |bytes: &[u8]| bytes.try_into().map(u64::from_le_bytes).unwrap_or(u64::MAX);
        let length = usize::try_from(number(length)).unwrap_or(usize::MAX);
        let Some((sum, rest)) = rest.split_at_checked(length) else { break };
        found.push((f64::from_bits(number(millis)), sum));
        bytes = rest;
    }
    found
}

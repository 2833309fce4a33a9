//! Saves the agencies' client state: what each keeps privately between rounds, such as its SCAFFOLD control variate.
//! Each file holds all agencies' states after one round, so that a run can resume from that round.

use std::fs;
use std::path::{Path, PathBuf};

use crate::error::{SimulationError, replace_file};

/// Each agency's client state, in roster order.
pub type ClientStates = Vec<Option<Vec<f32>>>;

/// Prefix of the file names. The rest of each name is the number of completed rounds.
const FILE_PREFIX: &str = "own-";
/// Length of the checksum at the start of each file.
const HASH_BYTES: usize = 32;
/// The value that is written in place of the state's length if an agency has no client state.
const NO_STATE_MARKER: u64 = u64::MAX;

/// Writes the client states, if any agency has one.
pub fn write(
    folder: &Path,
    rounds: usize,
    states: &[Option<&[f32]>],
) -> Result<(), SimulationError> {
    if states.iter().all(Option::is_none) {
        return Ok(());
    }
    let mut bytes = vec![0; HASH_BYTES];
    for values in states {
        bytes.extend(values.map_or(NO_STATE_MARKER, |values| values.len() as u64).to_le_bytes());
        bytes
            .extend(values.iter().flat_map(|values| *values).flat_map(|value| value.to_le_bytes()));
    }
    let (checksum, rest) = bytes.split_at_mut(HASH_BYTES);
    checksum.copy_from_slice(&hash(rest));
    replace_file(&folder.join(format!("{FILE_PREFIX}{rounds}")), &bytes)
}

/// Returns the largest number of completed rounds, at most `max_rounds`, after which the run can resume, and the client
/// states after those rounds.
pub fn read(folder: &Path, max_rounds: usize) -> Result<(usize, ClientStates), SimulationError> {
    let mut files = files(folder);
    if files.is_empty() {
        return Ok((max_rounds, ClientStates::new()));
    }
    files.sort_unstable();
    for (rounds, path) in files.into_iter().rev().filter(|(rounds, _)| *rounds <= max_rounds) {
        let bytes = fs::read(&path).map_err(SimulationError::io(&path))?;
        if let Some((checksum, rest)) = bytes.split_at_checked(HASH_BYTES)
            && checksum == hash(rest)
        {
            return Ok((rounds, parse(rest)));
        }
    }
    Ok((0, ClientStates::new()))
}

/// Removes all client state files except the one for `rounds`.
pub fn remove_stale(folder: &Path, rounds: usize) {
    for (_, path) in files(folder).into_iter().filter(|(file_rounds, _)| *file_rounds != rounds) {
        // Ignore failures: leftover files only waste space.
        drop(fs::remove_file(path));
    }
}

fn files(folder: &Path) -> Vec<(usize, PathBuf)> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let file = |path: PathBuf| {
        let rounds = path.file_name()?.to_str()?.strip_prefix(FILE_PREFIX)?.parse().ok()?;
        Some((rounds, path))
    };
    entries.filter_map(|entry| file(entry.path())).collect()
}

fn parse(mut bytes: &[u8]) -> ClientStates {
    let mut states = ClientStates::new();
    while let Some((length, rest)) = bytes.split_first_chunk() {
        let length = u64::from_le_bytes(*length);
        let count = if length == NO_STATE_MARKER { 0 } else { length as usize };
        let count = count.saturating_mul(size_of::<f32>());
        let Some((values, rest)) = rest.split_at_checked(count) else { break };
        let values =
            values.chunks_exact(size_of::<f32>()).filter_map(|value| value.try_into().ok());
        states.push((length != NO_STATE_MARKER).then(|| values.map(f32::from_le_bytes).collect()));
        bytes = rest;
    }
    states
}

fn hash(bytes: &[u8]) -> [u8; HASH_BYTES] {
    tributary_secagg::hash("tributary/rounds/own/v1", &[bytes]).0
}

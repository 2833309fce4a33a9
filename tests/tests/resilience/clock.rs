//! Tests of clocks that jump forwards and backwards at a node and at the aggregator while a job runs. No round is lost
//! or charged twice, and log timestamps never decrease. Needs libfaketime (the package `faketime`) and is skipped
//! without it.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::fs;
use std::path::{Path, PathBuf};

use tributary_ledger::Entry;
use tributary_tests::Federation;

const AGENCIES: [&str; 5] = ["north", "east", "south", "west", "isle"];

/// Finds libfaketime, which shifts a process's wall clock by an offset in a file.
fn find_libfaketime() -> Option<PathBuf> {
    let folders = ["x86_64-linux-gnu", "aarch64-linux-gnu"];
    let found = folders
        .map(|folder| Path::new("/usr/lib").join(folder).join("faketime/libfaketimeMT.so.1"))
        .into_iter()
        .find(|path| path.is_file());
    if found.is_none() {
        println!("skipped: there is no libfaketime (apt install faketime)");
    }
    found
}

/// Returns the environment variables that make the wall clock follow `file`. The monotonic clock is unaffected.
fn variables<'a>(library: &'a str, file: &'a str) -> [(&'a str, &'a str); 4] {
    [
        ("LD_PRELOAD", library),
        ("FAKETIME_TIMESTAMP_FILE", file),
        ("FAKETIME_NO_CACHE", "1"),
        ("DONT_FAKE_MONOTONIC", "1"),
    ]
}

/// Asserts that the entries' timestamps never decrease, and returns the number of entries.
fn assert_timestamps_monotonic(lines: &str) -> usize {
    let entries: Vec<Entry> = lines.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
    assert!(entries.windows(2).all(|pair| pair[0].at <= pair[1].at), "{lines}");
    entries.len()
}

#[test]
fn clock_jumps_lose_no_round_and_keep_log_timestamps_monotonic() {
    let Some(library) = find_libfaketime() else { return };
    let library = library.to_str().unwrap();
    let mut federation = Federation::enrolled(&AGENCIES);
    let offset_file = federation.root().join("shift");
    let set_clock_offset = |offset: &str| {
        // Replace the file atomically, because a partly written one is not a valid time.
        let new = offset_file.with_extension("new");
        fs::write(&new, offset).unwrap();
        fs::rename(&new, &offset_file).unwrap();
    };
    set_clock_offset("+0");
    let offset_file = offset_file.to_str().unwrap();
    // The aggregator and one node use the same shifted clock, and the other nodes use the real clock.
    assert_eq!(federation.aggregator.terminate(), Some(0));
    federation.aggregator.serve_with(&variables(library, offset_file));
    for node in &mut federation.nodes {
        match node.agency() {
            "isle" => node.serve_with(&variables(library, offset_file)),
            _ => node.serve(),
        }
    }
    federation.nodes.iter_mut().for_each(tributary_tests::Node::wait_for_session);
    let job = federation.aggregator.submit(&federation.job(60));
    federation.aggregator.wait_for_round(&job, 3);
    let mut round = 3;
    // One hour ahead, two days ahead, real time, one hour behind, and real time again.
    for offset in ["+1h", "+2d", "+0", "-1h", "+0"] {
        set_clock_offset(offset);
        round += 6;
        federation.aggregator.wait_for_round(&job, round);
    }
    federation.aggregator.wait_until_done(&job);
    let evidence = federation.evidence(&job);
    // The job has one statistics round and 60 training rounds.
    assert_eq!(evidence.rounds.len(), 61);
    // No agency dropped out because of the clock changes.
    assert!(evidence.rounds.iter().all(|round| round.survivors.len() == AGENCIES.len()));
    for node in &federation.nodes {
        node.settled_budget("toy");
        assert_eq!(node.charges().len(), 61, "{}", node.agency());
        node.call(&["audit", "verify"]).ok();
        assert!(assert_timestamps_monotonic(&node.call(&["audit", "export"]).ok()) > 0);
    }
    federation.aggregator.call(&["audit", "verify"]).ok();
    assert!(
        assert_timestamps_monotonic(&federation.aggregator.call(&["audit", "export"]).ok()) > 5
    );
}

//! Test harness that runs a federation of the real programs on free loopback ports, with small synthetic tables. It
//! needs no download and no libtorch.
//!
//! `tributary-launcher` starts and stops the processes. This crate turns its errors into test failures and verifies
//! exported evidence. It must not read the daemons' internal state: a test sees only what an operator or auditor sees.

// A failure here is a test failure, so it should panic where it occurs.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

pub mod aggregator;
pub mod binaries;
pub mod call;
pub mod daemon;
pub mod evidence;
pub mod federation;
pub mod lossy;
pub mod node;
pub mod process;
pub mod python;
pub mod session;
pub mod tool;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub use aggregator::Aggregator;
pub use call::Outcome;
pub use evidence::Evidence;
pub use federation::Federation;
pub use node::Node;
pub use process::{Process, memory, processor_time};
pub use tributary_launcher::{Job, table};

/// Timeout for operations that should be immediate, with a margin for a busy machine.
pub const SHORT_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout for a whole job.
pub const JOB_TIMEOUT: Duration = Duration::from_secs(240);

/// The repository's root folder.
pub fn root() -> PathBuf {
    let crate_folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    crate_folder.parent().expect("the crate lies in the repository").to_owned()
}

/// Whether this is a slow part of `cargo xtask test --all`, in which the tests under `repeats` in `suites.toml` try
/// more cases.
pub fn tries_all_cases() -> bool {
    std::env::var_os("TRIBUTARY_ALL").is_some()
}

/// Polls until the closure returns `Ok`, and returns that value. An `Err` from the closure describes what it observed,
/// and the last one appears in the panic message.
///
/// # Panics
/// On timeout.
#[track_caller]
pub fn eventually<T, E: std::fmt::Display>(
    what: &str,
    within: Duration,
    mut poll: impl FnMut() -> Result<T, E>,
) -> T {
    let deadline = Instant::now() + within;
    loop {
        let start = Instant::now();
        match poll() {
            Ok(found) => return found,
            Err(state) => assert!(
                Instant::now() < deadline,
                "timed out waiting until {what}; last state: {state}"
            ),
        }
        // Most polls start a process, which competes with the daemons. A slow poll indicates a busy machine.
        let pause = 2 * start.elapsed();
        std::thread::sleep(pause.clamp(Duration::from_millis(50), Duration::from_millis(300)));
    }
}

/// Reads all files below a folder, so that a test can check that none has changed.
///
/// # Panics
/// If one cannot be read.
pub fn contents(folder: &Path) -> std::collections::BTreeMap<PathBuf, Vec<u8>> {
    let mut found = std::collections::BTreeMap::new();
    for entry in std::fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(contents(&path));
        } else {
            let bytes = std::fs::read(&path).expect("a file");
            found.insert(path, bytes);
        }
    }
    found
}

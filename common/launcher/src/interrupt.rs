//! Records Ctrl-C and SIGTERM in a flag, so that loops exit cleanly and drop guards run.
//!
//! The signal handler kills nothing. Waiting code calls [`check`] and returns an error, which drops and thereby stops
//! the child processes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

static INSTALLED: AtomicBool = AtomicBool::new(false);
static RAISED: AtomicBool = AtomicBool::new(false);

/// The error returned after Ctrl-C or SIGTERM.
#[derive(Debug)]
pub struct Interrupted;

impl std::fmt::Display for Interrupted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("interrupted")
    }
}

impl std::error::Error for Interrupted {}

/// Installs the handler. Call once, before any child is started.
///
/// # Errors
/// If a handler is already installed.
pub fn install() -> Result<()> {
    ctrlc::set_handler(|| RAISED.store(true, Ordering::SeqCst))
        .context("cannot install the handler for Ctrl-C")?;
    INSTALLED.store(true, Ordering::SeqCst);
    Ok(())
}

/// Whether the handler is installed, in which case this program stops its own children on an interrupt.
pub(crate) fn is_installed() -> bool {
    INSTALLED.load(Ordering::SeqCst)
}

/// Checks for an interrupt.
///
/// # Errors
/// [`Interrupted`] after Ctrl-C or SIGTERM.
pub fn check() -> Result<()> {
    if RAISED.load(Ordering::SeqCst) { Err(Interrupted.into()) } else { Ok(()) }
}

/// Sleeps, but returns within 50 ms of an interrupt.
///
/// # Errors
/// [`Interrupted`] after Ctrl-C or SIGTERM.
pub fn sleep(duration: Duration) -> Result<()> {
    let end = Instant::now() + duration;
    loop {
        check()?;
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(());
        }
        thread::sleep(left.min(Duration::from_millis(50)));
    }
}

//! The asynchronous runtime of a daemon, the error with which it ends, and the signals that it handles.

mod error_code;

use std::error::Error;
use std::process::ExitCode;

use tokio::runtime::Builder;
use tributary_messages::error;
use tributary_process::format_error_chain;

pub use self::error_code::{Classifier, CodedError, ErrorCode};
use crate::waiting::{EXIT_TIMED_OUT, TimedOut};

/// Runs the future `command` on a new Tokio runtime, and prints any error with its code and its chain of causes.
pub fn run<E: AsRef<dyn Error + Send + Sync>>(
    runtime: &mut Builder,
    classify: Classifier,
    command: impl Future<Output = Result<(), E>>,
) -> ExitCode {
    if let Err(error) = crate::fips::check_build() {
        error!("fips_unavailable", "{error}").emit();
        return ExitCode::FAILURE;
    }
    let runtime = match runtime.enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            error!("failed", "cannot start: {error}").emit();
            return ExitCode::FAILURE;
        }
    };
    match runtime.block_on(command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let code = ErrorCode::from_chain(error.as_ref(), classify);
            error!(code.name(), "{}", format_error_chain(error.as_ref())).emit();
            if TimedOut::is_cause_of(error.as_ref()) {
                ExitCode::from(EXIT_TIMED_OUT)
            } else {
                ExitCode::FAILURE
            }
        }
    }
}

/// Keeps SIGHUP from terminating the process, because operators and logrotate send it to request a reload. On each
/// signal, logs `reload_note`, which explains when settings are read.
///
/// # Errors
/// If the signal handler cannot be installed.
pub fn ignore_hangups(reload_note: &'static str) -> std::io::Result<()> {
    #[cfg(unix)]
    {
        use tokio::signal::unix::{SignalKind, signal};
        let mut hangup = signal(SignalKind::hangup())?;
        tokio::spawn(async move {
            while hangup.recv().await.is_some() {
                tracing::info!("SIGHUP: {reload_note}");
            }
        });
    }
    #[cfg(not(unix))]
    let _ = reload_note;
    Ok(())
}

/// The shutdown signals: SIGTERM and Ctrl-C.
#[derive(Debug)]
pub struct StopSignals {
    #[cfg(unix)]
    term: tokio::signal::unix::Signal,
}

impl StopSignals {
    /// Starts handling SIGTERM, so that it no longer terminates the process directly. Ctrl-C is handled once
    /// [`Self::next`] is first polled.
    ///
    /// # Errors
    /// If the signal handler cannot be installed.
    pub fn listen() -> anyhow::Result<Self> {
        #[cfg(unix)]
        {
            use anyhow::Context as _;
            use tokio::signal::unix::{SignalKind, signal};
            let term = signal(SignalKind::terminate()).context("listening for SIGTERM")?;
            Ok(Self { term })
        }
        #[cfg(not(unix))]
        Ok(Self {})
    }

    /// Waits for the next shutdown signal.
    pub async fn next(&mut self) {
        #[cfg(unix)]
        tokio::select! {
            _ = self.term.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
        #[cfg(not(unix))]
        let _ = tokio::signal::ctrl_c().await;
    }
}

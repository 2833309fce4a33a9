//! Behaviour shared by the harness's aggregator and node. Any failure fails the test.

use std::ops::Deref;
use std::path::Path;
use std::process::Command;

use tributary_launcher::Daemon;

use crate::call::{Outcome, call};
use crate::{Process, SHORT_TIMEOUT};

/// A daemon, running or not.
#[derive(Debug)]
pub struct TestDaemon<D> {
    pub(crate) daemon: D,
    pub(crate) process: Option<Process>,
}

impl<D: Deref<Target = Daemon>> TestDaemon<D> {
    /// Returns the launcher's handle of the daemon.
    pub fn launched(&self) -> &D {
        &self.daemon
    }

    /// Returns the daemon's data directory.
    pub fn dir(&self) -> &Path {
        self.daemon.dir()
    }

    /// Builds a command for the daemon's data directory.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = self.daemon.command(args);
        command.env("RUST_LOG", "info").env("NO_COLOR", "1");
        command
    }

    /// Runs a command on the daemon's data directory.
    pub fn call(&self, args: &[&str]) -> Outcome {
        call(&mut self.command(args))
    }

    /// Starts the daemon with additional environment variables.
    pub(crate) fn start(&mut self, variables: &[(&str, &str)]) -> &mut Process {
        let mut command = self.command(&["serve"]);
        command.envs(variables.iter().copied());
        self.process.insert(Process(self.daemon.start(&mut command).unwrap()))
    }

    /// The running daemon.
    pub fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("the daemon was started")
    }

    fn take(&mut self) -> Process {
        self.process.take().expect("the daemon was started")
    }

    /// Kills the daemon with SIGKILL.
    pub fn kill(&mut self) {
        self.take().0.kill().unwrap();
    }

    /// Sends SIGTERM and returns the exit code.
    pub fn terminate(&mut self) -> Option<i32> {
        self.take().terminate(SHORT_TIMEOUT)
    }

    /// Waits for the daemon to exit, and returns its exit code and log.
    pub fn wait_for_end(&mut self) -> (Option<i32>, String) {
        let mut process = self.take().0;
        (process.wait(SHORT_TIMEOUT).unwrap().code(), process.log())
    }
}

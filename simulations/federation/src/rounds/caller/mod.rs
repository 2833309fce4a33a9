//! The link to the Python process that has started a simulation, which runs a strategy's methods and the callbacks.
//!
//! The round loop stays in this program, and calls out over a Unix socket. Each run opens its own connection, for which the
//! caller makes fresh copies of the strategy. `python/src/tributary/_experiment` is the other end. This module knows nothing
//! of clipping, noise or sums.

mod callbacks;
mod link;
mod strategy;

use std::path::PathBuf;

use tributary_job::JobSpec;

use super::Setup;
use crate::conditions::Protocol;
use crate::error::SimulationError;

pub(super) use callbacks::Callbacks;
pub(super) use link::Link;

/// The hidden options with which the Python package offers its strategies and callbacks.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Caller {
    /// The socket at which the Python package runs strategies and callbacks.
    #[arg(long = "caller", value_name = "SOCKET", hide = true)]
    pub socket: Option<PathBuf>,
    /// Send the test metrics to that socket after each training round.
    #[arg(long = "caller-callbacks", hide = true, requires = "socket")]
    pub has_callbacks: bool,
    /// The name of the run within a sweep.
    #[arg(skip)]
    pub run: Option<String>,
}

impl Caller {
    /// Whether a run of this job calls Python code. No cache key covers that code, so such a run is neither cached nor
    /// resumed.
    #[must_use]
    pub fn takes_part_in(&self, job: &JobSpec) -> bool {
        self.has_callbacks || job.training.strategy.is_some()
    }

    /// Checks that the job's strategy and the callbacks can be run under `protocol`.
    ///
    /// # Errors
    /// If not. The message names the remedy.
    pub fn check(&self, job: &JobSpec, protocol: Protocol) -> Result<(), SimulationError> {
        let problem = match &job.training.strategy {
            Some(strategy) if self.socket.is_none() => format!(
                "training.strategy: the job needs the Python strategy {:?}, which no file can hold: repeat the call of \
                 tributary.fit or tributary.sweep with that strategy",
                strategy.name
            ),
            _ if self.takes_part_in(job) && protocol == Protocol::Full => {
                "protocol: \"full\" is what real agencies run, and it supports neither a strategy nor callbacks: use \"sums\", \
                 which gives the same model"
                    .to_owned()
            }
            _ if self.has_callbacks && !job.training.personal.is_empty() => {
                "callbacks: with personalised layers (training.personal) there is no single model to test after a round: \
                 leave out the callbacks"
                    .to_owned()
            }
            _ => return Ok(()),
        };
        Err(SimulationError::Settings(problem))
    }

    /// Opens the connection for one run, unless the run calls no Python code.
    pub(super) fn connect(
        &self,
        setup: &Setup<'_>,
        plan: &tributary_job::Plan,
    ) -> Result<Option<Link>, SimulationError> {
        let socket = self.socket.as_ref().filter(|_| self.takes_part_in(setup.job));
        socket.map(|socket| Link::open(socket, self.run.as_deref(), setup, plan)).transpose()
    }
}

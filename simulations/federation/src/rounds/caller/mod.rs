//! The link to the Python process that has started a simulation, which runs a strategy's methods and the callbacks.
//!
//! The round loop stays in this program, and calls out over a Unix socket. Each run opens its own connection, for which the
//! caller makes fresh copies of the strategy. `python/src/tributary/_experiment` is the other end. This module knows nothing
//! of clipping, noise or sums.

mod callbacks;
mod strategy;

use std::path::PathBuf;

use tributary_job::JobSpec;

use super::Setup;
use crate::conditions::Protocol;
use crate::error::SimulationError;
use crate::python::link::{Call, Link, ModelDescription};
use crate::python::{self, ModuleOffer};

pub(super) use callbacks::Callbacks;

/// The hidden options with which the Python package offers its strategies, callbacks and module.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Caller {
    /// The socket at which the Python package runs strategies and callbacks.
    #[arg(long = "caller", value_name = "SOCKET", hide = true)]
    pub socket: Option<PathBuf>,
    /// Send the test metrics to that socket after each training round.
    #[arg(long = "caller-callbacks", hide = true, requires = "socket")]
    pub has_callbacks: bool,
    /// Let the module at that socket train where no noise is added, for this reason.
    #[arg(long = "caller-trains", value_name = "REASON", hide = true, requires = "socket")]
    pub training_reason: Option<String>,
    /// Let the module at that socket compute the test scores.
    #[arg(long = "caller-scores", hide = true, requires = "socket")]
    pub scores: bool,
    /// The name of the run within a sweep.
    #[arg(skip)]
    pub run: Option<String>,
}

impl Caller {
    /// Lets all later trainers of this process use the caller's module, if it offers one.
    pub fn accept_module(&self) {
        let (training_reason, scores) = (self.training_reason.clone(), self.scores);
        if let Some(socket) = self.socket.clone().filter(|_| training_reason.is_some() || scores) {
            python::accept(ModuleOffer { socket, training_reason, scores });
        }
    }

    /// Whether the rounds of this job call Python code. No cache key covers that code, so such a run is neither cached nor
    /// resumed.
    #[must_use]
    pub fn takes_part_in(&self, job: &JobSpec) -> bool {
        self.joins_rounds(job) || python::trains(job)
    }

    fn joins_rounds(&self, job: &JobSpec) -> bool {
        self.has_callbacks || job.training.strategy.is_some()
    }

    /// Checks that the job's strategy and the callbacks can be run under `protocol`.
    ///
    /// # Errors
    /// If not. The message names the remedy.
    pub fn check(&self, job: &JobSpec, protocol: Protocol) -> Result<(), SimulationError> {
        python::check(job).map_err(SimulationError::Settings)?;
        let problem = match &job.training.strategy {
            Some(strategy) if self.socket.is_none() => format!(
                "training.strategy: the job needs the Python strategy {:?}, which no file can hold: repeat the call of \
                 tributary.fit or tributary.sweep with that strategy",
                strategy.name
            ),
            _ if self.takes_part_in(job) && protocol == Protocol::Full => {
                "protocol: \"full\" is what real agencies run, and it supports neither a strategy nor callbacks, nor a module \
                 that trains in Python: use \"sums\", which gives the same model"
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

    /// Opens the connection for one run, unless the run has neither a strategy nor callbacks.
    pub(super) fn connect(
        &self,
        setup: &Setup<'_>,
        plan: &tributary_job::Plan,
    ) -> Result<Option<Link>, SimulationError> {
        let job = setup.job;
        let Some(socket) = self.socket.as_ref().filter(|_| self.joins_rounds(job)) else {
            return Ok(None);
        };
        let begin = Call::Begin {
            run: self.run.as_deref(),
            seed: setup.seed,
            strategy: job.training.strategy.as_ref().map(|strategy| strategy.name.as_str()),
            agencies: &job.agencies,
            model: ModelDescription::new((&job.model, &job.data), plan.full_layout()),
            server_tensors: plan.layout.tensors().iter().map(|own| own.name.as_str()).collect(),
        };
        Link::open(socket, &begin).map(Some)
    }
}

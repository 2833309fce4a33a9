//! A simulated agency without secure aggregation: its records, its signing key and its position in a sequence of random
//! seeds.
//!
//! A *draw* is one request for a random generator, and the draw's index determines the seed. A real node's engine draws
//! in a fixed order: for noise between rounds, for key agreement, and then for each attempt's masking secrets and
//! sample of records. This module mirrors that order, so each purpose gets the same random bits as in the full
//! protocol.

use tributary_data::Dataset;
use tributary_job::{AttemptKind, AttemptPlan, Operation, OperationPlan};
use tributary_secagg::Identity;

/// An agency of this simulation.
pub struct Agency {
    pub name: String,
    pub identity: Identity,
    pub data: Dataset,
    /// The private state that the agency keeps between rounds.
    pub client_state: Option<Vec<f32>>,
    /// Index of the next draw.
    next_draw: u64,
    /// The operation and survivor count for which the presampled noise is calibrated, and the index of the draw that
    /// seeded this noise.
    noise_pool: Option<((Operation, u16), u64)>,
    /// The survivor count for which to presample noise: that of the last attempt whose noise depended on that count
    /// (its plan set `fallback_survivors`), or `u16::MAX` (the whole cohort) if there was no such attempt since the
    /// start or the last crash.
    last_survivors: u16,
    /// Whether the node is running: false from a crash until the restart.
    up: bool,
}

/// The draw indices of one attempt: `round` seeds the computation of the vector, and `noise` seeds the noise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Draws {
    pub round: u64,
    pub noise: Option<u64>,
}

impl Agency {
    pub fn new(
        name: &str,
        identity: Identity,
        data: Dataset,
        client_state: Option<Vec<f32>>,
    ) -> Self {
        let name = name.to_owned();
        Self {
            name,
            identity,
            data,
            client_state,
            next_draw: 0,
            noise_pool: None,
            last_survivors: u16::MAX,
            up: true,
        }
    }

    /// Mirrors accepting the job and agreeing on keys. `first` is the job's first round.
    pub fn accept(&mut self, first: Option<&OperationPlan>) {
        self.prepare_noise(first);
        self.draw();
    }

    /// Mirrors filling the noise pool between attempts, if the next round has noise.
    pub fn prepare_noise(&mut self, next: Option<&OperationPlan>) {
        if let Some(next) = next {
            self.fill_noise_pool(
                &next.for_attempt(AttemptKind::WholeCohort, self.last_survivors.into()),
            );
        }
    }

    /// Mirrors sending an attempt's `RoundCommit` message and ensuring that the attempt's noise is ready.
    pub fn commit(&mut self, attempt: &AttemptPlan) {
        self.draw();
        if attempt.kind != AttemptKind::Empty {
            self.fill_noise_pool(&attempt.operation);
        }
    }

    /// Returns the draws for the agency's vector in a committed attempt.
    pub fn take_draws(&mut self, operation: &OperationPlan) -> Draws {
        // The vector of an exact (noiseless) round does not consume a draw.
        let is_exact = operation.release().is_none();
        let round = if is_exact { self.next_draw } else { self.draw() };
        Draws { round, noise: self.noise_pool.take().map(|(_, draw)| draw) }
    }

    /// Mirrors a crash after the commitment.
    pub fn crash(&mut self) {
        (self.up, self.noise_pool, self.last_survivors) = (false, None, u16::MAX);
    }

    /// Mirrors a restart before the round `next`.
    pub fn restart(&mut self, next: &OperationPlan) {
        self.up = true;
        self.prepare_noise(Some(next));
    }

    /// Consumes a draw for new noise, unless the presampled noise is already calibrated for `operation`.
    fn fill_noise_pool(&mut self, operation: &OperationPlan) {
        let parameters = operation.release().map(|release| &release.parameters);
        let required_calibration = parameters.map(|p| (operation.operation, p.min_survivors));
        if self.noise_pool.map(|(calibration, _)| calibration) != required_calibration {
            self.noise_pool = required_calibration.map(|calibration| (calibration, self.draw()));
        }
        if let Some(parameters) = parameters.filter(|p| p.fallback_survivors.is_some()) {
            self.last_survivors = parameters.min_survivors;
        }
    }

    pub fn is_up(&self) -> bool {
        self.up
    }

    fn draw(&mut self) -> u64 {
        self.next_draw += 1;
        self.next_draw - 1
    }
}

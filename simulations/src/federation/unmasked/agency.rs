//! One agency: its records, its key, and which randomness its engine would draw when.
//!
//! An engine asks for randomness in a fixed order: for noise between two rounds, for its keys, and then for each attempt's
//! secrets and its sample. Counting along gives each purpose the same bits as in the whole protocol.

use tributary_job::{Operation, OperationPlan};
use tributary_secagg::Identity;
use tributary_training::Dataset;

/// An agency of this simulation.
pub struct Agency {
    pub name: String,
    pub identity: Identity,
    pub data: Dataset,
    /// What it keeps for itself from round to round.
    pub client_state: Option<Vec<f32>>,
    /// Number of the next draw.
    next: u64,
    /// The draw of the noise in reserve, and for which kind of release.
    reserve: Option<(Operation, u64)>,
    up: bool,
}

/// Draws of one attempt.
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
        Self { name, identity, data, client_state, next: 0, reserve: None, up: true }
    }

    /// It accepts the job, whose first release has this noise, and agrees on keys.
    pub fn accept(&mut self, noise: Option<Operation>) {
        self.prepare(noise);
        self.draw();
    }

    /// Between two rounds: noise for the next release, if that has some.
    pub fn prepare(&mut self, noise: Option<Operation>) {
        if self.reserve.map(|(kind, _)| kind) != noise {
            self.reserve = noise.map(|kind| (kind, self.draw()));
        }
    }

    /// What it draws for an attempt that it takes part in.
    pub fn draws(&mut self, operation: &OperationPlan, noise: Option<Operation>) -> Draws {
        self.draw();
        let is_exact = operation.release().is_none() && operation.version.repeats_exact_rounds();
        let round = if is_exact { self.next } else { self.draw() };
        self.prepare(noise);
        Draws { round, noise: self.reserve.take().map(|(_, draw)| draw) }
    }

    /// Its process dies in an attempt, after its commitment.
    pub fn die(&mut self) {
        self.draw();
        (self.up, self.reserve) = (false, None);
    }

    /// Its process starts again.
    pub fn restart(&mut self, noise: Option<Operation>) {
        self.up = true;
        self.prepare(noise);
    }

    pub fn is_up(&self) -> bool {
        self.up
    }

    fn draw(&mut self) -> u64 {
        self.next += 1;
        self.next - 1
    }
}

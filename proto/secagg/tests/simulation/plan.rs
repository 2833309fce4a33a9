//! The plan of a simulation run, derived from a seed: the parties, the rounds and the fault rates.

use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::{RngCore as _, SeedableRng as _};
use tributary_secagg::messages::Kind;
use tributary_secagg::{CHUNK_LANES, LaneBits, NodeIndex, Thresholds};

/// Returns a random integer in `from..=to`.
pub fn random_between(rng: &mut ChaCha20Rng, from: u64, to: u64) -> u64 {
    from + rng.next_u64() % (to - from + 1)
}

/// Returns `true` with probability `parts / 10_000`.
pub fn chance(rng: &mut ChaCha20Rng, parts: u64) -> bool {
    rng.next_u64() % 10_000 < parts
}

/// The party that crashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrashTarget {
    Node(NodeIndex),
    Aggregator,
}

/// A point at which state is persisted before a message is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The write that precedes sending a message of this kind.
    Message(Kind),
    /// The privacy budget charge, before the upload.
    Charge,
    /// A node's write of its new state and the round certificate.
    Certificate,
    /// The aggregator's write of `EpochFacts`, the result of a key epoch's setup.
    Facts,
}

/// The moment of a crash within a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrashTiming {
    /// This step's write has not happened yet.
    Before,
    /// The step is persisted, but nothing has been sent.
    After,
    /// The message has been sent to only some of its recipients.
    Midway,
}

/// Whether a node's driver (the code that runs its state machine) follows the durability rules, or how it breaks them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Driver {
    /// Follows the durability rules.
    Sound,
    /// Negative control: sends the upload without storing its privacy budget charge.
    ForgetsCharge,
    /// Negative control: restores an outdated copy of the key epoch after a crash.
    RestoresOldBackup,
}

/// Fault rates and timings. Probabilities are in parts per ten thousand, and durations in ticks of simulated time.
#[derive(Debug, Clone)]
pub struct Faults {
    /// Longest delay of a frame.
    pub delay: u64,
    /// Maximum duration of a node's local computation.
    pub work: u64,
    /// A node that is ten times slower than the other nodes.
    pub slow: Option<NodeIndex>,
    /// Chance per frame that a connection, or a group of connections, breaks.
    pub breaks: u64,
    /// Probability that a disconnect or crash is permanent.
    pub permanent: u64,
    /// Chance per frame that it is duplicated.
    pub duplicate: u64,
    /// Maximum number of already received frames that a resend repeats.
    pub overlap: u64,
    /// Chance of a crash per disk write of a node.
    pub crash: u64,
    /// Chance of a crash per disk write of the aggregator.
    pub aggregator_crash: u64,
    /// Timeout of a phase.
    pub timeout: u64,
    /// How long the aggregator waits for a node to reconnect.
    pub reconnect_timeout: u64,
}

/// The parameters of one simulation run.
#[derive(Debug, Clone)]
pub struct Plan {
    pub seed: u64,
    pub thresholds: Thresholds,
    /// Bits per vector element.
    pub bits: LaneBits,
    /// Number of elements in a vector.
    pub length: usize,
    pub rounds: u32,
    pub max_attempts: u16,
    /// Number of rounds in each key epoch.
    pub rounds_per_epoch: u32,
    /// Number of nodes that may upload concurrently.
    pub uploads: usize,
    pub faults: Faults,
    pub driver: Driver,
    /// A scripted crash, for runs without random crashes.
    pub crash_at: Option<(CrashTarget, Step, CrashTiming)>,
}

impl Plan {
    /// Derives a plan from a seed. Every 25th seed uses the sparse graph.
    pub fn from_seed(seed: u64) -> Self {
        let mut rng = ChaCha20Rng::seed_from_u64(seed);
        let rng = &mut rng;
        let thresholds =
            if seed % 25 == 7 { sparse_thresholds() } else { random_complete_thresholds(rng) };
        let n = u64::from(thresholds.n);
        let bits = LaneBits::new(random_between(rng, 1, 32) as u8).unwrap();
        let length = match random_between(rng, 0, 7) {
            0 if n < 7 => CHUNK_LANES + random_between(rng, 0, 9) as usize,
            1 => 1,
            _ => random_between(rng, 2, 40) as usize,
        };
        // A third of the runs (level 0) have no disconnects or crashes, so that they reach the late phases.
        let fault_level = random_between(rng, 0, 2);
        let slow = chance(rng, 3000).then(|| NodeIndex(random_between(rng, 0, n - 1) as u16));
        let faults = Faults {
            delay: random_between(rng, 1, 12),
            work: random_between(rng, 1, 30),
            slow,
            breaks: random_between(rng, 0, 40 * fault_level),
            permanent: random_between(rng, 0, 2500),
            duplicate: random_between(rng, 0, 400),
            overlap: random_between(rng, 0, 5),
            crash: random_between(rng, 0, 40 * fault_level),
            aggregator_crash: random_between(rng, 0, 60 * fault_level),
            timeout: random_between(rng, 60, 400),
            reconnect_timeout: random_between(rng, 20, 300),
        };
        Self {
            seed,
            thresholds,
            bits,
            length,
            rounds: if thresholds.is_complete() { random_between(rng, 1, 4) as u32 } else { 1 },
            max_attempts: random_between(rng, 1, 4) as u16,
            rounds_per_epoch: random_between(rng, 1, 4) as u32,
            uploads: random_between(rng, 1, 5) as usize,
            faults,
            driver: Driver::Sound,
            crash_at: None,
        }
    }

    /// Returns a plan without random faults.
    pub fn fault_free(seed: u64) -> Self {
        let thresholds = Thresholds::complete_graph(5, 0.0, 0.2, 4).unwrap();
        let faults = Faults {
            delay: 5,
            work: 5,
            slow: None,
            breaks: 0,
            permanent: 0,
            duplicate: 0,
            overlap: 3,
            crash: 0,
            aggregator_crash: 0,
            timeout: 300,
            reconnect_timeout: 100,
        };
        Self {
            thresholds,
            bits: LaneBits::new(11).unwrap(),
            length: 9,
            rounds: 2,
            max_attempts: 4,
            rounds_per_epoch: 8,
            uploads: 2,
            faults,
            ..Self::from_seed(seed)
        }
    }
}

fn random_complete_thresholds(rng: &mut ChaCha20Rng) -> Thresholds {
    loop {
        let n = random_between(rng, 3, 9) as u16;
        let corrupt_fraction = [0.0, 0.1, 0.2][random_between(rng, 0, 2) as usize];
        let dropout_fraction = [0.0, 0.2, 0.34, 0.45][random_between(rng, 0, 3) as usize];
        if let Ok(thresholds) = Thresholds::complete_graph(n, corrupt_fraction, dropout_fraction, 2)
        {
            return thresholds;
        }
    }
}

/// Returns thresholds for a sparse graph of 20 nodes, although production jobs use a sparse graph only with more nodes.
pub fn sparse_thresholds() -> Thresholds {
    let thresholds =
        Thresholds { n: 20, corrupt: 0, quorum: 11, shamir_t: 8, u_min: 15, degree: 12 };
    thresholds.check().unwrap();
    thresholds
}

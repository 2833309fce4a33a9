//! The legacy wording of privacy statements (formats 1 to 3).
//!
//! Releases 0.1.0 to 0.3.0 wrote this text, and jobs up to manifest version 12 still get it. Verification compares a
//! statement with this text word for word, so **never edit these literals**. To see what a constant means, read the
//! standard wording with which `promises.rs` or `simulation.rs` pairs it.

use crate::wording::Wording;

/// The last statement format with the legacy wording.
pub(crate) const LAST_FORMAT: u32 = 3;

/// Returns the wording of a statement format.
pub(crate) fn wording_for_format(format: u32) -> Wording {
    if format <= LAST_FORMAT { Wording::Legacy } else { Wording::Standard }
}

pub(crate) const AGENCY_ADJACENCY: &str =
    "replace one agency's contribution by zeros; its noise share stays";

pub(crate) const PARTITIONED: &str = "a unit is held out for evaluation or trained on, by its own \
    content, and a node whose table changes leaves the job; a release with `part` is about one of \
    both alone: epsilon is the larger one of what tells of either";

pub(crate) const POISSON: &str = "Poisson: each unit of a node independently with the release's \
    sampling rate, from a ChaCha20 generator seeded with 256 bits of the operating system; the \
    realised batch size is never published; every attempt draws a new sample";

pub(crate) const WHOLE_NUMBERS: &str = "a count is s and a value within [-1, 1] is rounded \
    stochastically, by itself, to a whole number up to s; sums of whole numbers are clamped";

pub(crate) const COMPACT: &str = "training releases are in compact encoding: sums are turned by \
    public random signs and a Hadamard transform before they are scaled, and back after the sum \
    is opened; D bounds what rounding adds in all coordinates together, but for a chance of 1e-15 \
    a release that is deducted from delta; a release of statistics is in wide encoding, s = 100 \
    sqrt(d) / clip";

pub(crate) const ADAPTIVE: &str = "the last coordinate of a training release counts, as plus or \
    minus one half, the units within the clip norm; it is part of the sensitivity, and the next \
    round's clip norm follows from the released count alone";

pub(crate) const ROOM: &str = "a release with `room` has a smaller s if so much in one coordinate \
    of every node would not fit into the lanes otherwise";

pub(crate) const LOCAL: &str = "local discrete Gaussian: contributions clipped in L2, summed, \
    scaled by s = 100 sqrt(d) / clip, clamped, rounded stochastically; each node adds a whole \
    independent discrete Gaussian with parameter sigma_local = z D; the sum modulo 2^lane_bits is \
    opened";

pub(crate) const DISTRIBUTED: &str = "distributed discrete Gaussian: contributions clipped in L2, \
    summed, scaled by s = 100 sqrt(d) / clip, clamped, rounded stochastically; each node adds an \
    independent discrete Gaussian with parameter sigma_local = z D / sqrt(h); the sum modulo \
    2^lane_bits is opened";

pub(crate) const NO_FLOATING_POINT: &str = "a value is a whole number before it is summed, and \
    what one unit adds is bounded as such; sums and noise are exact; the accountant rounds \
    upwards";

pub(crate) const FLOATING_POINT: &str = "norms are bounded from above and factors from below; \
    rounding in a node's sum is in the sensitivity as eta (float_error, or the bound of a plain \
    f64 sum over max_units_per_node if larger); rounding of scale times sum as sqrt(d) 2^-20; \
    integers and noise are exact; the accountant rounds upwards";

pub(crate) const TIME_IN_FORMAT_1: &str = "the time that training takes, which depends on how \
    many units were drawn: amplification by sampling assumes that nobody measures it";

pub(crate) const RECORD_LIMIT_IN_FORMAT_1: &str =
    "records beyond 2^20 at a node, which are not read: there one record more pushes another out";

pub(crate) const TIME: &str = "the time that training takes, as far as it depends on more than \
    the number of gradients: a node computes as many whatever was drawn";

pub(crate) const RECORD_LIMIT: &str =
    "records beyond the 52,428,800 that a node reads: there one record more pushes another out";

pub(crate) const NOT_COVERED: [&str; 6] = [
    "who or what one unit is: a record is one of the parsed file, a person the exact text of a \
     cell",
    "hyperparameter tuning and model selection on the same data outside this job",
    "label lists, categories, bounds and feature names, which come from the schema",
    "the declared number of records per node, cohort, survivors and times of messages",
    "a unit that is present in several nodes: each presence is protected singly",
    "other jobs on the same data: see the node's budget book",
];

pub(crate) const LOCAL_TRUST: [&str; 2] = [
    "a unit's own node runs this software unchanged and keeps its randomness secret",
    "nobody else is trusted: the guarantee in the book holds against the aggregator and all other \
     nodes",
];

pub(crate) const TRUST: [&str; 3] = [
    "a unit's own node runs this software unchanged and keeps its randomness secret",
    "the aggregator is not trusted; nor are up to the stated number of colluding nodes, at least \
     one",
    "of the smallest survivor set, the nodes that are no colluders add the noise they promised",
];

pub(crate) const PLAIN_TRUST: [&str; 3] = [
    "an agency's own node runs this software unchanged and keeps its masks secret",
    "the aggregator is not trusted; nor are up to the stated number of colluding nodes, at least \
     one",
    "whoever knows all other vectors of a sum has an agency's own",
];

pub(crate) const NONE_NOT_COVERED: [&str; 2] = [
    "everything that can be learnt from the sums and from the model: there is no differential \
     privacy",
    "differences of sums over rounds and jobs; a node's vector is hidden within one sum only",
];

pub(crate) const SIMULATED_NOISE: &str = "this run, whose noise follows from a public seed and \
    protects nobody: the numbers are those of a real job with the same plan";

pub(crate) const SIMULATED_WITHOUT_NOISE: &str =
    "this run, of which one machine has had every record and every vector";

pub(crate) const SIMULATION_TRUST: &str =
    "this run: the machine that simulated it has had every agency's records and randomness";

pub(crate) const NO_MASKS: &str = "this run: none, since vectors were added without masks";

//! The fixed texts of a privacy statement. Changing one changes the published guarantee, and verification compares a
//! statement's texts with them word for word. Only the results of [`part`] and [`warning`] are displayed without being
//! stored in the statement. [`Wording`] selects between a text of this module and its counterpart in `legacy`.

use super::{Mode, Unit, Wording};
use crate::budget::Part;
use crate::mechanism::{Compact, NoiseScope, Release, ReleaseParameters};
use crate::stored;

/// Returns the definition of neighbouring datasets.
pub(super) fn adjacency(unit: Unit, wording: Wording) -> &'static str {
    match unit {
        Unit::Record | Unit::Person => "add or remove one unit",
        Unit::Silo => wording.pick(
            "replace one agency's contribution with zeros, while keeping its noise share",
            stored::AGENCY_ADJACENCY,
        ),
    }
}

/// The value of a statement's field `nature`. It means that the statement's epsilon is a proven upper bound.
pub(super) const BOUND: &str = "bound";

/// Describes how units are sampled. `is_partitioned` indicates that some releases use only held-out units.
pub(super) fn sampling(unit: Unit, is_partitioned: bool, wording: Wording) -> String {
    let poisson = wording.pick(POISSON, stored::POISSON);
    match unit {
        Unit::Record | Unit::Person if is_partitioned => {
            format!("{poisson}; {}", wording.pick(PARTITIONED, stored::PARTITIONED))
        }
        Unit::Record | Unit::Person => poisson.to_owned(),
        Unit::Silo => EVERY_SILO.to_owned(),
    }
}

/// Returns the text that is displayed after a release's kind, to say which privacy units the release uses.
pub(super) fn part(part: Part) -> &'static str {
    match part {
        Part::All => "",
        Part::Trained => " (of units that are not held out)",
        Part::HeldOut => " (of held-out units)",
    }
}

/// Returns the caveat that must accompany the guarantee in this mode.
pub(super) fn warning(mode: Mode) -> Option<&'static str> {
    match mode {
        Mode::Central => Some(
            "This mode is a baseline for simulations: it trusts the aggregator with every \
                contribution and with the noise, and no node supports it.",
        ),
        Mode::Silo => Some(
            "The privacy unit is an agency's whole contribution. Changing one record \
                replaces one contribution with another, which counts as two units, so a record's \
                epsilon is that of a group of two.",
        ),
        _ => None,
    }
}

/// The sampling claim if the privacy unit is an agency. "none" means that there is no sampling.
const EVERY_SILO: &str = "none: every agency of the cohort takes part in every round";

pub(super) const PARTITIONED: &str = "a unit's own content determines whether it is held out for evaluation \
    or used for training, and a node leaves the job if its table changes; a release with `part` \
    uses only one of these two sets, so epsilon is the larger of the two sets' totals (parallel \
    composition)";

const POISSON: &str = "Poisson: each unit at a node is sampled independently at the release's \
    sampling rate, using a ChaCha20 generator seeded with 256 bits from the operating system; the \
    realised batch size is never published; every attempt draws a new sample";

/// Describes the mechanism. `has_room` indicates that a release's scale depends on its `room` parameter, the magnitude
/// that a coordinate must hold without clamping.
pub(super) fn mechanism(release: &Release, has_room: bool, wording: Wording) -> String {
    let parameters = &release.parameters;
    let noise = match parameters.noise {
        NoiseScope::Distributed => wording.pick(DISTRIBUTED, stored::DISTRIBUTED),
        NoiseScope::Local => wording.pick(LOCAL, stored::LOCAL),
        NoiseScope::Central => CENTRAL,
    };
    let mut text = noise.to_owned();
    if let Some(Compact { resolution }) = parameters.compact {
        let scale = format!("s = {resolution} sqrt(d) / clip");
        text = format!(
            "{}; {}",
            text.replace(WIDE_SCALE, &scale),
            wording.pick(COMPACT, stored::COMPACT)
        );
    }
    if release.step.is_some() {
        text = format!("{text}; {ROUNDED_AFTER_NOISE}");
    }
    if parameters.count_noise.is_some() {
        text = format!("{text}; {}", wording.pick(ADAPTIVE, stored::ADAPTIVE));
    }
    if parameters.exact {
        text = text.replace(ROUNDED_SUMS, wording.pick(WHOLE_NUMBERS, stored::WHOLE_NUMBERS));
    }
    if has_room {
        text = format!("{text}; {}", wording.pick(ROOM, stored::ROOM));
    }
    if parameters.fallback_survivors.is_some() {
        text = format!("{text}; {FALLBACK}");
    }
    wording.pick(format!("{text}; {NOTATION}"), text)
}

const NOTATION: &str = "notation: s is the scale, d the dimension, clip the clip norm, z the \
    noise multiplier, D the sensitivity after scaling and h the number of honest noise shares";

/// The passage of `DISTRIBUTED`, `LOCAL` and `CENTRAL` that exact encoding replaces with `WHOLE_NUMBERS`.
const ROUNDED_SUMS: &str = "contributions clipped in L2, summed, scaled by s = 100 sqrt(d) / clip, clamped, \
rounded stochastically";

/// Describes how contributions become integers in exact encoding.
const WHOLE_NUMBERS: &str = "a count of one is encoded as s, and each value in [-1, 1] is \
    separately and stochastically rounded to an integer of magnitude at most s; the integer sums \
    are clamped";

/// The scale of wide encoding, as it appears in the mechanism texts. A stored job with `compact` replaces it.
const WIDE_SCALE: &str = "s = 100 sqrt(d) / clip";

const COMPACT: &str = "training releases use compact encoding: sums are rotated with public \
    random signs and a Hadamard transform before scaling, and rotated back after unmasking; D \
    includes a joint bound on the rounding error of all coordinates, whose failure probability of \
    1e-15 per release is deducted from delta; statistics releases use wide encoding, s = 100 \
    sqrt(d) / clip";

const ROUNDED_AFTER_NOISE: &str = "a release with `step` uses compact encoding: sums are rotated \
    with public random signs and a Hadamard transform before scaling, and D allows for a relative \
    error of 1e-6 in that; after adding its noise, \
    each node rounds to the nearest multiple of `step`, which is at most sigma_local / 3, and \
    sends the number of steps; the sum of the rounded values can be simulated from the sum of \
    the unrounded ones, with an error that `tau` includes";

const ADAPTIVE: &str = "the last coordinate of a training release counts the units within the \
    clip norm, each unit adding plus or minus one half; the sensitivity includes this coordinate, \
    and the next round's clip norm is derived only from the released count";

const ROOM: &str = "a release with `room` uses a smaller s if the sum would otherwise overflow \
    when every node contributes that amount to one coordinate";

/// In this text, "between that and min_survivors" means `fallback_survivors <= t <= min_survivors`. The text needs no
/// legacy wording, because only jobs from manifest version 13 on set `fallback_survivors`.
const FALLBACK: &str = "in a release with `fallback_survivors` each attempt fixes a number t \
    between that and min_survivors, nodes use h = t - colluders, and they unmask no sum over \
    fewer than t vectors; all claims are for t = min_survivors, which is the worst case against \
    every adversary";

const LOCAL: &str = "local discrete Gaussian: contributions clipped in L2, summed, scaled by s = \
    100 sqrt(d) / clip, clamped, rounded stochastically; each node adds the full noise, an \
    independent discrete Gaussian with parameter sigma_local = z D; the sum modulo 2^lane_bits is \
    unmasked";

const CENTRAL: &str = "discrete Gaussian as if added centrally: contributions clipped in L2, summed, \
scaled by s = 100 sqrt(d) / clip, clamped, rounded stochastically; the shares of all n nodes, \
sigma_local = z D / sqrt(n) each, are in every sum that is used";

const DISTRIBUTED: &str = "distributed discrete Gaussian: contributions clipped in L2, summed, \
    scaled by s = 100 sqrt(d) / clip, clamped, rounded stochastically; each node adds an \
    independent discrete Gaussian with parameter sigma_local = z D / sqrt(h); the sum modulo \
    2^lane_bits is unmasked";

/// Describes the noise sampler. If sigma exceeds 1024, a sample is `x1 + k x2`, where `x1` and `x2` are drawn from the
/// table of a discrete Gaussian with a smaller sigma, and k is an integer stride.
pub(super) const SAMPLER: &str = "inverse-CDF table with 128-bit thresholds; above sigma 1024 the sum \
x1 + k x2 of two draws with 1 + k^2 <= sigma / 2.13";

/// Describes how floating-point error is accounted for.
pub(super) fn floating_point(parameters: &ReleaseParameters, wording: Wording) -> &'static str {
    if parameters.exact {
        wording.pick(NO_FLOATING_POINT, stored::NO_FLOATING_POINT)
    } else {
        wording.pick(FLOATING_POINT, stored::FLOATING_POINT)
    }
}

const NO_FLOATING_POINT: &str = "each value is converted to an integer before summation, and a \
    unit's contribution is bounded after that conversion; sums and noise are exact; the \
    accountant rounds upwards";

const FLOATING_POINT: &str = "norms are bounded from above and clipping factors from below; the \
    sensitivity includes the rounding error of a node's sum as eta (float_error, or the error \
    bound of a plain f64 sum of max_units_per_node terms if that is larger) and the rounding \
    error of scaling the sum as sqrt(d) 2^-20; integers and noise are exact; the accountant \
    rounds upwards";

/// Returns the limitations listed in a statement whose format version is `format`.
pub(super) fn not_covered(format: u32) -> Vec<String> {
    let wording = stored::wording_for_format(format);
    let format_specific = if format == 1 {
        [stored::TIME_IN_FORMAT_1, stored::RECORD_LIMIT_IN_FORMAT_1]
    } else {
        [wording.pick(TIME, stored::TIME), wording.pick(RECORD_LIMIT, stored::RECORD_LIMIT)]
    };
    format_specific
        .into_iter()
        .chain(wording.pick(NOT_COVERED, stored::NOT_COVERED))
        .map(str::to_owned)
        .collect()
}

const TIME: &str = "training time, insofar as it depends on anything other than the number of \
    gradients; a node computes the same number of gradients whichever units were sampled";

const RECORD_LIMIT: &str = "records beyond a node's limit of 52,428,800: above that limit, adding \
    one record displaces another";

/// The limitations of every private job. The "cell" is a record's value in the column that identifies persons.
const NOT_COVERED: [&str; 6] = [
    "the definition of a privacy unit: a record is one record of the parsed file, and a person is \
     identified by the exact text of a cell",
    "hyperparameter tuning and model selection on the same data outside this job",
    "label lists, categories, bounds and feature names, which come from the schema",
    "each node's declared number of records, the cohort, the survivors and the timing of messages",
    "a privacy unit that appears at several nodes: each appearance is protected separately",
    "other jobs on the same data: see the node's privacy budget ledger",
];

/// Returns the trust assumptions.
pub(super) fn trust(noise: NoiseScope, wording: Wording) -> Vec<&'static str> {
    match noise {
        NoiseScope::Distributed => wording.pick(TRUST, stored::TRUST).to_vec(),
        NoiseScope::Local => wording.pick(LOCAL_TRUST, stored::LOCAL_TRUST).to_vec(),
        NoiseScope::Central => CENTRAL_TRUST.to_vec(),
    }
}

const LOCAL_TRUST: [&str; 2] = [
    "the node that holds a privacy unit runs this software unmodified and keeps its randomness \
     secret",
    "no other party is trusted: the guarantee in the privacy budget ledger holds against the \
     aggregator and all other nodes",
];

const CENTRAL_TRUST: [&str; 2] = [
    "the aggregator sees contributions without noise and is trusted with them",
    "every node of the cohort contributes to every round and none colludes with anybody",
];

const TRUST: [&str; 3] = [
    "the node that holds a privacy unit runs this software unmodified and keeps its randomness \
     secret",
    "the aggregator is untrusted, as are colluding nodes up to the stated number, which is at \
     least one",
    "the non-colluding nodes in the smallest survivor set add their required noise shares",
];

/// The trust assumptions of a job without noise.
pub(super) const PLAIN_TRUST: [&str; 3] = [
    "an agency's own node runs this software unmodified and keeps its masks secret",
    "the aggregator is untrusted, as are colluding nodes up to the stated number, which is at \
     least one",
    "a party that knows all other vectors in a sum can recover the remaining agency's vector",
];

/// Cryptographic assumptions. "X25519 or ML-KEM-768" means that key agreement combines both, and is secure as long as
/// either one is.
pub(super) const CRYPTOGRAPHY: [&str; 2] = [
    "X25519 or ML-KEM-768, with HKDF-SHA-256, AES-256, Ed25519: joint advantage at most 2^-64 per job",
    "the masking protocol fails against the tolerated colluders with probability at most 2^-40 per job",
];

/// The limitations of mode `none`.
pub(super) const NONE_NOT_COVERED: [&str; 2] = [
    "anything that can be inferred from the sums or the model: there is no differential privacy",
    "differences between sums across rounds and jobs: a node's vector is hidden within a single \
     sum only",
];

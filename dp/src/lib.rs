//! Differential privacy of one job: clipping, quantisation, discrete noise, the accountant and the
//! privacy statement.
//!
//! Everything here is a pure function of public parameters, of the vector it is given and of a random generator that it
//! is given. The crate is independent of networking, clocks, files, models, cohort members and masking. Adjacency is
//! the addition or removal of one privacy unit (a record, person or agency) throughout; every guarantee is stated per
//! adversary (see [`Adversary`]).
//!
//! The order of use at a node: [`poisson_sample`] picks the units, [`sum::Accumulator`] sums their clipped contributions,
//! [`sum::BoundedSum::quantise`] turns the sum into integers, [`PreparedNoise`] adds this node's noise share and [`to_lanes`] or
//! [`to_narrow_lanes`] (the release's `lane_bits` determines which) encodes the result for secure aggregation.
//! [`JobPrivacy`] computes the privacy cost, and [`PrivacyStatement`] is the published guarantee.

pub mod account;
pub mod accountant;
mod assumptions;
mod budget;
mod clip;
mod error;
mod lanes;
mod mechanism;
mod noise;
mod poisson;
mod quantise;
mod rng;
mod rotation;
mod statement;
mod stored;
pub mod sum;
mod wording;

pub use accountant::{
    Epsilon, GaussianLimit, JobLoss, LossMechanism, ORDERS, PLD_LABEL, Price, RdpCurve,
    SampledNoise, calibrate, discrete_correction, epsilon, epsilon_for_noise, max_sampling_rate,
    max_steps, orders, pld_epsilon, subsampled_gaussian,
};
pub use assumptions::{CRYPTO_ADVANTAGE, MASKING_FAILURE};
pub use budget::{
    Accountant, Adversary, DeltaTerms, Guarantee, JobPrivacy, Part, ReleaseSeries, RunningEpsilon,
    gaussian_membership_accuracy,
};
pub use clip::{clip_in_place, norm_upper, summation_error};
pub use error::DpError;
pub use lanes::{
    from_lane_pairs, from_lanes, from_narrow_lanes, to_lane_pairs, to_lanes, to_narrow_lanes,
};
pub use mechanism::{
    Compact, Encoding, Grid, Mechanism, NoiseScope, Release, ReleaseParameters, Rounding,
    discrete_sum_tau, sample_size_bound,
};
pub use noise::{DiscreteGaussian, PreparedNoise, total_variation_bound};
pub use poisson::poisson_sample;
pub use quantise::{quantise, quantise_in_place, quantise_into_lanes, quantise_into_narrow_lanes};
pub use rng::SecretRng;
pub use rotation::Rotation;
pub use statement::{
    AdversaryClaim, Claims, Identification, Mode, ModelClaim, PrivacyStatement, ReleaseClaim,
    STATEMENT_FORMAT, SamplerClaim, Simulation, StageClaim, TABLE_BOUNDS_WARNING, Unit,
};
pub use wording::Wording;

//! Privacy accounting. The Renyi accountant provides curves at fixed integer orders, composition, conversion to
//! (epsilon, delta), noise calibration, and the epsilon, largest sampling rate or largest number of composed releases
//! for a given noise multiplier. Privacy-loss distributions provide the privacy cost (price) that a job is charged
//! against a budget ([`GaussianLimit`]) and a numerical estimate of epsilon.
//!
//! This module is independent of clip norms, scales, cohorts and nodes. Every Renyi result and every price is an upper
//! bound, because f64 rounding errors are bounded and added. The result of [`pld_epsilon`] is only an estimate.

mod calibrate;
mod convert;
mod curve;
pub(crate) mod functions;
mod gaussian;
mod log_binomial;
mod orders;
mod pld;
mod solve;

pub use calibrate::{MAX_NOISE_MULTIPLIER, MIN_NOISE_MULTIPLIER, calibrate};
pub use convert::{Epsilon, epsilon};
pub use curve::RdpCurve;
pub use gaussian::{discrete_correction, subsampled_gaussian};
pub use orders::{ORDERS, orders};
pub use pld::{GaussianLimit, JobLoss, LossMechanism, PLD_LABEL, Price, SampledNoise, pld_epsilon};
pub use solve::{epsilon_for_noise, max_sampling_rate, max_steps};

/// Name of the accountant as published in privacy statements.
pub const ACCOUNTANT_NAME: &str = "tributary-rdp-integer";
/// Version of the formulas; changes whenever a published number could change.
pub const ACCOUNTANT_VERSION: u32 = 1;

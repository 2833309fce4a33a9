//! Renyi accountant: curves at fixed integer orders, their composition, conversion to (epsilon,
//! delta), calibration of a noise multiplier and its inverses; and by privacy-loss distributions what jobs
//! cost an account ([`GaussianLimit`]), and a numerical estimate of epsilon.
//!
//! It knows formulas only: no clip norm, scale, cohort or node. Every Renyi result and every price is an
//! upper bound: rounding errors of f64 are bounded and added. What [`pld_epsilon`] gives is an estimate.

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
pub use pld::{
    GaussianLimit, LossMechanism, PLD_LABEL, Price, SampledNoise, WholeLoss, pld_epsilon,
};
pub use solve::{epsilon_for_noise, max_sampling_rate, max_steps};

/// Name of the accountant as published in statements.
pub const ACCOUNTANT_NAME: &str = "tributary-rdp-integer";
/// Version of the formulas; changes whenever a published number could change.
pub const ACCOUNTANT_VERSION: u32 = 1;

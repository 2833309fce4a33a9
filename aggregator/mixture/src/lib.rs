//! Fits a mixture model to noisy marginal counts, and draws synthetic rows from it.
//!
//! These are the only hot loops on the researcher's side of analyses. They have their own crate so that the rest of
//! `tributary-analysis-client` needs little optimisation. The crate must not depend on files, cards or reports.

mod fit;
mod random;
mod sample;

pub use fit::Mixture;
pub use random::{Discrete, Random};
pub use sample::{Sampler, Value};

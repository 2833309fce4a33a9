//! The update rule and the result of local training, whether a trainer or a researcher's module takes the steps.

/// An update rule.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Optimiser {
    /// Heavy-ball SGD: `m = momentum m + g`, `p -= learning_rate m`.
    Sgd {
        /// Learning rate.
        learning_rate: f32,
        /// Momentum in `[0, 1)`.
        momentum: f32,
    },
    /// Adam (Kingma and Ba 2015, Algorithm 1) with betas 0.9 and 0.999, epsilon 1e-8.
    Adam {
        /// Learning rate.
        learning_rate: f32,
    },
}

/// The result of local training.
#[derive(Debug, Clone, PartialEq)]
pub struct Trained {
    /// The trained parameters.
    pub parameters: Vec<f32>,
    /// The number of records that were left out.
    pub skipped: usize,
}

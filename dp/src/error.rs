//! The errors of this crate. Messages contain only public parameters, never a value computed from data.

/// An invalid or infeasible privacy computation. Messages give the parameter, its value and the remedy.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum DpError {
    /// A parameter is outside its domain.
    #[error("{name} = {value} is not allowed: it must be {requirement}")]
    Parameter {
        /// Name of the parameter.
        name: &'static str,
        /// The rejected value, as text.
        value: String,
        /// The condition that the value must meet.
        requirement: &'static str,
    },
    /// All survivors may be colluders, so no honest noise is guaranteed.
    #[error(
        "no honest noise is guaranteed: min_survivors {min_survivors} minus colluders {colluders} is below 1; raise \
         min_survivors or lower colluders"
    )]
    NoHonestNoise {
        /// Minimum number of survivors for which nodes unmask a sum.
        min_survivors: u16,
        /// The number of nodes that are assumed to collude, which is at least one.
        colluders: u16,
    },
    /// The noisy sum does not fit into lanes (the vector elements of secure aggregation) of 32 bits.
    #[error(
        "the sum over {cohort} nodes does not fit into 32-bit lanes: after the noise only {clamp} \
         integer units per node are left and {needed} are needed; lower noise_multiplier, the \
         dimension or the cohort"
    )]
    LanesOverflow {
        /// Cohort size.
        cohort: u16,
        /// Largest per-node bound on a quantised coordinate that would still fit.
        clamp: i64,
        /// Smallest useful per-node bound on a quantised coordinate.
        needed: i64,
    },
    /// No noise multiplier reaches the target epsilon. A *release* is one noisy sum, and a *fixed-noise* release is one
    /// whose noise is not calibrated to the target. The *deductions* are the parts of delta that are set aside for
    /// rounding, the noise sampler's error, masking and cryptographic failure.
    #[error(
        "epsilon {target} cannot be reached at delta {delta}: the fixed-noise releases and the deductions from delta \
         (for numerical and cryptographic error) alone cost epsilon {floor}; raise the target epsilon or the noise \
         of those releases, or use fewer of them"
    )]
    Unreachable {
        /// Target epsilon.
        target: f64,
        /// Target delta.
        delta: f64,
        /// Epsilon at the largest noise tried.
        floor: f64,
    },
    /// The deductions for the noise sampler's approximation error and for cryptographic failure exceed half of delta.
    #[error(
        "delta {delta} is used up by the deductions for noise sampler error and cryptographic failure at epsilon \
         {epsilon}; raise delta or the noise"
    )]
    DeltaExhausted {
        /// Target delta.
        delta: f64,
        /// Epsilon at which the deductions were evaluated.
        epsilon: f64,
    },
    /// A sum's bound exceeds the sensitivity for which its noise was planned. Both are public values.
    #[error(
        "the sum's bound exceeds the planned sensitivity, so nothing was sent; please report this fault"
    )]
    Unbounded,
    /// The length of a vector or curve does not match its parameters.
    #[error("{what} has {actual} entries, expected {expected}")]
    Length {
        /// Name of the vector or curve.
        what: &'static str,
        /// Entries found.
        actual: usize,
        /// Entries expected.
        expected: usize,
    },
    /// The operating system gave no randomness; nothing may be released without it.
    #[error("the operating system's random generator failed: {0}; release nothing and retry")]
    Randomness(String),
    /// A stated value differs from the one derived from its parameters.
    #[error(
        "{field} is stated as {stated} but its parameters give {derived}: do not trust the stated value"
    )]
    Mismatch {
        /// Name of the field.
        field: String,
        /// Value stated.
        stated: String,
        /// Value derived.
        derived: String,
    },
    /// A privacy statement with mode `none` has no epsilon to recompute.
    #[error("privacy mode `none` gives no differential privacy: there is no epsilon to compute")]
    NoGuarantee,
}

impl DpError {
    /// Shorthand for [`DpError::Parameter`].
    pub(crate) fn parameter(
        name: &'static str,
        value: impl ToString,
        requirement: &'static str,
    ) -> Self {
        Self::Parameter { name, value: value.to_string(), requirement }
    }
}

/// Checks that `value` is finite and in `[low, high]`.
pub(crate) fn check_range(
    name: &'static str,
    value: f64,
    low: f64,
    high: f64,
    requirement: &'static str,
) -> Result<(), DpError> {
    if value.is_finite() && value >= low && value <= high {
        return Ok(());
    }
    Err(DpError::parameter(name, value, requirement))
}

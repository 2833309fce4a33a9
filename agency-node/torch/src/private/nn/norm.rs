//! LayerNorm and RMSNorm over the last dimension.

use tch::Tensor;

use crate::private::{Init, ParameterId, Parameters, PerSampleError, Tape};

/// Layer or root-mean-square normalisation.
#[derive(Debug, Clone)]
pub enum Norm {
    /// LayerNorm: normalises to zero mean and unit variance, then scales and shifts.
    Layer {
        /// Scale `[width]`.
        weight: ParameterId,
        /// Shift `[width]`.
        bias: ParameterId,
        /// Added to the variance.
        eps: f64,
    },
    /// RMSNorm: normalises to unit root mean square, then scales.
    Rms {
        /// Scale `[width]`.
        weight: ParameterId,
        /// Added to the mean square.
        eps: f64,
    },
}

impl Norm {
    /// Creates a LayerNorm, and registers `{name}.weight` (initially ones) and `{name}.bias` (initially zeros) in
    /// `parameters`.
    ///
    /// # Errors
    /// Duplicate parameter names, or a failure of libtorch.
    pub fn layer(
        parameters: &mut Parameters,
        name: &str,
        width: i64,
        eps: f64,
    ) -> Result<Self, PerSampleError> {
        let weight = parameters.add(&format!("{name}.weight"), &[width], Init::Ones)?;
        let bias = parameters.add(&format!("{name}.bias"), &[width], Init::Zeros)?;
        Ok(Self::Layer { weight, bias, eps })
    }

    /// Creates an RMSNorm, and registers `{name}.weight` (initially ones) in `parameters`.
    ///
    /// # Errors
    /// A duplicate parameter name, or a failure of libtorch.
    pub fn rms(
        parameters: &mut Parameters,
        name: &str,
        width: i64,
        eps: f64,
    ) -> Result<Self, PerSampleError> {
        let weight = parameters.add(&format!("{name}.weight"), &[width], Init::Ones)?;
        Ok(Self::Rms { weight, eps })
    }

    /// Normalises `[B, ..., width]` over the last dimension.
    ///
    /// # Errors
    /// Shapes that do not fit, or a failure of libtorch.
    pub fn forward(&self, tape: &mut Tape<'_>, input: &Tensor) -> Result<Tensor, PerSampleError> {
        match *self {
            Self::Layer { weight, bias, eps } => tape.layer_norm(input, weight, Some(bias), eps),
            Self::Rms { weight, eps } => tape.rms_norm(input, weight, eps),
        }
    }
}

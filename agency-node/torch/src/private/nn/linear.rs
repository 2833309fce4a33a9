//! A linear layer, optionally with a low-rank adapter.

use tch::Tensor;

use crate::private::{Init, ParameterId, Parameters, PerSampleError, Tape};

/// `y = x W^T + b`, plus `scale * (x A^T) B^T` with an adapter (Hu et al. 2022, "LoRA").
#[derive(Debug, Clone)]
pub struct Linear {
    /// The weight matrix, `[out, in]`.
    pub weight: ParameterId,
    /// The bias, `[out]`.
    pub bias: Option<ParameterId>,
    /// The adapter.
    pub lora: Option<Lora>,
}

/// A low-rank adapter.
#[derive(Debug, Clone)]
pub struct Lora {
    /// The down-projection, `[rank, in]`.
    pub a: ParameterId,
    /// The up-projection, `[out, rank]`, initialised to zero.
    pub b: ParameterId,
    /// `alpha / rank`.
    pub scale: f64,
}

impl Linear {
    /// Adds `NAME.weight` and optionally `NAME.bias`, initialised uniformly between `-1 / sqrt(inputs)` and
    /// `1 / sqrt(inputs)`.
    ///
    /// # Errors
    /// Duplicate parameter names, or a failure of libtorch.
    pub fn new(
        parameters: &mut Parameters,
        name: &str,
        inputs: i64,
        outputs: i64,
        bias: bool,
    ) -> Result<Self, PerSampleError> {
        let init = Init::Uniform(1.0 / (inputs.max(1) as f64).sqrt());
        let weight = parameters.add(&format!("{name}.weight"), &[outputs, inputs], init)?;
        let bias = if bias {
            Some(parameters.add(&format!("{name}.bias"), &[outputs], init)?)
        } else {
            None
        };
        Ok(Self { weight, bias, lora: None })
    }

    /// Adds an adapter as `NAME.lora_A.weight` and `NAME.lora_B.weight` and freezes the layer's weight and bias.
    ///
    /// # Errors
    /// A rank below 1, duplicate parameter names, or a failure of libtorch.
    pub fn adapt(
        &mut self,
        parameters: &mut Parameters,
        name: &str,
        rank: i64,
        alpha: f64,
    ) -> Result<(), PerSampleError> {
        let size = parameters.value(self.weight)?.size();
        let &[outputs, inputs] = &size[..] else {
            return Err(PerSampleError::Network(format!(
                "{name} has the shape {size:?}, but an adapter needs a matrix"
            )));
        };
        let init = Init::Uniform(1.0 / (inputs as f64).sqrt());
        let a = parameters.add(&format!("{name}.lora_A.weight"), &[rank, inputs], init)?;
        let b = parameters.add(&format!("{name}.lora_B.weight"), &[outputs, rank], Init::Zeros)?;
        parameters.freeze(self.weight);
        self.bias.into_iter().for_each(|bias| parameters.freeze(bias));
        self.lora = Some(Lora { a, b, scale: alpha / rank as f64 });
        Ok(())
    }

    /// Maps `[B, ..., in]` to `[B, ..., out]`, where `B` is the batch size.
    ///
    /// # Errors
    /// Shapes that do not fit, or a failure of libtorch.
    pub fn forward(&self, tape: &mut Tape<'_>, input: &Tensor) -> Result<Tensor, PerSampleError> {
        let output = tape.linear(input, self.weight, self.bias)?;
        let Some(Lora { a, b, scale }) = self.lora else { return Ok(output) };
        let low_rank = tape.linear(input, a, None)?;
        let adapted = tape.linear(&low_rank, b, None)?;
        Ok(output.f_add(&adapted.f_mul_scalar(scale)?)?)
    }
}

//! The tape records each operation that has trainable parameters, together with its input and output.
//!
//! Layers and networks are written against the methods here and in [`super::nn`]; operations without parameters are
//! plain tensor operations. This module is independent of gradient norms and privacy units.

use tch::Tensor;

use super::ops::{Op, affine, conv, convolution, embedding, linear};
use super::{ParameterId, Parameters, PerSampleError};
use crate::frozen_cache::FrozenCache;

/// The interface that private training requires of a network.
pub trait Network: Sync {
    /// The loss of each row, `[B]`, without any mean or sum over rows. Every value that is computed for a row of the
    /// batch must depend only on that row's inputs.
    ///
    /// # Errors
    /// Inputs that do not fit, or a failure of libtorch.
    fn losses(&self, tape: &mut Tape<'_>, inputs: &[Tensor]) -> Result<Tensor, PerSampleError>;

    /// Returns the cache of the frozen layers' outputs, if the network has frozen layers.
    fn cache(&self) -> Option<&FrozenCache> {
        None
    }
}

/// The purpose of a forward pass.
enum Mode {
    /// Inference, without gradients.
    Plain,
    /// Ordinary gradients, with an autograd leaf for each parameter.
    Differentiable(Vec<Tensor>),
    /// Per-row gradients, for which operations are recorded.
    Recording,
}

/// A recorded operation with its parameters, input and output (before any activation function).
pub(crate) struct RecordedOp {
    pub(crate) op: Op,
    pub(crate) weight: Option<ParameterId>,
    pub(crate) bias: Option<ParameterId>,
    pub(crate) input: Tensor,
    pub(crate) output: Tensor,
}

/// One forward pass over a batch. In shapes, `B` is the batch's number of rows.
pub struct Tape<'a> {
    parameters: &'a Parameters,
    rows: i64,
    mode: Mode,
    records: Vec<RecordedOp>,
}

impl<'a> Tape<'a> {
    /// A pass that computes values only, for predictions.
    pub fn plain(parameters: &'a Parameters) -> Self {
        Self { parameters, rows: 0, mode: Mode::Plain, records: Vec::new() }
    }

    /// A pass for ordinary gradients with respect to the trainable parameters.
    pub(crate) fn differentiable(parameters: &'a Parameters) -> Result<Self, PerSampleError> {
        let leaf = |(id, _, value): (ParameterId, &str, &Tensor)| {
            let leaf = value.f_detach()?;
            leaf.f_set_requires_grad(parameters.is_trainable(id))
        };
        let leaves = parameters.all().map(leaf).collect::<Result<_, _>>()?;
        Ok(Self { mode: Mode::Differentiable(leaves), ..Self::plain(parameters) })
    }

    /// A pass over `rows` rows whose operations are recorded.
    pub(crate) fn recording(parameters: &'a Parameters, rows: i64) -> Self {
        Self { parameters, rows, mode: Mode::Recording, records: Vec::new() }
    }

    /// The parameters of the network.
    pub fn parameters(&self) -> &'a Parameters {
        self.parameters
    }

    /// `y = x W^T + b`: x `[B, ..., in]`, weight `[out, in]`, bias `[out]`.
    ///
    /// # Errors
    /// Shapes that do not fit, or a failure of libtorch.
    pub fn linear(
        &mut self,
        input: &Tensor,
        weight: ParameterId,
        bias: Option<ParameterId>,
    ) -> Result<Tensor, PerSampleError> {
        let (w, b) = (self.value(weight)?, self.optional(bias)?);
        let output = linear::forward(input, &w, b.as_ref(), self.parameters.matmul_kind())?;
        self.record(Op::Linear, input, &output, Some(weight), bias)?;
        Ok(output)
    }

    /// A linear map that a recurrent layer applies to its own states, `y_t = offset_t + b + state_t W^T`, recorded once for
    /// all time steps. `offsets` is `[B, ..., out]`.
    ///
    /// `run` receives `offsets + b`, which it must use only in that sum, and `W`. It returns the layer's result, and the
    /// states that it has multiplied, `[B, ..., in]`.
    ///
    /// # Errors
    /// Those of `run`, shapes that do not fit, or a failure of libtorch.
    pub fn recurrence(
        &mut self,
        offsets: &Tensor,
        (weight, bias): (ParameterId, Option<ParameterId>),
        run: impl FnOnce(&Tensor, &Tensor) -> Result<(Tensor, Tensor), PerSampleError>,
    ) -> Result<Tensor, PerSampleError> {
        let shifted = match self.optional(bias)? {
            Some(bias) => offsets.f_add(&bias)?,
            None => offsets.f_alias()?,
        };
        // `shifted` has the gradient of `y`. It must be on the tape before the states are known.
        let index = self.records.len();
        self.record(Op::Linear, &shifted, &shifted, Some(weight), bias)?;
        let (result, states) = run(&shifted, &self.value(weight)?)?;
        if let Some(record) = self.records.get_mut(index) {
            record.input = states.f_detach()?;
        }
        Ok(result)
    }

    /// Convolution: x `[B, C, H, W]`, weight `[out, C, kernel, kernel]`, bias `[out]`.
    ///
    /// # Errors
    /// Shapes that do not fit, or a failure of libtorch.
    pub fn conv2d(
        &mut self,
        input: &Tensor,
        weight: ParameterId,
        bias: Option<ParameterId>,
        geometry: conv::Geometry,
    ) -> Result<Tensor, PerSampleError> {
        let (w, b) = (self.value(weight)?, self.optional(bias)?);
        if matches!(self.mode, Mode::Recording) && !input.requires_grad() {
            // No input gradient is needed, so one unfolded input serves both the forward pass and the weight gradient.
            let unfolded = conv::unfold(input, &w.size(), geometry)?;
            let output = conv::forward_unfolded(&unfolded, &w, b.as_ref())?;
            self.record(Op::Linear, &unfolded, &output, Some(weight), bias)?;
            return conv::as_image(&output, &conv::output_size(input, &w.size(), geometry)?);
        }
        let output = conv::forward(input, &w, b.as_ref(), geometry)?;
        let kernel = w.size();
        self.record(Op::Conv { geometry, kernel }, input, &output, Some(weight), bias)?;
        Ok(output)
    }

    /// Convolution in one to three dimensions with `n` images per row: x `[B, n, channels, ..]`, weight
    /// `[out, channels / groups, ..]` or, for a transposed convolution, `[channels, out / groups, ..]`, bias `[out]`.
    ///
    /// # Errors
    /// Shapes that do not fit, or a failure of libtorch.
    pub fn convolution(
        &mut self,
        input: &Tensor,
        weight: ParameterId,
        bias: Option<ParameterId>,
        convolution: &convolution::Convolution,
    ) -> Result<Tensor, PerSampleError> {
        let (w, b) = (self.value(weight)?, self.optional(bias)?);
        let output = convolution::forward(input, &w, b.as_ref(), convolution)?;
        let op = Op::Convolution { convolution: convolution.clone(), kernel: w.size() };
        self.record(op, input, &output, Some(weight), bias)?;
        Ok(output)
    }

    /// Looks up embeddings: indices `[B, ...]` (i64, each below `V`) in a table `[V, width]` give `[B, ..., width]`.
    ///
    /// # Errors
    /// An index that the table does not have, or a failure of libtorch.
    pub fn embedding(
        &mut self,
        indices: &Tensor,
        weight: ParameterId,
    ) -> Result<Tensor, PerSampleError> {
        let output = embedding::forward(indices, &self.value(weight)?, false)?;
        self.record(Op::Embedding, indices, &output, Some(weight), None)?;
        Ok(output)
    }

    /// As [`Self::embedding`], for a table that may be much larger than the rest of its network. In main memory, an
    /// ordinary backward pass then yields only the rows that were read.
    ///
    /// # Errors
    /// As [`Self::embedding`].
    pub fn sparse_embedding(
        &mut self,
        indices: &Tensor,
        weight: ParameterId,
    ) -> Result<Tensor, PerSampleError> {
        let is_sparse = !self.parameters.device().is_cuda();
        let output = embedding::forward(indices, &self.value(weight)?, is_sparse)?;
        self.record(Op::Embedding, indices, &output, Some(weight), None)?;
        Ok(output)
    }

    /// Layer normalisation over the last dimension, with scale and shift `[width]`.
    ///
    /// # Errors
    /// Shapes that do not fit, or a failure of libtorch.
    pub fn layer_norm(
        &mut self,
        input: &Tensor,
        weight: ParameterId,
        bias: Option<ParameterId>,
        eps: f64,
    ) -> Result<Tensor, PerSampleError> {
        let (w, b) = (self.value(weight)?, self.optional(bias)?);
        let output = affine::layer_norm(input, Some(&w), b.as_ref(), eps)?;
        self.record(Op::LayerNorm { eps }, input, &output, Some(weight), bias)?;
        Ok(output)
    }

    /// Root-mean-square normalisation over the last dimension, with scale `[width]`.
    ///
    /// # Errors
    /// Shapes that do not fit, or a failure of libtorch.
    pub fn rms_norm(
        &mut self,
        input: &Tensor,
        weight: ParameterId,
        eps: f64,
    ) -> Result<Tensor, PerSampleError> {
        let normed = affine::rms_norm(input, eps)?;
        let output = normed.f_mul(&self.value(weight)?)?;
        self.record(Op::Scale, &normed, &output, Some(weight), None)?;
        Ok(output)
    }

    /// Computes `x w + b` elementwise over the last dimension. The scale `w` and the shift `b` may have any shape, if
    /// their element count equals the size of that dimension.
    ///
    /// # Errors
    /// Shapes that do not fit, or a failure of libtorch.
    pub fn scale(
        &mut self,
        input: &Tensor,
        weight: Option<ParameterId>,
        bias: Option<ParameterId>,
    ) -> Result<Tensor, PerSampleError> {
        let (w, b) = (self.optional(weight)?, self.optional(bias)?);
        let scaled = match w {
            Some(weight) => input.f_mul(&weight.f_flatten(0, -1)?)?,
            None => input.shallow_clone(),
        };
        let output = match b {
            Some(bias) => scaled.f_add(&bias.f_flatten(0, -1)?)?,
            None => scaled,
        };
        self.record(Op::Scale, input, &output, weight, bias)?;
        Ok(output)
    }

    /// Broadcasts a parameter to `[rows, ..]`.
    ///
    /// # Errors
    /// A failure of libtorch.
    pub fn broadcast_parameter(
        &mut self,
        weight: ParameterId,
        rows: i64,
    ) -> Result<Tensor, PerSampleError> {
        let value = self.value(weight)?;
        let size: Vec<i64> = [rows].into_iter().chain(value.size()).collect();
        let output = value.f_unsqueeze(0)?.f_expand(size, false)?;
        self.record(Op::Copy, &value, &output, Some(weight), None)?;
        Ok(output)
    }

    /// Returns the recorded operations in execution order.
    pub(crate) fn into_records(self) -> Vec<RecordedOp> {
        self.records
    }

    /// Returns the autograd leaves of a [`Tape::differentiable`] pass: one per trainable parameter, in the parameters'
    /// order.
    pub(crate) fn leaves(&self) -> Vec<Tensor> {
        match &self.mode {
            Mode::Differentiable(leaves) => {
                { leaves.iter().filter(|leaf| leaf.requires_grad()).map(Tensor::shallow_clone) }
                    .collect()
            }
            Mode::Plain | Mode::Recording => Vec::new(),
        }
    }

    fn value(&self, id: ParameterId) -> Result<Tensor, PerSampleError> {
        let value = self.parameters.value(id)?;
        Ok(match &self.mode {
            Mode::Differentiable(leaves) => leaves.get(id.index()).unwrap_or(value),
            Mode::Plain | Mode::Recording => value,
        }
        .shallow_clone())
    }

    fn optional(&self, id: Option<ParameterId>) -> Result<Option<Tensor>, PerSampleError> {
        id.map(|id| self.value(id)).transpose()
    }

    /// Records an operation if this pass computes per-row gradients and the operation has a trainable parameter.
    fn record(
        &mut self,
        op: Op,
        input: &Tensor,
        output: &Tensor,
        weight: Option<ParameterId>,
        bias: Option<ParameterId>,
    ) -> Result<(), PerSampleError> {
        if !matches!(self.mode, Mode::Recording) {
            return Ok(());
        }
        let trained = |id: &ParameterId| self.parameters.is_trainable(*id);
        let (weight, bias) = (weight.filter(trained), bias.filter(trained));
        if weight.is_none() && bias.is_none() {
            return Ok(());
        }
        if output.size().first() != Some(&self.rows) {
            let (rows, size) = (self.rows, output.size());
            let message = format!(
                "an operation produced the shape {size:?}, but the first dimension must be the batch size {rows}"
            );
            return Err(PerSampleError::Network(message));
        }
        if !output.requires_grad() {
            // Make the output an autograd leaf, so that all later operations are part of the graph.
            let _ = output.f_set_requires_grad(true)?;
        }
        let (input, output) = (input.f_detach()?, output.shallow_clone());
        self.records.push(RecordedOp { op, weight, bias, input, output });
        Ok(())
    }
}

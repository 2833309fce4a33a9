//! The independence probe, which tests whether this machine computes a microbatch's rows independently for a given
//! network.
//!
//! The sensitivity bound requires a privacy unit's gradient to be bit-identical whichever other rows are in the
//! microbatch, and at any position in the microbatch. libtorch guarantees neither. Its kernels choose code paths by
//! tensor shape and processor type, not by the tensors' values, so a few rows at several positions are representative.

use tch::{Kind, Tensor};

use super::gradient::{gradients, row_forms};
use super::ops::GradientForm;
use super::sums::Sums;
use super::{Network, Parameters, PerSampleError};

/// Number of positions tested, evenly spaced over the microbatch.
const PROBED_SLOTS: usize = 5;

/// The result of [`probe_independence`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Independence {
    /// Whether a row's result is bit-identical regardless of the other rows. Private training requires this.
    pub of_other_rows: bool,
    /// Whether a row's result is also independent of its position (slot) in the microbatch. Private training with
    /// several rows per microbatch requires this too, because adding a privacy unit shifts the positions of the later
    /// ones.
    pub of_position: bool,
    /// Whether a compared row's gradient was finite and not zero. Zeros and NaNs are equal however they are computed, so
    /// the other two fields show nothing without this.
    pub is_conclusive: bool,
}

/// Compares the factored form (`GradientForm`) and the norm of a row's gradient bit for bit: among other rows, among
/// copies of itself, and at different positions. `inputs` must hold at least two distinct rows of the same shape as in
/// training, which are repeated to fill `microbatch` rows.
///
/// # Errors
/// Fewer than two rows in `inputs` or in the microbatch, inputs that do not fit the network, or a failure of libtorch.
pub fn probe_independence(
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &[Tensor],
    microbatch: usize,
) -> Result<Independence, PerSampleError> {
    let rows = inputs.first().and_then(|input| input.size().first().copied()).unwrap_or(0);
    if rows < 2 || microbatch < 2 {
        return Err(PerSampleError::Examples("the probe needs at least two rows".into()));
    }
    let gradient_factors =
        |row_at_slot: &dyn Fn(usize) -> i64| -> Result<Vec<Tensor>, PerSampleError> {
            let order: Vec<i64> = (0..microbatch).map(row_at_slot).collect();
            let order = Tensor::f_from_slice(&order)?.f_to(parameters.device())?;
            let batch: Result<Vec<_>, _> =
                inputs.iter().map(|input| input.f_index_select(0, &order)).collect();
            let batch = batch?;
            let mut factors = flattened(row_forms(network, parameters, &batch, microbatch)?)?;
            // Also compare the norms, which determine the clip factors.
            let mut norms = Vec::with_capacity(microbatch);
            let mut gradients = gradients(network, parameters, &batch, microbatch)?;
            gradients.add_to(&mut Sums::zeros(parameters), |_, squared| {
                norms.push(squared);
                None
            })?;
            factors.push(Tensor::f_from_slice(&norms)?.f_view([-1, 1])?);
            Ok(factors)
        };
    let mixed = gradient_factors(&|slot| slot as i64 % rows)?;
    let mut independence =
        Independence { of_other_rows: true, of_position: true, is_conclusive: false };
    for trial in 0..PROBED_SLOTS {
        let slot = trial * (microbatch - 1) / (PROBED_SLOTS - 1);
        let row = slot as i64 % rows;
        let copies = gradient_factors(&|_| row)?;
        if let Some(norms) = mixed.last() {
            let squared = norms.f_double_value(&[slot as i64, 0])?;
            independence.is_conclusive |= squared.is_finite() && squared > 0.0;
        }
        for (mixed, copies) in mixed.iter().zip(&copies) {
            let slot_values = mixed.f_narrow(0, slot as i64, 1)?;
            independence.of_other_rows &=
                same_bits(&slot_values, &copies.f_narrow(0, slot as i64, 1)?)?;
            independence.of_position &= same_bits(&slot_values.f_expand_as(copies)?, copies)?;
        }
    }
    Ok(independence)
}

/// Flattens each factor of each gradient to `[rows, n]`.
fn flattened(
    forms: Vec<(super::ParameterId, GradientForm)>,
) -> Result<Vec<Tensor>, PerSampleError> {
    let mut factors = Vec::new();
    for (_, form) in forms {
        let parts = match form {
            GradientForm::Outer { left, right } => vec![left, right],
            GradientForm::Windowed { left, right } => vec![left, right.images],
            GradientForm::Table { values, .. } | GradientForm::Vector { values } => vec![values],
        };
        for part in parts {
            factors.push(part.f_flatten(1, -1)?);
        }
    }
    Ok(factors)
}

/// Compares bit patterns, so there is no tolerance and NaNs are compared too.
fn same_bits(a: &Tensor, b: &Tensor) -> Result<bool, PerSampleError> {
    let kind = if a.kind() == Kind::Double { Kind::Int64 } else { Kind::Int };
    let bits = |t: &Tensor| t.f_contiguous()?.f_view_dtype(kind);
    Ok(bits(a)?.f_equal(&bits(b)?)?)
}

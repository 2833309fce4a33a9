//! Each privacy unit's gradient with respect to one parameter tensor, computed for a few units at a time and held until
//! their clip factors (weights) are known.
//!
//! The gradients of all uses of a parameter are summed before the norm is taken. If a parameter is used at several
//! sequence or image positions, its gradient is materialised in f32, and the norm is taken of exactly the values that
//! are later added. Rounding therefore cannot bypass clipping. The caller computes the clip factors.

mod matrix;
mod product;
mod table;
mod vector;
mod windowed;

use std::ops::Range;

use tch::Tensor;

use super::PerSampleError;
use super::ops::GradientForm;
use matrix::Matrix;
use product::Product;
use table::Table;
use vector::Vector;
use windowed::Windowed;

/// Gradients of the units of a microbatch with respect to one parameter.
pub(crate) trait UnitGradients {
    /// Number of gradient values that `compute` materialises per unit.
    fn values_per_unit(&self) -> usize;

    /// Computes the gradients of `units`, replacing the previous ones, and adds an upper bound on each unit's squared
    /// L2 norm, up to f64 rounding, to `squared`. The bound is non-finite if any gradient value is non-finite. `gaps`
    /// marks those of `units` whose results are not needed.
    fn compute(
        &mut self,
        units: Range<usize>,
        gaps: &[bool],
        squared: &mut [f64],
    ) -> Result<(), PerSampleError>;

    /// Adds the gradients from the last `compute`, times the units' clip factors (`weights`), to `sum`, the parameter
    /// tensor's part of the flat gradient sum. A unit whose weight is `None` adds nothing, even if its gradient is
    /// non-finite.
    fn add(&mut self, weights: &[Option<f64>], sum: &mut [f64]);
}

/// Merges the factored gradients from all uses of one parameter. `forms` must not be empty.
pub(crate) fn merge(forms: Vec<GradientForm>) -> Result<Box<dyn UnitGradients>, PerSampleError> {
    let (mut lefts, mut rights) = (Vec::new(), Vec::new());
    let (mut indices, mut values) = (Vec::new(), Vec::new());
    let mut vectors = Vec::new();
    let has_one_use = forms.len() == 1;
    for form in forms {
        match form {
            GradientForm::Windowed { left, right } if has_one_use && left.size()[1] > 1 => {
                return Ok(Box::new(Windowed::new(left, right)?));
            }
            GradientForm::Windowed { left, right } => {
                lefts.push(left);
                rights.push(right.unfold()?);
            }
            GradientForm::Outer { left, right } => {
                lefts.push(left);
                rights.push(right);
            }
            GradientForm::Table { indices: i, values: v } => {
                indices.push(i);
                values.push(v);
            }
            GradientForm::Vector { values } => vectors.push(values),
        }
    }
    let outer =
        if lefts.is_empty() { None } else { Some((concatenate(lefts)?, concatenate(rights)?)) };
    let table = if indices.is_empty() {
        None
    } else {
        Some(Table::new(&concatenate(indices)?, concatenate(values)?)?)
    };
    let vector = if vectors.is_empty() { None } else { Some(concatenate(vectors)?) };
    match (outer, table, vector) {
        (None, None, Some(values)) => Ok(Box::new(Vector::new(&values)?)),
        (Some((left, right)), None, None) if left.size()[1] == 1 => {
            Ok(Box::new(Product::new(&left, &right)?))
        }
        (Some((left, right)), table, None) => Ok(Box::new(Matrix::new(left, right, table)?)),
        (None, Some(table), None) => Ok(Box::new(table)),
        _ => Err(PerSampleError::Network("a parameter is used in incompatible ways".into())),
    }
}

/// Concatenates the terms of several uses along the position dimension.
fn concatenate(parts: Vec<Tensor>) -> Result<Tensor, PerSampleError> {
    match <[Tensor; 1]>::try_from(parts) {
        Ok([one]) => Ok(one),
        Err(parts) => Ok(Tensor::f_cat(&parts, 1)?),
    }
}

/// Copies the f32 values of the given units into `out`.
fn copy_units(
    values: &Tensor,
    units: &Range<usize>,
    out: &mut Vec<f32>,
) -> Result<(), PerSampleError> {
    let part = values.f_narrow(0, units.start as i64, units.len() as i64)?;
    let length = part.numel();
    out.resize(length, 0.0);
    Ok(part.f_copy_data(out, length)?)
}

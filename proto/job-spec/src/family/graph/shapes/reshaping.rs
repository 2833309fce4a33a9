//! Computes and validates the output shapes of the element-wise and reshaping steps (operations) of a custom network.

use super::super::step::{
    Argsort, Cat, Combine, Constant, Dropout, Expand, Fill, Filling, Function, Gather, Map,
    Permute, Reduce, Reshape, Slice, Softmax,
};
use super::{Scope, ShapeResult, checked_shape, element_count};

pub(super) fn map(step: &Map, scope: &Scope<'_>) -> ShapeResult {
    check_finite("with", &step.with)?;
    // The minimum and maximum number of constants that the function takes in `with`.
    let (min, max) = match step.f {
        Function::Clamp => (1, 2),
        Function::Pow => (1, 1),
        Function::Elu | Function::LeakyRelu => (0, 1),
        _ => (0, 0),
    };
    let given = step.with.len();
    if !(min..=max).contains(&given) {
        let wanted = if min == max { min.to_string() } else { format!("{min} or {max}") };
        return Err(format!(
            "`with` has length {given}, but this function requires length {wanted}"
        ));
    }
    Ok(scope.shape(step.x)?.to_vec())
}

pub(super) fn dropout(step: &Dropout, scope: &Scope<'_>) -> ShapeResult {
    if !(0.0..1.0).contains(&step.share) {
        return Err(format!("the dropout rate is {}: must be at least 0 and below 1", step.share));
    }
    Ok(scope.shape(step.x)?.to_vec())
}

pub(super) fn softmax(step: &Softmax, scope: &Scope<'_>) -> ShapeResult {
    let shape = scope.shape(step.x)?;
    dimension_size(shape, step.dim)?;
    Ok(shape.to_vec())
}

pub(super) fn gather(step: &Gather, scope: &Scope<'_>) -> ShapeResult {
    let (x, index) = (scope.shape(step.x)?, scope.shape(step.index)?);
    check_positions(x, step.dim)?;
    let mut sizes = x.iter().zip(index).enumerate();
    if x.len() != index.len() || sizes.any(|(dim, (a, b))| a != b && dim != step.dim as usize) {
        return Err(format!(
            "{x:?} and {index:?} may differ only in the size of dimension {}",
            step.dim
        ));
    }
    Ok(index.to_vec())
}

pub(super) fn argsort(step: &Argsort, scope: &Scope<'_>) -> ShapeResult {
    let shape = scope.shape(step.x)?;
    check_positions(shape, step.dim)?;
    Ok(shape.to_vec())
}

/// Checks that f32 represents every position along a dimension exactly.
fn check_positions(shape: &[u64], dim: u32) -> Result<(), String> {
    const MAX_POSITIONS: u64 = 1 << f32::MANTISSA_DIGITS;
    if dimension_size(shape, dim)? > MAX_POSITIONS {
        return Err(format!(
            "dimension {dim} of {shape:?} has more than {MAX_POSITIONS} positions"
        ));
    }
    Ok(())
}

pub(super) fn combine(step: &Combine, scope: &Scope<'_>) -> ShapeResult {
    let x = scope.shape(step.x)?;
    match (step.y, step.number) {
        (Some(y), None) => broadcast(x, scope.shape(y)?),
        (None, Some(number)) => check_finite("number", &[number]).map(|()| x.to_vec()),
        _ => Err("needs one right operand: give exactly one of `y` and `number`".to_owned()),
    }
}

pub(super) fn fill(step: &Fill, scope: &Scope<'_>) -> ShapeResult {
    let shape = broadcast(scope.shape(step.x)?, scope.shape(step.mask)?)?;
    match (step.y, step.number) {
        (Some(y), None) => broadcast(&shape, scope.shape(y)?),
        (None, Some(Filling::Number(number))) => check_finite("number", &[number]).map(|()| shape),
        (None, Some(Filling::Word(_))) => Ok(shape),
        _ => Err("needs one fill value: give exactly one of `y` and `number`".to_owned()),
    }
}

pub(super) fn reshape(step: &Reshape, scope: &Scope<'_>) -> ShapeResult {
    let (from, to) = (scope.shape(step.x)?, checked_shape(&step.to)?);
    if element_count(from) == element_count(&to) {
        Ok(to)
    } else {
        Err(format!("{from:?} and {to:?} have different numbers of elements"))
    }
}

pub(super) fn expand(step: &Expand, scope: &Scope<'_>) -> ShapeResult {
    let (from, to) = (scope.shape(step.x)?, checked_shape(&step.to)?);
    match broadcast(from, &to) {
        Ok(both) if both == to => Ok(to),
        _ => Err(format!("{from:?} cannot be expanded to {to:?}: only sizes of 1 can be repeated")),
    }
}

pub(super) fn permute(step: &Permute, scope: &Scope<'_>) -> ShapeResult {
    let shape = scope.shape(step.x)?;
    let mut sorted_dims = step.to.clone();
    sorted_dims.sort_unstable();
    if !sorted_dims.iter().copied().eq(0..shape.len() as u32) {
        return Err(format!("`to` must name each dimension of {shape:?} once, counted from 0"));
    }
    step.to.iter().map(|dim| dimension_size(shape, *dim)).collect()
}

pub(super) fn slice(step: &Slice, scope: &Scope<'_>) -> ShapeResult {
    let mut shape = scope.shape(step.x)?.to_vec();
    let size = dimension_size(&shape, step.dim)?;
    let (from, to) = (u64::from(step.from), u64::from(step.to));
    let length = to.checked_sub(from).filter(|length| *length > 0 && to <= size);
    let Some(length) = length.filter(|_| step.step > 0) else {
        return Err(format!(
            "invalid slice {from}..{to} with step {} of a dimension of size {size}: `from` must be below `to`, `to` \
             at most the size, and `step` at least 1",
            step.step
        ));
    };
    if let Some(size) = shape.get_mut(step.dim as usize) {
        *size = length.div_ceil(step.step.into());
    }
    Ok(shape)
}

pub(super) fn cat(step: &Cat, scope: &Scope<'_>) -> ShapeResult {
    let Some((first, others)) = step.x.split_first() else {
        return Err("`x` must list at least one value to concatenate".to_owned());
    };
    let (mut output_shape, cat_dim) = (scope.shape(*first)?.to_vec(), step.dim as usize);
    let mut sum = dimension_size(&output_shape, step.dim)?;
    for other in others {
        let shape = scope.shape(*other)?;
        let pairs = shape.iter().zip(&output_shape).enumerate();
        let mut mismatches = pairs.filter(|(dim, (a, b))| a != b && *dim != cat_dim);
        if shape.len() != output_shape.len() || mismatches.next().is_some() {
            return Err(format!(
                "{output_shape:?} and {shape:?} may differ only in the size of dimension {cat_dim}"
            ));
        }
        let new_sum = sum.checked_add(dimension_size(shape, step.dim)?);
        sum = new_sum.ok_or("the output has too many elements")?;
    }
    if let Some(size) = output_shape.get_mut(cat_dim) {
        *size = sum;
    }
    Ok(output_shape)
}

pub(super) fn reduce(step: &Reduce, scope: &Scope<'_>) -> ShapeResult {
    let mut shape = scope.shape(step.x)?.to_vec();
    let mut sorted_dims = step.dims.clone();
    sorted_dims.sort_unstable();
    sorted_dims.dedup();
    if step.dims.is_empty() || sorted_dims.len() != step.dims.len() {
        return Err("`dims` must name at least one dimension, and each once".to_owned());
    }
    for dim in sorted_dims {
        dimension_size(&shape, dim)?;
        if let Some(size) = shape.get_mut(dim as usize) {
            *size = 1;
        }
    }
    Ok(shape)
}

pub(super) fn constant(step: &Constant) -> ShapeResult {
    check_finite("values", &step.values)?;
    let (shape, given) = (checked_shape(&step.shape)?, step.values.len() as u64);
    if given == 1 || element_count(&shape) == Some(given) {
        Ok(shape)
    } else {
        Err(format!(
            "{given} numbers do not match the shape {shape:?}: give one per element, or a single number for all elements"
        ))
    }
}

/// Broadcasts two shapes. From the last dimension backwards, the two sizes must be equal, or one of them must be 1 or
/// absent.
pub(super) fn broadcast(a: &[u64], b: &[u64]) -> ShapeResult {
    let dimensions = a.len().max(b.len());
    let padded = |shape: &[u64]| {
        let missing = dimensions - shape.len();
        std::iter::repeat_n(1, missing).chain(shape.iter().copied()).collect::<Vec<u64>>()
    };
    let pairs = padded(a).into_iter().zip(padded(b));
    let size = |(a, b): (u64, u64)| match (a, b) {
        _ if a == b => Some(a),
        (1, size) | (size, 1) => Some(size),
        _ => None,
    };
    pairs.map(size).collect::<Option<_>>().ok_or_else(|| {
        format!(
            "{a:?} and {b:?} cannot be broadcast: starting from the last dimension, sizes must be equal or 1"
        )
    })
}

/// Returns the size of dimension `dim`, or an error if the shape has no such dimension.
fn dimension_size(shape: &[u64], dim: u32) -> Result<u64, String> {
    let size = shape.get(dim as usize).copied();
    size.ok_or_else(|| format!("{shape:?} has no dimension {dim}: dimensions are counted from 0"))
}

/// Rejects infinity and NaN, which TOML allows and JSON does not.
pub(super) fn check_finite(name: &str, numbers: &[f64]) -> Result<(), String> {
    match numbers.iter().find(|number| !number.is_finite()) {
        Some(number) => Err(format!("`{name}` must be finite, but contains {number}")),
        None => Ok(()),
    }
}

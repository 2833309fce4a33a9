//! Shape rules for matrix products, embeddings, attention, recurrent layers and normalisation.

use super::super::step::{Attention, Cell, Embedding, Linear, Matmul, Norm, NormOver, Recurrent};
use super::reshaping::{broadcast, check_finite};
use super::{Scope, ShapeResult, concat_shapes};

pub(super) fn linear(step: &Linear, scope: &Scope<'_>) -> ShapeResult {
    let (x, weight) = (scope.shape(step.x)?, scope.tensor(&step.weight)?);
    let ([batch_dims @ .., width], [out, in_features]) = (x, weight) else {
        return Err(format!(
            "needs an input of shape [.., in] and a weight of shape [out, in], not {x:?} and {weight:?}"
        ));
    };
    if width != in_features {
        return Err(format!(
            "a weight of {weight:?} expects {in_features} input features, but the last dimension of {x:?} is {width}"
        ));
    }
    scope.check_tensors([&step.bias], &[*out])?;
    Ok(concat_shapes(batch_dims, &[*out]))
}

pub(super) fn norm(step: &Norm, scope: &Scope<'_>) -> ShapeResult {
    if !(step.eps.is_finite() && step.eps >= 0.0) {
        return Err(format!("`eps` is {}: must be non-negative", step.eps));
    }
    let x = scope.shape(step.x)?;
    let affine_shape = match (step.kind, step.groups) {
        (NormOver::Group, Some(groups)) => {
            let [_, channels, ..] = x else {
                return Err(format!("the input has shape {x:?}, expected [n, channels, ..]"));
            };
            if !channels.is_multiple_of(groups.into()) {
                return Err(format!(
                    "{channels} channels cannot be split into {groups} equal groups"
                ));
            }
            if step.dims != 1 {
                return Err("`dims` is for `layer` and `rms` norms only: remove `dims`".to_owned());
            }
            std::slice::from_ref(channels)
        }
        (NormOver::Group, None) => {
            return Err("`groups` is missing: set it (to the channel count for an instance norm)"
                .to_owned());
        }
        (NormOver::Layer | NormOver::Rms, Some(_)) => {
            return Err("`groups` is for `group` norms only: remove `groups`".to_owned());
        }
        (NormOver::Layer | NormOver::Rms, None) => {
            let first = x.len().checked_sub(step.dims as usize).filter(|_| step.dims > 0);
            first.and_then(|first| x.get(first..)).ok_or_else(|| {
                format!(
                    "`dims` is {}: must be from 1 to the {} dimensions of {x:?}",
                    step.dims,
                    x.len()
                )
            })?
        }
    };
    if step.kind == NormOver::Rms && step.bias.is_some() {
        return Err("an RMS norm has no `bias`: leave it out".to_owned());
    }
    scope.check_tensors([&step.weight, &step.bias], affine_shape)?;
    Ok(x.to_vec())
}

pub(super) fn embedding(step: &Embedding, scope: &Scope<'_>) -> ShapeResult {
    let (x, weight) = (scope.shape(step.x)?, scope.tensor(&step.weight)?);
    let [rows, width] = weight else {
        return Err(format!("`weight` has shape {weight:?}, expected [rows, width]"));
    };
    let needed = scope.embedding_rows(step.x).unwrap_or_default();
    if *rows < needed {
        return Err(format!("the embedding table needs {needed} rows, but has {rows}"));
    }
    Ok(concat_shapes(x, &[*width]))
}

pub(super) fn matmul(step: &Matmul, scope: &Scope<'_>) -> ShapeResult {
    let (x, y) = (scope.shape(step.x)?, scope.shape(step.y)?);
    let ([batch_dims @ .., n, k], [y_batch_dims @ .., y_rows, m]) = (x, y) else {
        return Err(format!(
            "needs operands of shapes [.., n, k] and [.., k, m], not {x:?} and {y:?}"
        ));
    };
    if k != y_rows {
        return Err(format!(
            "inner dimensions differ: {x:?} has {k} columns, but {y:?} has {y_rows} rows"
        ));
    }
    Ok(concat_shapes(&broadcast(batch_dims, y_batch_dims)?, &[*n, *m]))
}

pub(super) fn attention(step: &Attention, scope: &Scope<'_>) -> ShapeResult {
    let (q, k, v) = (scope.shape(step.q)?, scope.shape(step.k)?, scope.shape(step.v)?);
    let (
        [query_batch @ .., queries, width],
        [key_batch @ .., keys, key_width],
        [value_batch @ .., value_rows, value_width],
    ) = (q, k, v)
    else {
        return Err(format!(
            "`q`, `k` and `v` need at least two dimensions each, but have shapes {q:?}, {k:?}, {v:?}"
        ));
    };
    if width != key_width || keys != value_rows {
        return Err(format!(
            "needs [.., queries, width], [.., keys, width] and [.., keys, value_width], not {q:?}, {k:?} and {v:?}"
        ));
    }
    check_finite("scale", step.scale.as_slice())?;
    let batch_dims = broadcast(&broadcast(query_batch, key_batch)?, value_batch)?;
    let scores = concat_shapes(&batch_dims, &[*queries, *keys]);
    match step.mask {
        Some(_) if step.causal => {
            return Err("has a mask and is `causal`: remove `causal` and include the causal pattern in the mask".to_owned());
        }
        Some(mask) => {
            let mask = scope.shape(mask)?;
            if broadcast(mask, &scores)? != scores {
                return Err(format!(
                    "a mask of shape {mask:?} does not match attention scores of shape {scores:?}"
                ));
            }
        }
        None if step.adds_mask => {
            return Err("`adds_mask` without a mask: remove `adds_mask`".to_owned());
        }
        None => {}
    }
    Ok(concat_shapes(&batch_dims, &[*queries, *value_width]))
}

pub(super) fn recurrent(step: &Recurrent, scope: &Scope<'_>) -> ShapeResult {
    let x = scope.shape(step.x)?;
    let [n, time_steps, in_features] = x else {
        return Err(format!("the input has shape {x:?}, expected [n, time_steps, in]"));
    };
    if step.cell_state && step.kind != Cell::Lstm {
        return Err("only an LSTM has a cell state: remove `cell_state`".to_owned());
    }
    let (state, gates) = (scope.tensor(&step.state_weight)?, step.kind.gates());
    let (rows, width) = match state {
        [rows, width] if width.checked_mul(gates) == Some(*rows) => (rows, width),
        _ => {
            return Err(format!(
                "`state_weight` has shape {state:?}, expected [{gates} * width, width]"
            ));
        }
    };
    let input = scope.tensor(&step.input_weight)?;
    if input != [*rows, *in_features] {
        return Err(format!(
            "`input_weight` has shape {input:?}, expected {:?}",
            [rows, in_features]
        ));
    }
    scope.check_tensors([&step.input_bias, &step.state_bias], &[*rows])?;
    Ok(vec![*n, *time_steps, *width])
}

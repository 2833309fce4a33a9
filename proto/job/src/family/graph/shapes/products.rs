//! Shape rules for matrix products, embeddings, attention, recurrent layers and normalisation.

use super::super::step::{Attention, Embedding, Linear, Matmul, Norm, NormOver, Recurrent};
use super::forms::{finite, together};
use super::{Found, Known, joined};

pub(super) fn linear(step: &Linear, known: &Known<'_>) -> Found {
    let (x, weight) = (known.shape(step.x)?, known.tensor(&step.weight)?);
    let ([before @ .., width], [out, reads]) = (x, weight) else {
        return Err(format!(
            "needs a value [.., in] and a weight [out, in], not {x:?} and {weight:?}"
        ));
    };
    if width != reads {
        return Err(format!(
            "a weight of {weight:?} reads {reads} numbers, {x:?} ends with {width}"
        ));
    }
    known.check_tensors([&step.bias], &[*out])?;
    Ok(joined(before, &[*out]))
}

pub(super) fn norm(step: &Norm, known: &Known<'_>) -> Found {
    if !(step.eps.is_finite() && step.eps >= 0.0) {
        return Err(format!("`eps` is {}: must be non-negative", step.eps));
    }
    let x = known.shape(step.x)?;
    let scaled = match (step.kind, step.groups) {
        (NormOver::Group, Some(groups)) => {
            let [_, channels, ..] = x else {
                return Err(format!("reads {x:?}: needs [n, channels, ..]"));
            };
            if !channels.is_multiple_of(groups.into()) {
                return Err(format!("{channels} channels cannot be split into {groups} equal groups"));
            }
            if step.dims != 1 {
                return Err("`dims` is for `layer` and `rms`: leave it out".to_owned());
            }
            std::slice::from_ref(channels)
        }
        (NormOver::Group, None) => {
            return Err(
                "`groups` is missing: one group per channel gives an instance norm".to_owned()
            );
        }
        (NormOver::Layer | NormOver::Rms, Some(_)) => {
            return Err("`groups` is for `group`: leave it out".to_owned());
        }
        (NormOver::Layer | NormOver::Rms, None) => {
            let first = x.len().checked_sub(step.dims as usize).filter(|_| step.dims > 0);
            first.and_then(|first| x.get(first..)).ok_or_else(|| {
                format!("`dims` is {}: from 1 to the {} dimensions of {x:?}", step.dims, x.len())
            })?
        }
    };
    if step.kind == NormOver::Rms && step.bias.is_some() {
        return Err("an RMS norm has no `bias`: leave it out".to_owned());
    }
    known.check_tensors([&step.weight, &step.bias], scaled)?;
    Ok(x.to_vec())
}

pub(super) fn embedding(step: &Embedding, known: &Known<'_>) -> Found {
    let (x, weight) = (known.shape(step.x)?, known.tensor(&step.weight)?);
    let [rows, width] = weight else {
        return Err(format!("its weight is {weight:?}: needs [rows, width]"));
    };
    let needed = known.rows(step.x).unwrap_or_default();
    if *rows < needed {
        return Err(format!("its table has {rows} rows, {needed} are needed"));
    }
    Ok(joined(x, &[*width]))
}

pub(super) fn matmul(step: &Matmul, known: &Known<'_>) -> Found {
    let (x, y) = (known.shape(step.x)?, known.shape(step.y)?);
    let ([before @ .., n, k], [others @ .., also, m]) = (x, y) else {
        return Err(format!("needs values [.., n, k] and [.., k, m], not {x:?} and {y:?}"));
    };
    if k != also {
        return Err(format!("{x:?} ends with {k}, and {y:?} has {also} in its place"));
    }
    Ok(joined(&together(before, others)?, &[*n, *m]))
}

pub(super) fn attention(step: &Attention, known: &Known<'_>) -> Found {
    let (q, k, v) = (known.shape(step.q)?, known.shape(step.k)?, known.shape(step.v)?);
    let (
        [of_queries @ .., queries, width],
        [of_keys @ .., keys, also_width],
        [of_values @ .., also_keys, values],
    ) = (q, k, v)
    else {
        return Err(format!(
            "needs three values of two dimensions or more, not {q:?}, {k:?}, {v:?}"
        ));
    };
    if width != also_width || keys != also_keys {
        return Err(format!(
            "needs [.., queries, width], [.., keys, width] and [.., keys, values], not {q:?}, {k:?} and {v:?}"
        ));
    }
    finite("scale", step.scale.as_slice())?;
    let before = together(&together(of_queries, of_keys)?, of_values)?;
    let scores = joined(&before, &[*queries, *keys]);
    match step.mask {
        Some(_) if step.causal => {
            return Err("has a mask and is `causal`: put both into the mask".to_owned());
        }
        Some(mask) => {
            let mask = known.shape(mask)?;
            if together(mask, &scores)? != scores {
                return Err(format!("a mask of {mask:?} does not fit scores of {scores:?}"));
            }
        }
        None if step.adds_mask => {
            return Err("`adds_mask` without a mask: leave it out".to_owned());
        }
        None => {}
    }
    Ok(joined(&before, &[*queries, *values]))
}

pub(super) fn recurrent(step: &Recurrent, known: &Known<'_>) -> Found {
    let x = known.shape(step.x)?;
    let [n, times, reads] = x else {
        return Err(format!("reads {x:?}: needs [n, times, in]"));
    };
    let (state, gates) = (known.tensor(&step.state_weight)?, step.kind.gates());
    let (rows, width) = match state {
        [rows, width] if width.checked_mul(gates) == Some(*rows) => (rows, width),
        _ => {
            return Err(format!("its state's weight is {state:?}: needs [{gates} * width, width]"));
        }
    };
    let input = known.tensor(&step.input_weight)?;
    if input != [*rows, *reads] {
        return Err(format!("its input's weight is {input:?}, {:?} is needed", [rows, reads]));
    }
    known.check_tensors([&step.input_bias, &step.state_bias], &[*rows])?;
    Ok(vec![*n, *times, *width])
}

//! Batched losses of several texts, without gradients.
//!
//! For a short text, a forward pass spends most of its time reading the base model's weights from memory, and batching
//! shares that cost. Logits are computed in vocabulary chunks that fit the CPU cache. Do not use this module on an
//! agency's records: through rounding errors, one text's loss depends on the other texts in the batch.

use tch::{Kind, Tensor};
use tributary_training::TokenLosses;

use super::PretrainedDecoder;
use crate::private::ops::linear;
use crate::private::{PerSampleError, Tape};

/// Maximum number of token positions over all texts of a batch, unless a single text has more.
const MAX_BATCH_POSITIONS: usize = if cfg!(test) { 40 } else { 1024 };

/// Number of vocabulary entries per chunk of logits.
const VOCABULARY_CHUNK: i64 = if cfg!(test) { 8 } else { 2048 };

/// Matrix products are fastest when the row count is a multiple of this value.
const ROW_MULTIPLE: usize = 16;

impl PretrainedDecoder {
    /// Returns each text's summed cross-entropy, with its numbers of targets and of correctly predicted targets.
    /// `tokens` and `targets` have the shape `[B, T]`, for B texts of T positions. Negative targets are ignored.
    ///
    /// # Errors
    /// As [`hidden_states`](Self::hidden_states).
    pub fn losses(
        &self,
        tape: &mut Tape<'_>,
        tokens: &Tensor,
        targets: &Tensor,
    ) -> Result<Vec<TokenLosses>, PerSampleError> {
        let context_length = tokens.size().last().map_or(1, |size| *size as usize).max(1);
        let targets = Vec::<i64>::try_from(targets.f_flatten(0, -1)?)?;
        let rows: Vec<&[i64]> = targets.chunks_exact(context_length).collect();
        // Returns the length of the longest text, counted up to its last target that is not ignored.
        let longest = |rows: &[&[i64]]| {
            let ends = rows.iter().filter_map(|row| row.iter().rposition(|target| *target >= 0));
            ends.max().map(|last| last + 1)
        };
        let mut out = vec![TokenLosses::default(); rows.len()];
        let batch_size =
            1usize << (MAX_BATCH_POSITIONS / longest(&rows).unwrap_or(1)).max(1).ilog2();
        for (batch_index, (rows, out)) in
            rows.chunks(batch_size).zip(out.chunks_mut(batch_size)).enumerate()
        {
            let Some(min_length) = longest(rows) else { continue };
            let has_aligned_row_count =
                |length: &usize| (length * rows.len()).is_multiple_of(ROW_MULTIPLE);
            let length =
                (min_length..context_length).find(has_aligned_row_count).unwrap_or(context_length);
            let batch_tokens =
                tokens.f_narrow(0, (batch_index * batch_size) as i64, rows.len() as i64)?;
            let value = self
                .hidden_states(tape, &batch_tokens.f_narrow(1, 0, length as i64)?)?
                .f_flatten(0, 1)?;
            let batch_targets = rows.iter().flat_map(|row| &row[..length]).copied();
            let (positions, targets): (Vec<i64>, Vec<i64>) =
                (0..).zip(batch_targets).filter(|(_, target)| *target >= 0).unzip();
            for (position, (nats, is_correct)) in
                positions.iter().zip(self.losses_at(tape, &value, &positions, &targets)?)
            {
                let text_losses = &mut out[*position as usize / length];
                text_losses.nats += nats;
                text_losses.tokens += 1;
                text_losses.correct += u64::from(is_correct);
            }
        }
        Ok(out)
    }

    /// Returns the cross-entropy, and whether the target is the most probable token, for each row of the hidden states
    /// `value`, `[N, width]`, that `positions` selects.
    fn losses_at(
        &self,
        tape: &Tape<'_>,
        value: &Tensor,
        positions: &[i64],
        targets: &[i64],
    ) -> Result<Vec<(f64, bool)>, PerSampleError> {
        let parameters = tape.parameters();
        let padded_tensor = |values: &[i64]| {
            let mut values = values.to_vec();
            values.resize(values.len().next_multiple_of(ROW_MULTIPLE), 0);
            Tensor::f_from_slice(&values)?.f_to(parameters.device())
        };
        let (value, target_ids) = (
            value.f_index_select(0, &padded_tensor(positions)?)?,
            padded_tensor(targets)?.f_unsqueeze(1)?,
        );
        let weight = parameters.value(self.output.unwrap_or(self.token_embeddings))?;
        let mut totals = vec![OnlineSoftmax::EMPTY; positions.len()];
        for (chunk_start, weight) in
            (0i64..).step_by(VOCABULARY_CHUNK as usize).zip(weight.f_split(VOCABULARY_CHUNK, 0)?)
        {
            let size = weight.size().first().copied().unwrap_or(1);
            let mut logits = linear::forward(&value, &weight, None, parameters.matmul_kind())?;
            let target_logits = logits.f_gather(
                1,
                &target_ids.f_sub_scalar(chunk_start)?.f_clamp(0, size - 1)?,
                false,
            )?;
            let max_logit = logits.f_amax([1], true)?;
            let [target_logits, max_logits] =
                [&target_logits, &max_logit].map(crate::tensors::to_f32);
            let (target_logits, max_logits) = (target_logits?, max_logits?);
            // Argmax is slow, and is needed only where the target's logit equals the maximum.
            let mut is_argmax = Vec::with_capacity(positions.len());
            for (row, target) in targets.iter().enumerate() {
                let may_be_argmax = (chunk_start..chunk_start + size).contains(target)
                    && target_logits[row] == max_logits[row];
                let argmax =
                    || logits.f_select(0, row as i64)?.f_argmax(0, false)?.f_int64_value(&[]);
                is_argmax.push(may_be_argmax && chunk_start + argmax()? == *target);
            }
            let sums =
                logits.f_sub_(&max_logit)?.f_exp_()?.f_sum_dim_intlist(1, false, None::<Kind>)?;
            for (row, (total, sum)) in
                totals.iter_mut().zip(crate::tensors::to_f32(&sums)?).enumerate()
            {
                total.add(f64::from(max_logits[row]), f64::from(sum), is_argmax[row]);
                if (chunk_start..chunk_start + size).contains(&targets[row]) {
                    total.target_logit = f64::from(target_logits[row]);
                }
            }
        }
        Ok(totals
            .iter()
            .map(|total| (total.max_logit + total.sum.ln() - total.target_logit, total.is_correct))
            .collect())
    }
}

/// The running softmax of one position over vocabulary chunks (Milakov and Gimelshein 2018, "Online normalizer
/// calculation for softmax").
#[derive(Clone)]
struct OnlineSoftmax {
    /// The largest logit, and the sum of `exp(logit - max_logit)`.
    max_logit: f64,
    sum: f64,
    /// The target's logit. `is_correct` records whether the target is the argmax, with ties going to the lowest index.
    target_logit: f64,
    is_correct: bool,
}

impl OnlineSoftmax {
    const EMPTY: Self =
        Self { max_logit: f64::NEG_INFINITY, sum: 0.0, target_logit: f64::NAN, is_correct: false };

    /// Merges the statistics of another vocabulary chunk.
    fn add(&mut self, max_logit: f64, sum: f64, is_correct: bool) {
        if max_logit > self.max_logit {
            self.sum = self.sum * (self.max_logit - max_logit).exp() + sum;
            (self.max_logit, self.is_correct) = (max_logit, is_correct);
        } else {
            self.sum += sum * (max_logit - self.max_logit).exp();
        }
    }
}

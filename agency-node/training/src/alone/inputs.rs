//! What a regression reads of a record.

use tributary_data::sparse::SparseRows;
use tributary_data::{Dataset, PADDING};
use tributary_job::Normalisation;
use tributary_job::spec::{DataSpec, TokenizerSpec};

use super::head::Head;
use crate::batch::Rows;
use crate::trainer::{Trainer, TrainerError};

/// Number of buckets for a text's n-grams.
const BUCKETS: usize = 1 << 13;
/// The longest n-grams of a tokenizer's word pieces, and of bytes or characters.
const MAX_PIECES: usize = 2;
const MAX_CHARACTERS: usize = 5;

/// The inputs of a regression.
#[derive(Debug, Clone)]
pub(super) enum Inputs {
    /// The job's features.
    Features,
    /// The job's features if some are arrays, whose missing elements become 0.
    Arrays,
    /// The job's features, if any, followed by the hashed n-grams of a text's tokens, up to this length.
    Tokens(usize),
    /// The inputs of a network's last layer.
    Head(Head),
}

impl Inputs {
    /// Returns the inputs that need no network.
    pub fn from_data(data: &DataSpec) -> Self {
        match data.text.as_ref().map(|text| &text.tokenizer) {
            Some(TokenizerSpec::File { .. }) => Self::Tokens(MAX_PIECES),
            Some(_) => Self::Tokens(MAX_CHARACTERS),
            None if data.has_arrays() => Self::Arrays,
            None => Self::Features,
        }
    }

    /// Returns the number of inputs.
    pub fn width(&self, data: &DataSpec) -> usize {
        match self {
            Self::Features | Self::Arrays => data.input_width(),
            Self::Tokens(_) => data.feature_width() + BUCKETS,
            Self::Head(head) => head.width(),
        }
    }

    /// Appends the inputs of at most [`Dataset::rows_per_call`] records.
    pub fn add(
        &self,
        trainer: &mut dyn Trainer,
        (dataset, rows): (&Dataset, &[u32]),
        norm: &Normalisation,
        out: &mut SparseRows,
    ) -> Result<(), TrainerError> {
        let (mut features, width) = (Vec::new(), dataset.input_width());
        if matches!(self, Self::Arrays | Self::Head(_)) {
            dataset.features(rows, norm, &mut features);
        }
        match self {
            Self::Features => dataset.add_sparse_features(rows, norm, out),
            Self::Arrays => {
                features.iter_mut().filter(|value| value.is_nan()).for_each(|value| *value = 0.0);
                features.chunks(width).for_each(|row| out.push(row));
            }
            Self::Tokens(longest) => {
                for row in rows {
                    let ngrams = hash_ngrams(&dataset.tokens(&[*row]), *longest);
                    dataset.add_with_text(*row, norm, &ngrams, out);
                }
            }
            Self::Head(head) => head.add_inputs(trainer, Rows::new(&features, width)?, out)?,
        }
        Ok(())
    }
}

/// Returns a vector of norm 1 that marks the buckets of a window's n-grams.
fn hash_ngrams(window: &[f32], longest: usize) -> Vec<f32> {
    let tokens: Vec<u32> =
        window.iter().filter(|token| **token != PADDING).map(|token| *token as u32).collect();
    let mut buckets = vec![0.0_f32; BUCKETS];
    for ngram in (1..=longest).flat_map(|length| tokens.windows(length)) {
        // Adapted models store weights for these buckets, so the hash must never change.
        let mix = |hash: u64, token: &u32| {
            (hash.rotate_left(32) ^ u64::from(*token)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        };
        buckets[(ngram.iter().fold(1, mix) >> 40) as usize % BUCKETS] = 1.0;
    }
    let norm = buckets.iter().sum::<f32>().sqrt().max(1.0);
    buckets.iter_mut().for_each(|value| *value /= norm);
    buckets
}

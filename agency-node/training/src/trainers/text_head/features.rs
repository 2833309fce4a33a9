//! The arithmetic of `model.text_features`: from an encoder's states of one text to the input of the head.
//!
//! The constants are part of manifest version 16. The manual's page "Text features" has the same computation in Python.

use tributary_job::family::{Pooling, TextFeatures};
use tributary_job::spec::scale_to_norm;

/// A token resembles a name only beyond this cosine. Unrelated names rarely reach it, and so leave the weights equal.
const MIN_SIMILARITY: f32 = 0.3;

/// The part of `name_focus` that applies to words.
const WORD_FOCUS: f32 = 0.25;

/// An encoder's output for one text, which has at least one token.
#[derive(Default)]
pub(super) struct EncodedText {
    /// The tokens of all windows.
    pub(super) tokens: Vec<u32>,
    /// `[tokens, width]`.
    pub(super) states: Vec<f32>,
}

/// The head's input for one text.
pub(super) struct Features {
    embedding: Vec<f32>,
    /// The buckets that are not empty, with their values.
    words: Vec<(u32, f32)>,
}

impl Features {
    pub(super) fn bytes(&self) -> usize {
        size_of_val(&self.embedding[..]) + size_of_val(&self.words[..])
    }

    pub(super) fn write_to(&self, row: &mut [f32]) {
        let (embedding, buckets) = row.split_at_mut(self.embedding.len());
        embedding.copy_from_slice(&self.embedding);
        buckets.fill(0.0);
        for (bucket, value) in &self.words {
            buckets[*bucket as usize] = *value;
        }
    }
}

/// The public values on which features depend.
pub(super) struct FeatureMap {
    pub(super) settings: TextFeatures,
    pub(super) pooling: Pooling,
    pub(super) norm: f64,
    pub(super) width: usize,
    /// The tokens of a full window.
    pub(super) window: usize,
    /// The mean state of each name, with norm 1.
    pub(super) names: Vec<Vec<f32>>,
}

impl FeatureMap {
    pub(super) fn compute(&self, text: &EncodedText) -> Features {
        let states: Vec<&[f32]> = text.states.chunks_exact(self.width).collect();
        let mean = self.pool(text, |_| 1.0);
        let mut embedding = match self.pooling {
            Pooling::Mean => mean.clone(),
            Pooling::First => self.pool(text, |at| f32::from(at.is_multiple_of(self.window))),
        };
        let focus = self.focus(&states);
        if !self.names.is_empty() {
            let largest = focus.iter().copied().fold(0.0, f32::max);
            let focused = self.pool(text, |at| (focus[at] - largest).exp());
            embedding.iter_mut().zip(focused).for_each(|(sum, value)| *sum += value);
        }
        // The states of frequent words lie close to the text's mean. The distance from its direction therefore does the work
        // of an inverse document frequency, which would have to be measured with noise.
        let mut buckets = vec![0.0_f32; self.settings.buckets as usize];
        for ((token, state), focus) in text.tokens.iter().zip(states).zip(focus) {
            let along = dot(state, &mean);
            let squares =
                state.iter().zip(&mean).map(|(value, mean)| (value - along * mean).powi(2));
            let bucket = &mut buckets[(token % self.settings.buckets) as usize];
            *bucket = bucket.max(squares.sum::<f32>().sqrt() * (WORD_FOCUS * focus).exp());
        }
        scale_to_norm(&mut embedding, self.norm * (1.0 - self.settings.word_share).sqrt());
        scale_to_norm(&mut buckets, self.norm * self.settings.word_share.sqrt());
        Features {
            embedding,
            words: (0..).zip(buckets).filter(|(_, value)| *value != 0.0).collect(),
        }
    }

    /// Returns the weighted sum of a text's states, scaled to norm 1.
    pub(super) fn pool(&self, text: &EncodedText, weight_at: impl Fn(usize) -> f32) -> Vec<f32> {
        let mut sum = vec![0.0; self.width];
        for (at, state) in text.states.chunks_exact(self.width).enumerate() {
            let weight = weight_at(at);
            sum.iter_mut().zip(state).for_each(|(sum, value)| *sum += weight * value);
        }
        scale_to_norm(&mut sum, 1.0);
        sum
    }

    /// Returns the logarithm of each token's weight, which is 0 unless it resembles a name.
    fn focus(&self, states: &[&[f32]]) -> Vec<f32> {
        let similarity = |state: &&[f32]| {
            let nearest = self.names.iter().map(|name| dot(state, name)).fold(0.0, f32::max);
            nearest / dot(state, state).sqrt().max(f32::MIN_POSITIVE)
        };
        let similarities: Vec<f32> = states.iter().map(similarity).collect();
        // With some encoders, every token is similar to every name.
        let floor = MIN_SIMILARITY.max(similarities.iter().sum::<f32>() / states.len() as f32);
        similarities
            .iter()
            .map(|value| self.settings.name_focus as f32 * (value - floor).max(0.0))
            .collect()
    }
}

/// Whether a label may be a name. A code such as `S72.1` would resemble the numbers in a text.
pub(super) fn is_name(label: &str) -> bool {
    label.chars().filter(|c| c.is_alphabetic()).count()
        > label.chars().filter(char::is_ascii_digit).count()
}

/// Keeps several partial sums, so that the compiler can use vector instructions.
fn dot(left: &[f32], right: &[f32]) -> f32 {
    let ((left, left_rest), (right, right_rest)) =
        (left.as_chunks::<16>(), right.as_chunks::<16>());
    let mut sums = [0.0_f32; 16];
    for (left, right) in left.iter().zip(right) {
        for lane in 0..16 {
            sums[lane] += left[lane] * right[lane];
        }
    }
    sums.into_iter().chain(left_rest.iter().zip(right_rest).map(|(a, b)| a * b)).sum()
}

//! The hashed words of a [`Dataset`]: their stored form, their totals, and their weighting by rarity.

use tributary_job::Normalisation;
use tributary_job::model::word_weights::TEXT_SQUARED_NORM;
use tributary_job::spec::{HashedText, Words, scale_to_norm};
use tributary_job::sum::Contribution;

use super::{Dataset, Feature};

/// Returns the stored form of a record's texts.
pub(super) fn pack_words(texts: &[HashedText]) -> Vec<f32> {
    let mut packed = Vec::new();
    for HashedText { buckets, values, .. } in texts {
        packed.push(buckets.len() as f32);
        packed.extend(buckets.iter().map(|bucket| *bucket as f32));
        packed.extend(values);
    }
    packed
}

impl Dataset {
    /// Returns the settings of each column of words.
    pub(super) fn word_columns(&self) -> impl Iterator<Item = Words> {
        self.features.iter().filter_map(|feature| match feature {
            Feature::Words(words) => Some(*words),
            _ => None,
        })
    }

    /// Returns the number of buckets of all those columns.
    pub(super) fn bucket_count(&self) -> usize {
        self.word_columns().map(|words| words.buckets as usize).sum()
    }

    /// Returns a record's texts without weights. Those of a row that the store could not read have no words.
    pub(super) fn texts_of(&self, row: usize) -> Vec<HashedText> {
        let mut packed = Vec::new();
        self.words.iter().for_each(|words| words.write(row, &mut packed));
        let mut packed = &packed[..];
        let unpack = |_| {
            let count = packed.split_off_first().map_or(0, |count| *count as usize);
            let buckets = packed.split_off(..count).unwrap_or_default();
            HashedText {
                buckets: buckets.iter().map(|bucket| *bucket as u32).collect(),
                values: packed.split_off(..count).unwrap_or_default().to_vec(),
                ..HashedText::default()
            }
        };
        self.word_columns().map(unpack).collect()
    }

    /// Returns a record's texts as model inputs: multiplied by the weights in `norm`, if it has any, and scaled to their norm.
    pub(super) fn weighted_texts_of(&self, row: usize, norm: &Normalisation) -> Vec<HashedText> {
        if self.words.is_none() {
            return Vec::new();
        }
        let mut texts = self.texts_of(row);
        if norm.inverse_sd.len() == self.numeric_count + self.bucket_count() {
            let label_cells = self.label_range.map_or(0, |range| range.cells());
            let mut weights = &norm.inverse_sd[self.numeric_count - label_cells..];
            for (text, words) in texts.iter_mut().zip(self.word_columns()) {
                let own = weights.split_off(..words.buckets as usize).unwrap_or_default();
                for (bucket, value) in text.buckets.iter().zip(&mut text.values) {
                    *value *= own[*bucket as usize];
                }
                scale_to_norm(&mut text.values, words.norm);
            }
        }
        texts
    }

    /// Adds a record's texts to the coordinates from `start` on.
    pub(super) fn add_words(&self, row: usize, mut start: usize, out: &mut Contribution) {
        for (text, words) in self.texts_of(row).iter().zip(self.word_columns()) {
            let factor = TEXT_SQUARED_NORM.sqrt() / words.norm;
            for (bucket, value) in text.buckets.iter().zip(&text.values) {
                out.add(start + *bucket as usize, factor * f64::from(*value));
            }
            start += words.buckets as usize;
        }
    }
}

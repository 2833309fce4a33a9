//! Conversion of a [`Dataset`]'s records to dense or sparse input rows for a trainer.

use std::ops::Range;

use tributary_job::Normalisation;

use super::arrays::Arrays;
use super::inputs::Row;
use super::{Dataset, Feature};
use crate::sparse::SparseRows;

/// Standardised inputs are clamped to plus or minus this many standard deviations.
pub const STANDARDISED_LIMIT: f32 = 6.0;

impl Dataset {
    /// Replaces `out` with the input rows of the given records, row major. `u` is a cell scaled to `[-1, 1]` by its
    /// public bounds.
    ///
    /// - Standardised features are `(u - mean) * inverse_sd` clamped to ±[`STANDARDISED_LIMIT`], or 0 if missing.
    /// - Inputs scaled only by public bounds are in `[-1, 1]` (`[0, 1]` for a block feature, which is a run of numbered
    ///   columns such as pixels), or 0 if missing.
    /// - With `data.skip_missing_targets`, a missing cell of those two kinds is NaN instead.
    /// - A vector, and a text as hashed words, has the L2 norm that its feature states.
    /// - The elements of an array are clamped but not scaled, and NaN if missing.
    /// - Categories are one-hot encoded over the listed values.
    /// - Text is a window's unscaled token IDs, followed by [`PADDING`](crate::PADDING). It comes after all features.
    ///
    /// If `norm` has fewer entries than there are standardised features, standardisation is skipped for all of them:
    /// each such input is `u` itself, or NaN if it is missing. Models that read unstandardised cells rely on this.
    ///
    /// # Panics
    /// If a row index is out of range. Indices come from this process's own sampler, never from outside.
    pub fn features(&self, rows: &[u32], norm: &Normalisation, out: &mut Vec<f32>) {
        out.clear();
        self.add_features(rows, norm, out);
    }

    /// Like [`Dataset::features`], but appends to `out`.
    ///
    /// # Panics
    /// As [`Dataset::features`].
    pub fn add_features(&self, rows: &[u32], norm: &Normalisation, out: &mut Vec<f32>) {
        out.reserve(rows.len() * self.input_width);
        rows.iter().for_each(|row| self.write(*row as usize, norm, None, out));
    }

    /// Like [`Dataset::add_features`], but appends sparse rows.
    ///
    /// # Panics
    /// As [`Dataset::features`].
    pub fn add_sparse_features(&self, rows: &[u32], norm: &Normalisation, out: &mut SparseRows) {
        for row in rows {
            self.write(*row as usize, norm, None, &mut Sparse { out, offset: 0 });
            out.finish_row();
        }
    }

    /// Like [`Dataset::add_sparse_features`] for one record of a dataset of texts, with `text` in place of its tokens.
    ///
    /// # Panics
    /// As [`Dataset::features`].
    pub fn add_with_text(
        &self,
        row: u32,
        norm: &Normalisation,
        text: &[f32],
        out: &mut SparseRows,
    ) {
        self.write(row as usize, norm, Some(text), &mut Sparse { out, offset: 0 });
        out.finish_row();
    }

    /// Returns the number of a record's tokens with their padding, in a dataset of texts.
    pub fn token_width(&self) -> usize {
        self.plain.width()
    }

    /// Returns only the tokens `[rows, token_width]` of the given records, in a dataset of texts.
    ///
    /// # Panics
    /// As [`Dataset::features`].
    pub fn tokens(&self, rows: &[u32]) -> Vec<f32> {
        let mut tokens = Vec::with_capacity(rows.len() * self.token_width());
        for row in rows {
            self.plain
                .row(*row as usize, &mut Vec::new())
                .write(0..self.token_width(), &mut tokens);
        }
        tokens
    }

    /// Writes one record's inputs to `out`, in specification order.
    fn write(&self, row: usize, norm: &Normalisation, text: Option<&[f32]>, out: &mut impl Output) {
        let mut buffer = Vec::new();
        let inputs = match (text, &self.frozen) {
            (Some(text), _) => Row::Dense(text),
            (None, Some(frozen)) => {
                buffer = frozen.read(row);
                Row::Dense(&buffer)
            }
            (None, None) => self.plain.row(row, &mut buffer),
        };
        let numerics = self.numerics.row(row);
        let skips_standardisation = norm.mean.len() < self.numeric_count;
        // The next index to read in `numerics`, `inputs` and `self.categories`.
        let (mut numeric, mut plain, mut category) = (0, 0, row * self.category_count);
        let mut arrays = self.arrays.iter();
        let mut texts = self.weighted_texts_of(row, norm).into_iter();
        for feature in &self.features {
            match feature {
                Feature::Words(words) => {
                    let text = texts.next().unwrap_or_default();
                    let inputs = Row::Sparse((&text.buckets, &text.values));
                    out.push_inputs(inputs, 0..words.buckets as usize);
                }
                Feature::Array => {
                    arrays.next().into_iter().for_each(|all| out.push_array(all, row))
                }
                Feature::Numeric => {
                    let cell = numerics[numeric];
                    out.push_number(if skips_standardisation {
                        cell
                    } else if cell.is_nan() {
                        self.missing_input
                    } else {
                        standardised(cell, numeric, norm)
                    });
                    numeric += 1;
                }
                Feature::Plain(width) => {
                    let width = text.map_or(*width, <[f32]>::len);
                    out.push_inputs(inputs, plain..plain + width);
                    plain += width;
                }
                Feature::Category(width) => {
                    let index = self.categories.get(category).map(|index| index as usize);
                    out.push_one_hot(*width, index.filter(|index| index < width));
                    category += 1;
                }
            }
        }
    }
}

/// Standardises and clamps a scaled cell.
fn standardised(u: f32, feature_index: usize, norm: &Normalisation) -> f32 {
    let value = (u - norm.mean[feature_index]) * norm.inverse_sd[feature_index];
    value.clamp(-STANDARDISED_LIMIT, STANDARDISED_LIMIT)
}

/// A sink that receives a record's inputs, feature by feature.
trait Output {
    fn push_number(&mut self, value: f32);

    /// Appends a range of the inputs that need no standardisation.
    fn push_inputs(&mut self, from: Row<'_>, range: Range<usize>);

    /// Appends a record's array.
    fn push_array(&mut self, arrays: &Arrays, row: usize);

    /// Appends a one-hot vector, which is all zeros if `index` is `None`.
    fn push_one_hot(&mut self, width: usize, index: Option<usize>);
}

impl Output for Vec<f32> {
    fn push_number(&mut self, value: f32) {
        self.push(value);
    }

    fn push_inputs(&mut self, from: Row<'_>, range: Range<usize>) {
        from.write(range, self);
    }

    fn push_array(&mut self, arrays: &Arrays, row: usize) {
        arrays.write(row, self);
    }

    fn push_one_hot(&mut self, width: usize, index: Option<usize>) {
        let start = self.len();
        self.resize(start + width, 0.0);
        if let Some(index) = index {
            self[start + index] = 1.0;
        }
    }
}

/// A sink that builds a sparse row.
struct Sparse<'a> {
    out: &'a mut SparseRows,
    /// Number of inputs written so far, including zeros.
    offset: usize,
}

impl Output for Sparse<'_> {
    fn push_number(&mut self, value: f32) {
        self.out.extend_dense(self.offset, &[value]);
        self.offset += 1;
    }

    fn push_inputs(&mut self, from: Row<'_>, range: Range<usize>) {
        let start_column = self.offset;
        self.offset += range.len();
        from.write_sparse(range, start_column, self.out);
    }

    fn push_array(&mut self, arrays: &Arrays, row: usize) {
        let mut elements = Vec::new();
        arrays.write(row, &mut elements);
        self.out.extend_dense(self.offset, &elements);
        self.offset += elements.len();
    }

    fn push_one_hot(&mut self, width: usize, index: Option<usize>) {
        if let Some(index) = index {
            self.out.extend_dense(self.offset + index, &[1.0]);
        }
        self.offset += width;
    }
}

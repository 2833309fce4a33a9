//! Scales an agency's inputs by its own statistics, and compares its texts with the titles of the outputs.
//!
//! Words are weighted by their inverse document frequency, and each text then has a fixed norm.

use std::ops::Range;

use tributary_data::sparse::{SparseRow, SparseRows};
use tributary_job::spec::{DataSpec, FeatureSpec};

use super::records::Records;
use crate::alone::inputs::Inputs;

/// The joint norm of the categories and further texts, if the first text has the norm 1.
const SIDE_NORM: f32 = 0.4;

/// The logit of a text that equals a title, for a yes-or-no task and for a class.
const YES_SIMILARITY: f32 = 5.0;
const CLASS_SIMILARITY: f32 = 20.0;

/// The further logit of a text that contains a whole title, for a yes-or-no task and for a class.
const YES_COVERAGE: f32 = 1.5;
const CLASS_COVERAGE: f32 = 3.0;

/// A variance below this share of the mean square is a rounding error.
const ROUNDING_ERROR: f64 = 1e-9;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// The first text.
    Text,
    /// A category or a further text.
    Side,
    /// A vector or an encoder's features.
    Embedding,
    Numbers,
}

/// The columns of one feature.
#[derive(Debug, Clone)]
struct Block {
    columns: Range<usize>,
    kind: Kind,
    norm: f32,
}

/// The conversion of [`Records`] to the inputs of a regression, which omit the columns that the agency never uses.
#[derive(Debug, Clone)]
pub(super) struct Features {
    blocks: Vec<Block>,
    /// The factor of each column of the records, or 0 if it is omitted.
    pub factors: Vec<f32>,
    /// The value that replaces a missing one, for each column of the records.
    pub means: Vec<f32>,
    /// The input that each column of the records becomes.
    positions: Vec<u32>,
    /// For each input, whether it marks a word or a category.
    pub is_marker: Vec<bool>,
    /// For each input, whether it marks a word.
    pub is_word: Vec<bool>,
    /// For each input, the outputs whose title has this word, and its share of that title's norm.
    title_words: Vec<Vec<(usize, f32)>>,
    /// For each output, the logits of the similarity and of the coverage.
    title_logits: Vec<(f32, f32)>,
}

impl Features {
    /// Measures the records.
    pub fn fit(data: &DataSpec, records: &Records) -> Self {
        let (width, count) = (records.width, records.len() as f64);
        let (mut present, mut missing) = (vec![0.0_f64; width], vec![0.0_f64; width]);
        let (mut sums, mut squares) = (vec![0.0_f64; width], vec![0.0_f64; width]);
        for (columns, values) in records.inputs.rows() {
            for (column, value) in columns.iter().zip(values) {
                let (column, value) = (*column as usize, f64::from(*value));
                if value.is_finite() {
                    present[column] += 1.0;
                    sums[column] += value;
                    squares[column] += value * value;
                } else {
                    missing[column] += 1.0;
                }
            }
        }
        let mean_of = |totals: &[f64], at: usize| totals[at] / (count - missing[at]).max(1.0);
        let rarity = |at: usize| 1.0 + ((1.0 + count) / (1.0 + present[at])).ln() as f32;
        let (mut factors, mut means) = (vec![0.0; width], vec![0.0; width]);
        for Block { columns, kind, norm } in find_blocks(data, width) {
            let used = columns.filter(|at| present[*at] > 0.0);
            if kind.is_marker() {
                used.for_each(|at| factors[at] = rarity(at));
                continue;
            }
            let square: f64 = used.clone().map(|at| mean_of(&squares, at)).sum();
            let variance = square - used.clone().map(|at| mean_of(&sums, at).powi(2)).sum::<f64>();
            for at in used.filter(|_| variance > ROUNDING_ERROR * square) {
                factors[at] = norm / variance.sqrt() as f32;
                means[at] = mean_of(&sums, at) as f32;
            }
        }
        encode_titles(data).into_iter().flatten().for_each(|at| factors[at] = rarity(at));
        Self::new(data, factors, means)
    }

    /// `factors` and `means` must have the same length, of at least [`min_width`].
    pub fn new(data: &DataSpec, factors: Vec<f32>, means: Vec<f32>) -> Self {
        let blocks = find_blocks(data, factors.len());
        let (mut positions, mut is_marker, mut is_word) = (Vec::new(), Vec::new(), Vec::new());
        for (index, block) in blocks.iter().enumerate() {
            for factor in &factors[block.columns.clone()] {
                positions.push(is_marker.len() as u32);
                is_marker.extend((*factor != 0.0).then_some(block.kind.is_marker()));
            }
            let is_category =
                matches!(data.features.get(index), Some(FeatureSpec::Category { .. }));
            is_word.resize(is_marker.len(), block.kind.is_marker() && !is_category);
        }
        let mut title_words = vec![Vec::new(); is_marker.len()];
        for (output, columns) in encode_titles(data).into_iter().enumerate() {
            let norm = columns.iter().map(|at| factors[*at].powi(2)).sum::<f32>().sqrt();
            for at in columns.into_iter().filter(|at| factors[*at] != 0.0) {
                title_words[positions[at] as usize].push((output, factors[at] / norm));
            }
        }
        let mut title_logits = Vec::new();
        for task in data.label.tasks() {
            let logits = if task.is_yes_or_no() {
                (YES_SIMILARITY, YES_COVERAGE)
            } else {
                (CLASS_SIMILARITY, CLASS_COVERAGE)
            };
            title_logits.resize(task.outputs.end, logits);
        }
        Self { blocks, factors, means, positions, is_marker, is_word, title_words, title_logits }
    }

    /// Returns the number of inputs.
    pub fn width(&self) -> usize {
        self.is_marker.len()
    }

    /// Returns the inputs of some records.
    pub fn convert(&self, records: &Records, rows: Range<usize>) -> SparseRows {
        let (mut inputs, mut entries) = (SparseRows::default(), Vec::new());
        for (columns, values) in rows.map(|row| records.inputs.row(row)) {
            let mut unread = columns.iter().map(|at| *at as usize).zip(values).peekable();
            for block in &self.blocks {
                let start = entries.len();
                while let Some((at, value)) = unread.next_if(|(at, _)| *at < block.columns.end) {
                    let value = match block.kind {
                        kind if kind.is_marker() => 1.0,
                        _ if value.is_finite() => *value,
                        _ => self.means[at],
                    };
                    if self.factors[at] != 0.0 {
                        entries.push((self.positions[at], value * self.factors[at]));
                    }
                }
                if block.kind.is_marker() {
                    let own = &mut entries[start..];
                    let norm = own.iter().map(|entry| entry.1 * entry.1).sum::<f32>().sqrt();
                    own.iter_mut().for_each(|entry| entry.1 *= block.norm / norm);
                }
            }
            inputs.push_entries(entries.drain(..));
        }
        inputs
    }

    /// Appends the logit that its title gives each output: for the cosine between the title and the first text, and for the
    /// squared share of the title that this text contains.
    pub fn append_title_scores(&self, (inputs, values): SparseRow<'_>, out: &mut Vec<f32>) {
        let mut matches = vec![(0.0_f32, 0.0_f32); self.title_logits.len()];
        for (input, value) in inputs.iter().zip(values) {
            for (output, share) in &self.title_words[*input as usize] {
                matches[*output].0 += value * share;
                matches[*output].1 += share * share;
            }
        }
        let pairs = matches.into_iter().zip(&self.title_logits);
        out.extend(
            pairs.map(|((cosine, share), logits)| logits.0 * cosine + logits.1 * share * share),
        );
    }
}

impl Kind {
    fn is_marker(self) -> bool {
        matches!(self, Self::Text | Self::Side)
    }
}

/// Returns the number of the records' columns, without the features of an encoder.
pub(super) fn min_width(data: &DataSpec) -> usize {
    Inputs::from_data(data).width(data)
}

/// Divides the `width` columns of the records into blocks.
fn find_blocks(data: &DataSpec, width: usize) -> Vec<Block> {
    let mut widths: Vec<(usize, Kind)> = Vec::new();
    for feature in &data.features {
        let has_text = widths.iter().any(|(_, kind)| *kind == Kind::Text);
        let kind = match feature {
            FeatureSpec::Words { .. } if !has_text => Kind::Text,
            FeatureSpec::Words { .. } | FeatureSpec::Category { .. } => Kind::Side,
            FeatureSpec::Vector { .. } => Kind::Embedding,
            _ => Kind::Numbers,
        };
        widths.push((feature.width(), kind));
    }
    widths.extend(data.text.as_ref().map(|_| (min_width(data) - data.feature_width(), Kind::Text)));
    widths.push((width - min_width(data), Kind::Embedding));
    let count = |kind: Kind| widths.iter().filter(|other| other.1 == kind).count() as f32;
    let side_norm = if count(Kind::Text) > 0.0 { SIDE_NORM } else { 1.0 };
    // A tokenized text is read in up to three forms, which together must not outweigh the other columns more than one would.
    let forms = count(Kind::Text) + f32::from(width > min_width(data));
    let scale = if data.text.is_some() { forms.sqrt() } else { 1.0 };
    let norms =
        (scale * side_norm / count(Kind::Side).sqrt(), scale * count(Kind::Numbers).sqrt().recip());
    let mut end = 0;
    let to_block = |(width, kind): (usize, Kind)| {
        let norm = match kind {
            Kind::Text | Kind::Embedding => 1.0,
            Kind::Side => norms.0,
            Kind::Numbers => norms.1,
        };
        end += width;
        Block { columns: end - width..end, kind, norm }
    };
    widths.iter().copied().map(to_block).collect()
}

/// Returns the columns of the first text that each output's title has; nothing if there are no titles to compare.
fn encode_titles(data: &DataSpec) -> Vec<Vec<usize>> {
    let Some((first, words)) = data.text_for_titles() else {
        return Vec::new();
    };
    let encode =
        |title| words.encode(title).buckets.iter().map(|at| first + *at as usize).collect();
    data.label.targets().iter().flat_map(|target| target.output_titles()).map(encode).collect()
}

//! Converts a table's rows to the inputs of a custom network.
//!
//! A row is *bad* if it has a non-finite value or an embedding index that is out of range. The whole row is replaced by
//! zeros, so that libtorch never receives the invalid value, and the row's privacy unit contributes exact zeros. A network
//! without a label accepts NaN, which marks a missing element.

use tributary_data::PADDING;
use tributary_data::dropout::Dropout;
use tributary_data::language::masking::Salt;
use tributary_job::family::graph::{Graph, GraphInput, InputKind, Step, Target};
use tributary_training::Rows;

use crate::inputs::Inputs;

/// The layout of a row.
#[derive(Debug)]
pub(super) struct RowReader {
    /// Number of values in each input.
    widths: Vec<usize>,
    /// The value of `model.target`. Such a network reads a missing input as 0.
    target: Option<Target>,
    /// Position of the first value that the network learns to predict.
    first_target: usize,
    /// The type of each value of a row.
    value_kinds: Vec<ValueKind>,
}

/// The type of a value in a row.
#[derive(Debug, Clone, Copy, PartialEq)]
enum ValueKind {
    /// A real number.
    Real,
    /// A real number, or NaN if it is missing.
    Optional,
    /// A token index below the given vocabulary size.
    Token(u32),
    /// An index into an embedding table of the given size. The row stores `index / (size - 1)`, which lies in `[0, 1]`.
    Index(u32),
}

impl RowReader {
    /// Creates a reader for rows of `width` values.
    pub(super) fn new(graph: &Graph, width: usize) -> Self {
        let vocabulary_size = smallest_embedding_size(graph);
        let value_count =
            |input: &GraphInput| input.shape.iter().map(|size| *size as usize).product();
        let widths: Vec<usize> = graph.inputs.iter().map(value_count).collect();
        let kinds = graph.inputs.iter().zip(&widths).flat_map(|(input, width)| {
            let kind = match input.kind {
                InputKind::Number if graph.loss.is_some() => ValueKind::Optional,
                InputKind::Number => ValueKind::Real,
                InputKind::Token => ValueKind::Token(vocabulary_size),
                InputKind::Index => ValueKind::Index(input.count.unwrap_or(0)),
            };
            std::iter::repeat_n(kind, *width)
        });
        let mut kinds: Vec<ValueKind> = kinds.collect();
        let target_width = match graph.target {
            Some(Target::Features) => width.saturating_sub(kinds.len()),
            Some(Target::Inputs) | None => 0,
        };
        kinds.extend(std::iter::repeat_n(ValueKind::Real, target_width));
        let input_len = graph.input_len().filter(|_| graph.has_separate_targets());
        Self {
            value_kinds: kinds,
            widths,
            target: graph.target,
            first_target: input_len.unwrap_or(0) as usize,
        }
    }

    /// Whether all of a row's targets are missing, so that its loss says nothing about the model.
    pub(super) fn has_no_target(&self, row: &[f32]) -> bool {
        row.iter().skip(self.first_target).all(|value| value.is_nan())
    }

    /// Returns the number of target values per row of a network with `model.target`.
    pub(super) fn target_width(&self) -> Option<usize> {
        self.target.map(|_| self.width().saturating_sub(self.first_target))
    }

    /// Returns the number of values per row.
    pub(super) fn width(&self) -> usize {
        self.value_kinds.len()
    }

    /// Returns one array per network input, with that input's values for all rows, then dropout seeds if `salt` is
    /// given, then any target values. A row is marked as bad if it has an invalid value or is already marked in `bad`.
    pub(super) fn read(&self, rows: Rows<'_>, mut bad: Vec<bool>, salt: Option<&Salt>) -> Inputs {
        let mut columns: Vec<Vec<f32>> =
            self.widths.iter().map(|width| Vec::with_capacity(rows.len() * width)).collect();
        let mut targets = Vec::with_capacity(rows.len() * self.target_width().unwrap_or(0));
        let impute = |value: f32| if self.target.is_some() && value.is_nan() { 0.0 } else { value };
        let (mut seeds, zeros) = (Vec::new(), vec![0.0; self.width()]);
        let mut converted = zeros.clone();
        for (row, bad) in rows.values().chunks_exact(rows.width()).zip(&mut bad) {
            for at in 0..converted.len().min(row.len()) {
                match self.value_kinds[at].read(impute(row[at])) {
                    Some(value) => converted[at] = value,
                    None => *bad = true,
                }
            }
            let (mut rest, original) =
                if *bad { (&zeros[..], &zeros[..]) } else { (&converted[..], row) };
            for (column, width) in columns.iter_mut().zip(&self.widths) {
                let (input_values, after) = rest.split_at(*width);
                column.extend_from_slice(input_values);
                rest = after;
            }
            if self.target.is_some() {
                targets.extend_from_slice(&original[self.first_target..]);
            }
            if let Some(salt) = salt {
                seeds.extend(Dropout::from_row(row, salt).words());
            }
        }
        let inputs = columns.into_iter().zip(&self.widths);
        let inputs =
            inputs.fold(Inputs::new(bad), |all, (column, width)| all.with_floats(column, *width));
        let inputs = match salt {
            // Each row's dropout seed consists of four 64-bit words.
            Some(_) => inputs.with_integers(seeds, 4, 0),
            None => inputs,
        };
        match self.target_width() {
            None => inputs,
            Some(target_width) => inputs.with_floats(targets, target_width),
        }
    }
}

impl ValueKind {
    /// Converts a value from its encoding in a row to a network input, or returns `None` if it is invalid.
    fn read(self, value: f32) -> Option<f32> {
        let (index, table_size) = match self {
            Self::Real => return value.is_finite().then_some(value),
            Self::Optional => return (!value.is_infinite()).then_some(value),
            // Pad with 0, as PyTorch's `pad_sequence` does.
            Self::Token(table_size) => (if value == PADDING { 0.0 } else { value }, table_size),
            Self::Index(table_size) => {
                let unrounded = f64::from(value) * f64::from(table_size.saturating_sub(1));
                let index = unrounded.round();
                // Tolerate the rounding error from scaling the feature to `[0, 1]`.
                (if (unrounded - index).abs() < 0.25 { index as f32 } else { f32::NAN }, table_size)
            }
        };
        let is_valid_index =
            index >= 0.0 && index.fract() == 0.0 && f64::from(index) < f64::from(table_size);
        is_valid_index.then_some(index)
    }
}

/// Returns the smallest number of rows of any embedding table. In a network for text, all embedding tables are indexed
/// by tokens, so a valid token must be below this number.
fn smallest_embedding_size(graph: &Graph) -> u32 {
    let tables = graph.steps.iter().filter_map(|step| match step {
        Step::Embedding(step) => Some(&step.weight),
        _ => None,
    });
    let table_size =
        |name: &String| graph.tensor_shapes().find(|(other, _)| other == name)?.1.first().copied();
    tables.filter_map(table_size).min().unwrap_or(0)
}

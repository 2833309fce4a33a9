//! Synthetic parameters and rows for a job. They depend on the job alone, never on a dataset.

use tributary_data::{PADDING, input_only_token};
use tributary_job::family::graph::InputKind;
use tributary_job::spec::{ModelSpec, TextSpec};
use tributary_job::{Centre, Job, JobSpec};

/// Returns the labels of `count` rows, which are valid as classes and as the time of an event.
pub(super) fn make_labels(spec: &JobSpec, count: usize) -> Vec<f32> {
    vec![1.0; count * spec.data.label.tasks().len().max(1)]
}

/// Returns perturbed initial parameters. One factor of a LoRA adapter starts at zero, which would make the other factor's
/// gradient zero.
pub(super) fn make_parameters(job: &Job) -> Vec<f32> {
    let initial = job.plan().full_layout().initial_parameters(1);
    initial.into_iter().enumerate().map(|(i, v)| v + 0.002 * (quasi_random(i) - 0.5)).collect()
}

/// Returns a centre if the job's rounds have one. Such a model is one linear layer with a bias.
pub(super) fn make_centre(job: &Job) -> Option<Centre> {
    job.plan().main().centring.map(|_| {
        let inputs = job.plan().full_layout().total() / job.spec().data.output_width() - 1;
        Centre { mean: vec![0.0; inputs], scale: 1.0 }
    })
}

/// Returns `count` valid rows, because a trainer may skip an invalid one. `lengths` has the tokens of a text's prompt and all
/// its tokens. By default a text fills the input and is learned throughout, which takes the most logits.
pub(super) fn make_rows(spec: &JobSpec, count: usize, lengths: Option<(usize, usize)>) -> Vec<f32> {
    let width = spec.data.input_width();
    let mut values: Vec<f32> = (0..count * width).map(quasi_random).collect();
    for row in values.chunks_exact_mut(width.max(1)) {
        match &spec.data.text {
            Some(text) => {
                convert_to_tokens(
                    &mut row[spec.data.feature_width()..],
                    (&spec.model, text),
                    lengths,
                );
            }
            None => round_indices(row, &spec.model),
        }
    }
    values
}

fn convert_to_tokens(
    row: &mut [f32],
    (model, text): (&ModelSpec, &TextSpec),
    lengths: Option<(usize, usize)>,
) {
    let has_prompt = text.has_answers() || text.conversation.is_some();
    let (prompt, length) = lengths.unwrap_or((usize::from(has_prompt), row.len()));
    // The second text of a pair is marked like a prompt.
    let (marked, length) = if text.pair.is_some() {
        (length / 2..length, length / 2 * 2)
    } else {
        (0..prompt, length)
    };
    let vocabulary = count_letters(model).unwrap_or(text.tokenizer.vocabulary());
    for (position, value) in row.iter_mut().enumerate() {
        let token = (f64::from(*value) * f64::from(vocabulary)) as u32;
        *value = if position >= length {
            PADDING
        } else if marked.contains(&position) {
            input_only_token(token)
        } else {
            token as f32
        };
    }
}

/// Counts the characters of a protein model's alphabet before the white space, which the model drops.
fn count_letters(model: &ModelSpec) -> Option<u32> {
    let ModelSpec::Transformers(model) = model else { return None };
    Some(model.resolved.alphabet.as_ref()?.tokens.iter().position(|token| *token < 0)? as u32)
}

/// Rounds a custom network's embedding indices to 0 or 1, which encode the first and the last row of a table.
fn round_indices(mut row: &mut [f32], model: &ModelSpec) {
    let ModelSpec::Graph(graph) = model else { return };
    for input in &graph.inputs {
        let size: usize = input.shape.iter().map(|size| *size as usize).product();
        let values = row.split_off_mut(..size).unwrap_or_default();
        if !matches!(input.kind, InputKind::Number) {
            values.iter_mut().for_each(|value| *value = value.round());
        }
    }
}

/// Returns evenly spread values in `[0, 1)`: the fractional parts of multiples of the golden ratio, to 24 bits.
fn quasi_random(index: usize) -> f32 {
    ((index as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as f32 / 16_777_216.0
}

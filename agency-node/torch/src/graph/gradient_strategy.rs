//! Chooses how a network's per-record gradients are computed. The choice depends only on the job, never on timing,
//! hardware or data.
//!
//! Either one backward pass yields the separate gradients of a whole microbatch, or each record gets an ordinary
//! backward pass of its own. The second method is also used for privacy units with several records, with one pass per
//! unit.

use std::collections::BTreeMap;

use tributary_job::family::graph::{Graph, Step};

/// Each record gets its own backward pass if the parameter count divided by the microbatch size reaches this threshold.
/// A large network gains less from batching than it loses by separating the gradients. With a microbatch of 32 records,
/// one shared pass took a third as long as separate passes at 158,000 parameters, and nearly twice as long at 11
/// million.
const PARAMETERS_PER_ROW: u64 = 1 << 16;

/// Returns whether each record needs its own backward pass.
pub(super) fn needs_separate_passes(graph: &Graph) -> bool {
    let element_count = |shape: &[u32]| shape.iter().map(|size| u64::from(*size)).product::<u64>();
    let parameters: u64 = graph.tensors.iter().map(|tensor| element_count(&tensor.shape)).sum();
    parameters >= PARAMETERS_PER_ROW * u64::from(graph.microbatch) || has_mixed_uses(graph)
}

/// Whether a tensor is used both as a weight matrix or embedding table and elementwise. In a shared backward pass,
/// these two uses give gradients in different representations, which cannot be added to obtain a record's gradient
/// norm.
fn has_mixed_uses(graph: &Graph) -> bool {
    let mut is_matrix_by_tensor = BTreeMap::new();
    graph.steps.iter().any(|step| {
        let matrices = weight_matrices(step);
        step.tensors().into_iter().any(|name| {
            let is_matrix = matrices.contains(&name);
            *is_matrix_by_tensor.entry(name).or_insert(is_matrix) != is_matrix
        })
    })
}

/// Returns the tensors that an operation of the network uses as weight matrices or lookup tables.
fn weight_matrices(step: &Step) -> Vec<&str> {
    match step {
        Step::Linear(step) => vec![step.weight.as_str()],
        Step::Conv(step) if step.groups == 1 => vec![step.weight.as_str()],
        Step::Embedding(step) => vec![step.weight.as_str()],
        Step::Recurrent(step) => vec![step.input_weight.as_str(), step.state_weight.as_str()],
        _ => Vec::new(),
    }
}

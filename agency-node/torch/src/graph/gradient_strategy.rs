//! Chooses how a network's per-record gradients are computed. The choice depends only on the job, never on timing,
//! hardware or data.
//!
//! Either one backward pass yields the separate gradients of a whole microbatch, or each record gets an ordinary
//! backward pass of its own. Privacy units with several records follow the same choice, unless their factors are too large
//! to keep: see `private/row_factors.rs`.

use std::collections::{BTreeMap, BTreeSet};

use tributary_job::family::graph::{Graph, Step, Value};

/// Each record gets its own backward pass if the parameter count divided by the microbatch size reaches this threshold.
/// A large network gains less from batching than it loses by separating the gradients. With a microbatch of 32 records,
/// one shared pass took a third as long as separate passes at 158,000 parameters, and nearly twice as long at 11
/// million.
const PARAMETERS_PER_ROW: u64 = 1 << 16;

/// How a step reads a tensor, which determines the representation of its gradient.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    Lookup,
    Matrix,
    Elementwise,
}

/// Returns whether each record needs its own backward pass. A table that is only looked up does not count towards the
/// network's size, because a record's gradient holds only the rows that it reads.
pub(super) fn needs_separate_passes(graph: &Graph) -> bool {
    let uses = uses_by_tensor(graph);
    // A shared backward pass cannot add an elementwise gradient to another kind to obtain a record's gradient norm.
    let has_mixed_uses =
        uses.values().any(|uses| uses.len() > 1 && uses.contains(&Use::Elementwise));
    let is_table = |name: &str| uses.get(name).is_some_and(|uses| uses.iter().eq(&[Use::Lookup]));
    let element_count = |shape: &[u32]| shape.iter().map(|size| u64::from(*size)).product::<u64>();
    let dense = graph.tensors.iter().filter(|tensor| !is_table(&tensor.name));
    let parameters: u64 = dense.map(|tensor| element_count(&tensor.shape)).sum();
    parameters >= PARAMETERS_PER_ROW * u64::from(graph.microbatch) || has_mixed_uses
}

fn uses_by_tensor(graph: &Graph) -> BTreeMap<&str, BTreeSet<Use>> {
    let tables = graph.lookup_tables(&graph.shapes().unwrap_or_default());
    let mut uses: BTreeMap<&str, BTreeSet<Use>> = BTreeMap::new();
    for (value, step) in (graph.inputs.len() as Value..).zip(&graph.steps) {
        for name in step.tensors() {
            let kind = if matches!(step, Step::Embedding(_)) || tables.contains_key(&value) {
                Use::Lookup
            } else if weight_matrices(step).contains(&name) {
                Use::Matrix
            } else {
                Use::Elementwise
            };
            uses.entry(name).or_default().insert(kind);
        }
    }
    uses
}

/// Returns the tensors that an operation of the network uses as weight matrices.
fn weight_matrices(step: &Step) -> Vec<&str> {
    match step {
        Step::Linear(step) => vec![step.weight.as_str()],
        Step::Conv(step) if step.groups == 1 => vec![step.weight.as_str()],
        Step::Recurrent(step) => vec![step.input_weight.as_str(), step.state_weight.as_str()],
        _ => Vec::new(),
    }
}

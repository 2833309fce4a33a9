//! Finds the embedding tables among a network's `parameter` steps.
//!
//! A job writes a lookup with computed indices as a `gather` from the whole table. A trainer computes it like an
//! `embedding` step, with the same result, so that a record costs only the rows that it reads.

use std::collections::{BTreeMap, BTreeSet};

use super::{Gather, Graph, Slice, Step, Value};

impl Graph {
    /// Returns the `parameter` steps that are lookup tables, by value, with the names of their tensors. Such a value is
    /// a matrix from which a `gather` selects whole rows, and other steps may only slice its rows. `shapes` is from
    /// [`Self::shapes`].
    pub fn lookup_tables(&self, shapes: &[Vec<u64>]) -> BTreeMap<Value, &str> {
        let has_equal_columns = self.values_with_equal_columns(shapes);
        let mut gathered = BTreeSet::new();
        let mut read_whole: BTreeSet<Value> =
            self.output_values().into_iter().map(|value| value as Value).collect();
        for step in &self.steps {
            match step {
                Step::Gather(Gather { x, dim: 0, index }) if has_equal_columns.contains(index) => {
                    gathered.insert(*x);
                    read_whole.insert(*index);
                }
                Step::Slice(Slice { dim: 0, .. }) => {}
                _ => read_whole.extend(step.values()),
            }
        }
        let tables = gathered.difference(&read_whole).filter_map(|value| {
            let step = self.steps.get((*value as usize).checked_sub(self.inputs.len())?)?;
            let Step::Parameter(parameter) = step else { return None };
            (shapes.get(*value as usize)?.len() == 2).then_some((*value, &*parameter.weight))
        });
        tables.collect()
    }

    /// Returns the values that are the same along their last dimension, whatever the record is.
    fn values_with_equal_columns(&self, shapes: &[Vec<u64>]) -> BTreeSet<Value> {
        let narrow = (0..).zip(shapes).filter(|(_, shape)| shape.last() == Some(&1));
        let mut found: BTreeSet<Value> = narrow.map(|(value, _)| value).collect();
        for (value, step) in (self.inputs.len() as Value..).zip(&self.steps) {
            let only_selects = matches!(step, Step::Expand(_) | Step::Fill(_));
            if only_selects && step.values().iter().all(|operand| found.contains(operand)) {
                found.insert(value);
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::Graph;

    /// Returns a network that gathers from a table with the positions of step 3, and adds the result of `other`.
    fn network(rows: u32, positions: &Json, other: &Json) -> Graph {
        serde_json::from_value(json!({
            "inputs": [{ "shape": [1, 4] }],
            "steps": [
                { "op": "parameter", "weight": "table" },
                { "op": "reshape", "x": 0, "to": [4, 1] },
                positions,
                { "op": "gather", "x": 1, "dim": 0, "index": 3 },
                other,
                { "op": "combine", "x": 4, "f": "add", "y": 5 },
            ],
            "tensors": [{ "name": "table", "shape": [rows, 4], "initial": { "fill": 0.0 } }],
        }))
        .unwrap()
    }

    #[test]
    fn only_a_table_that_is_read_by_rows_costs_no_activations() {
        let by_row = json!({ "op": "expand", "x": 2, "to": [4, 4] });
        let by_element = json!({ "op": "matmul", "x": 2, "y": 0 });
        let first_row = json!({ "op": "slice", "x": 1, "dim": 0, "from": 0, "to": 1 });
        let mean_row = json!({ "op": "reduce", "x": 1, "f": "mean", "dims": [0] });
        for (positions, other, is_lookup) in [
            (&by_row, &first_row, true),
            (&by_row, &mean_row, false),
            (&by_element, &first_row, false),
        ] {
            let [small, large] = [8, 8000].map(|rows| network(rows, positions, other));
            let tables = small.lookup_tables(&small.shapes().unwrap());
            assert_eq!(tables.get(&1), is_lookup.then_some(&"table"), "{positions} {other}");
            assert_eq!(small.record_costs() == large.record_costs(), is_lookup);
        }
    }
}

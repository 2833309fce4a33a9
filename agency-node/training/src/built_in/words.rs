//! Sums and predictions of a network whose inputs include hashed words.
//!
//! A record reads and adds to only the first layer's rows of its own inputs. At a node, every record is padded to the job's public limit
//! on inputs, so the time of these products follows that limit, and neither its text nor the number of buckets.
//!
//! # Rounding
//! The first layer's terms go straight into the sum of a group of `n <= SUM_GROUP_ROWS` records. With the clip norm C, each
//! partial sum has a norm of at most C for each earlier unit, plus `C / MIN_NORM_FRACTION` for the current one. The running
//! error bound (Higham, *Accuracy and Stability of Numerical Algorithms*, section 4.2) is therefore below
//! `gamma_(n / 2 + 192) C` for each record, which [`table_float_error`](crate::table_float_error()) allows.

use pulp::{Arch, Simd, WithSimd};
use tributary_data::sparse::SparseRows;

use super::ThreadSum;
use super::network::Network;
use super::panels::Panels;
use super::pass::Pass;
use super::sparse_layer::SparseLayer;
use crate::batch::{Batch, MICROBATCH, Rows, SUM_GROUP_ROWS};
use crate::numerics::clipping::Weighting;
use crate::numerics::mlp::MlpShape;
use crate::numerics::target::Target;
use crate::trainer::ClippedSum;

/// Appends the inputs of the records in a range to sparse rows.
pub(super) type ReadInputs<'a> = dyn Fn(std::ops::Range<usize>, &mut SparseRows) + 'a;

/// A network at fixed parameters.
pub(super) struct SparseNetwork {
    /// The shape without the weights of `first`.
    shape: MlpShape,
    first: SparseLayer,
    others: Network,
    pass: Pass,
    /// The number of values to which each record's inputs are padded.
    entries: usize,
    unpadded: SparseRows,
}

impl SparseNetwork {
    /// The parameters must fit the shape.
    pub(super) fn new(
        shape: &MlpShape,
        target: &Target,
        parameters: &[f32],
        entries: usize,
    ) -> Self {
        let weights = shape.layers().first().map_or(0..0, |first| first.weight.clone());
        let first = SparseLayer::new(&parameters[weights], shape.inputs());
        let shape = shape.without_first_weights();
        let others = Network::new(&shape, target, parameters, true);
        let pass = Pass::new(&shape, MICROBATCH);
        Self { shape, first, others, pass, entries, unpadded: SparseRows::default() }
    }

    /// Returns the sum of the weighted gradients of a batch, whose rows are ignored in favour of `read`.
    pub(super) fn sum(
        &mut self,
        batch: &Batch<'_>,
        read: &ReadInputs<'_>,
        weighting: Weighting,
    ) -> ClippedSum {
        let mut total = ClippedSum::zeros(self.shape.dimension());
        let (mut start, mut microbatches) = (0, batch.microbatches().peekable());
        while microbatches.peek().is_some() {
            let (mut group, end) = (GroupSum::new(&self.shape), start + SUM_GROUP_ROWS);
            while let Some(microbatch) = microbatches.next_if(|next| start + next.len() <= end) {
                self.load(read, start..start + microbatch.len());
                start += microbatch.len();
                self.pass.compute_sparse_weighted_gradients(
                    &self.first,
                    &self.others,
                    &microbatch,
                    weighting,
                );
                total.non_finite += self.pass.non_finite;
                total.unclipped += self.pass.unclipped;
                group.add(&self.shape, &self.pass, &self.first.inputs);
            }
            group.add_to(&self.shape, &mut total.sum);
        }
        total
    }

    /// Returns the predictions `[rows, outputs]`.
    pub(super) fn predict(&mut self, rows: Rows<'_>) -> Vec<f32> {
        let outputs = self.shape.outputs();
        let (mut out, read) = (vec![0.0; rows.len() * outputs], read_dense(rows));
        for (index, out) in out.chunks_mut(MICROBATCH * outputs).enumerate() {
            let start = index * MICROBATCH;
            self.load(&read, start..start + out.len() / outputs);
            self.pass.sparse_predict(&self.first, &self.others, out);
        }
        out
    }

    fn load(&mut self, read: &ReadInputs<'_>, records: std::ops::Range<usize>) {
        self.unpadded.clear();
        read(records, &mut self.unpadded);
        self.first.inputs.clear();
        for row in self.unpadded.rows() {
            self.first.inputs.push_padded(row, self.entries, self.shape.inputs());
        }
    }
}

/// Reads the inputs from dense rows.
pub(super) fn read_dense(rows: Rows<'_>) -> impl Fn(std::ops::Range<usize>, &mut SparseRows) {
    move |records, out| {
        let values = &rows.values()[records.start * rows.width()..records.end * rows.width()];
        values.chunks_exact(rows.width()).for_each(|row| out.push(row));
    }
}

/// The sum over a group of microbatches.
struct GroupSum {
    /// The layout of the parameters, except that the first layer's weights are `[inputs, outputs]`.
    values: Vec<f64>,
    /// The first layer's number of outputs.
    width: usize,
}

impl GroupSum {
    fn new(shape: &MlpShape) -> Self {
        let width = shape.layers().first().map_or(1, |first| first.outputs);
        Self { values: vec![0.0; shape.dimension()], width }
    }

    fn add(&mut self, shape: &MlpShape, pass: &Pass, inputs: &SparseRows) {
        for mut sum in ThreadSum::split(shape, &mut self.values, 1) {
            sum.add(std::slice::from_ref(pass));
        }
        for (layer, computed) in shape.layers().iter().zip(&pass.layers) {
            let terms = computed.bias.iter().flat_map(|lanes| lanes.0);
            self.values[layer.bias.clone()]
                .iter_mut()
                .zip(terms)
                .for_each(|(sum, term)| *sum += term);
        }
        if let Some(first) = pass.layers.first() {
            let sums = &mut self.values;
            Arch::new().dispatch(Scatter { sums, inputs, weighted: &first.weighted });
        }
    }

    /// Adds this sum to one with the layout of the parameters.
    fn add_to(self, shape: &MlpShape, total: &mut [f64]) {
        /// Number of inputs that are transposed at a time, few enough to stay in the processor's cache.
        const BLOCK: usize = 32;
        let (inputs, width) = (shape.inputs(), self.width);
        let (first, others) = self.values.split_at(inputs * width);
        for (block, rows) in first.chunks(BLOCK * width).enumerate() {
            for output in 0..width {
                let sums = total[output * inputs + block * BLOCK..].iter_mut();
                sums.zip(rows.chunks_exact(width)).for_each(|(sum, row)| *sum += row[output]);
            }
        }
        total[first.len()..].iter_mut().zip(others).for_each(|(sum, term)| *sum += term);
    }
}

/// The kernel that adds each record's weighted gradient, times each of its inputs, to that input's row of `sums`.
struct Scatter<'a> {
    sums: &'a mut [f64],
    inputs: &'a SparseRows,
    weighted: &'a Panels<f64>,
}

impl WithSimd for Scatter<'_> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) {
        // The loops use indices, because iterators are not inlined in builds without LTO.
        let width = self.weighted.width();
        let mut gradient = vec![0.0; width];
        for row in 0..self.inputs.len() {
            self.weighted.read_row(row, &mut gradient);
            let ((indices, values), (terms, last_terms)) =
                (self.inputs.row(row), S::as_simd_f64s(&gradient));
            for entry in 0..indices.len() {
                // Such a value has given its unit the weight 0, and 0 times NaN is NaN.
                let value = if values[entry].is_finite() { f64::from(values[entry]) } else { 0.0 };
                let sums = &mut self.sums[indices[entry] as usize * width..][..width];
                let ((sums, last_sums), factor) =
                    (S::as_mut_simd_f64s(sums), simd.splat_f64s(value));
                for at in 0..sums.len() {
                    sums[at] = simd.mul_add_e_f64s(factor, terms[at], sums[at]);
                }
                for at in 0..last_sums.len() {
                    last_sums[at] += value * last_terms[at];
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tributary_data::Dataset;
    use tributary_job::family::Mlp;
    use tributary_job::spec::{DataSpec, ModelSpec};
    use tributary_job::{Normalisation, ParameterLayout};

    use super::*;
    use crate::{BuiltInTrainer, SelectedUnits, Trainer};

    const ROWS: usize = 600;

    fn table() -> (DataSpec, Dataset) {
        let spec: DataSpec = serde_json::from_value(serde_json::json!({
            "features": [
                { "kind": "numeric", "column": "x", "min": -9, "max": 9 },
                { "kind": "words", "column": "text", "buckets": 19, "max_words": 9 },
                { "kind": "words", "column": "note", "buckets": 16, "max_words": 2, "norm": 1.5 },
            ],
            "label": { "targets": [
                { "column": "a", "positive": "1" },
                { "column": "b", "classes": ["0", "1", "2"] },
                { "column": "c", "codes": ["0", "1"] },
            ] },
        }))
        .unwrap();
        let mut table = String::from("x,text,note,a,b,c\n");
        for row in 0..ROWS {
            let text: String = (0..row % 12).map(|at| format!("{} ", row * at % 31)).collect();
            let label = |period: usize| {
                if row % period == 0 { String::new() } else { (row % 3).to_string() }
            };
            table += &format!(
                "{},{text},n{},{},{},{}\n",
                row % 17,
                row % 5,
                label(2),
                label(5),
                label(7)
            );
        }
        let data = Dataset::read_csv(table.as_bytes(), &spec).unwrap();
        (spec, data)
    }

    fn norm(values: &[f64]) -> f64 {
        values.iter().map(|value| value * value).sum::<f64>().sqrt()
    }

    #[test]
    fn sparse_sums_equal_dense_ones_and_each_unit_is_clipped_over_all_tasks() {
        let ((spec, data), scale) = (table(), Normalisation::identity(1));
        let (rows, mut features) = ((0..ROWS as u32).collect::<Vec<_>>(), Vec::new());
        data.features(&rows, &scale, &mut features);
        let labels = data.training_targets(&rows, &scale);
        let inputs = Rows::new(&features, spec.input_width()).unwrap();
        for hidden in [vec![], vec![17, 5]] {
            let model = ModelSpec::Mlp(Mlp { hidden });
            let layout =
                ParameterLayout::from_model(&model, spec.input_width(), spec.output_width());
            let parameters = layout.initial_parameters(1);
            let mut sparse = BuiltInTrainer::from_spec(&model, &spec);
            let mut dense = BuiltInTrainer { sparse_entries: None, ..sparse.clone() };
            let predictions =
                [&mut sparse, &mut dense].map(|each| each.predict(&parameters, inputs).unwrap());
            assert!(predictions[0].iter().zip(&predictions[1]).all(|(a, b)| (a - b).abs() < 1e-6));
            for length in [1, 6] {
                let lengths = vec![length; ROWS / length as usize];
                let batch = Batch::with_units(inputs, &labels, &lengths).unwrap();
                let expected = dense.clipped_gradient_sum(&parameters, &batch, 0.3).unwrap();
                let mut sum_of = |units: usize| {
                    let mut selected = SelectedUnits::default();
                    selected.append(&rows[..units * length as usize], Some(&lengths[..units]));
                    sparse.table_sum(&parameters, (&data, &scale), &selected, 0.3).unwrap().unwrap()
                };
                let found = sum_of(lengths.len());
                let difference = |a: &[f64], b: &[f64]| {
                    norm(&Vec::from_iter(a.iter().zip(b).map(|(a, b)| a - b)))
                };
                assert!(difference(&found.sum, &expected.sum) < 1e-5 * norm(&expected.sum));
                assert_eq!(found.unclipped, expected.unclipped);
                let sums: Vec<_> = (0..40).map(|units| sum_of(units).sum).collect();
                let largest =
                    sums.windows(2).map(|pair| difference(&pair[0], &pair[1])).fold(0.0, f64::max);
                assert!((0.299..=0.3).contains(&largest), "{largest}");
                assert_eq!(sparse.clipped_gradient_sum(&parameters, &batch, 0.3).unwrap(), found);
            }
        }
    }

    #[test]
    fn a_missing_label_and_an_invalid_record_add_nothing() {
        let (spec, _) = table();
        let model = ModelSpec::Mlp(Mlp { hidden: Vec::new() });
        let (width, mut trainer) = (spec.input_width(), BuiltInTrainer::from_spec(&model, &spec));
        let mut features = vec![0.0; 2 * width];
        (features[3], features[width + 4]) = (2.0, f32::NAN);
        let labels = [[f32::NAN, 2.0, f32::NAN, f32::NAN], [1.0; 4]].concat();
        let batch = Batch::new(Rows::new(&features, width).unwrap(), &labels).unwrap();
        let parameters = vec![0.0; trainer.dimension()];
        let found = trainer.clipped_gradient_sum(&parameters, &batch, 100.0).unwrap();
        let thirds: Vec<f64> = found.sum.iter().map(|value| (3.0 * value).round()).collect();
        assert_eq!(thirds[6 * width..], [0.0, 1.0, 1.0, -2.0, 0.0, 0.0]);
        assert_eq!((thirds[3 * width + 3], found.non_finite), (-4.0, 1));
        assert_eq!(found.sum.iter().filter(|value| **value != 0.0).count(), 6);
    }
}

//! The oracle for custom networks, which evaluates the simpler graph operations on one record.

use std::collections::BTreeMap;

use tributary_job::family::graph::{Function, Graph, Operator, Step, Target};

/// A custom network, with each tensor's range in the flat parameter vector.
pub(crate) struct Network {
    graph: Graph,
    tensors: BTreeMap<String, std::ops::Range<usize>>,
}

impl Network {
    pub(super) fn new(graph: &Graph) -> Self {
        let mut end = 0;
        let tensors = graph.tensors.iter().map(|tensor| {
            let start = end;
            end += tensor.shape.iter().product::<u32>() as usize;
            (tensor.name.clone(), start..end)
        });
        let tensors = tensors.collect();
        Self { graph: graph.clone(), tensors }
    }

    /// The end time of each time interval of a survival network.
    pub(super) fn intervals(&self) -> &[f64] {
        &self.graph.intervals
    }

    /// Returns the target values, if the network predicts values of its input row instead of a label.
    pub(super) fn targets<'a>(&self, row: &'a [f32]) -> Option<&'a [f32]> {
        Some(match self.graph.target? {
            Target::Inputs => row,
            Target::Features => &row[self.input_width()..],
        })
    }

    /// Number of leading values of a row that the network reads.
    fn input_width(&self) -> usize {
        let input_sizes = self.graph.inputs.iter().map(|input| input.shape.iter().product::<u32>());
        input_sizes.sum::<u32>() as usize
    }

    /// Returns the network's output for one row.
    pub(super) fn forward(&self, parameters: &[f64], row: &[f64]) -> Vec<f64> {
        let tensor = |name: &String| &parameters[self.tensors[name].clone()];
        // All supported steps are elementwise or act on the last dimension, so shapes are not tracked.
        let mut values = vec![row[..self.input_width()].to_vec()];
        for step in &self.graph.steps {
            let value = |index: u32| &values[index as usize];
            let output: Vec<f64> = match step {
                Step::Map(map) if map.f == Function::Relu => {
                    value(map.x).iter().map(|x| x.max(0.0)).collect()
                }
                Step::Linear(map) => {
                    let (x, weight) = (value(map.x), tensor(&map.weight));
                    let products = weight
                        .chunks(x.len())
                        .map(|weight| weight.iter().zip(x).map(|(w, x)| w * x).sum::<f64>());
                    match &map.bias {
                        Some(bias) => products.zip(tensor(bias)).map(|(sum, b)| sum + b).collect(),
                        None => products.collect(),
                    }
                }
                Step::Combine(combine) => {
                    let pairs = value(combine.x)
                        .iter()
                        .zip(value(combine.y.expect("the oracle needs two tensor operands")));
                    match combine.f {
                        Operator::Add => pairs.map(|(x, y)| x + y).collect(),
                        Operator::Mul => pairs.map(|(x, y)| x * y).collect(),
                        other => panic!("the oracle does not implement {other:?}"),
                    }
                }
                Step::Parameter(parameter) => tensor(&parameter.weight).to_vec(),
                Step::Matmul(product) => {
                    let (x, matrix) = (value(product.x), value(product.y));
                    let columns = matrix.len() / x.len();
                    let column = |at| x.iter().zip(matrix.iter().skip(at).step_by(columns));
                    (0..columns).map(|at| column(at).map(|(x, m)| x * m).sum()).collect()
                }
                other => panic!("the oracle does not implement {other:?}"),
            };
            values.push(output);
        }
        values.pop().expect("the network should have an output")
    }
}

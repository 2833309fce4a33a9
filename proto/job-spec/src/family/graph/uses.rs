//! Accessors for the name of a step (an operation in a network's graph), the operands and weight tensors that the step
//! reads, and a recurrent cell's gate count.

use super::step::{
    Argsort, Attention, Cat, Cell, Combine, Conv, Dropout, Embedding, Expand, Fill, Gather, Linear,
    Map, Matmul, Norm, Pad, Parameter, Permute, Pool, Recurrent, Reduce, Reshape, Resize, Slice,
    Softmax, Step, Value,
};

impl Step {
    /// Returns the name used in job files.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Map(_) => "map",
            Self::Linear(_) => "linear",
            Self::Norm(_) => "norm",
            Self::Reshape(_) => "reshape",
            Self::Combine(_) => "combine",
            Self::Conv(_) => "conv",
            Self::Pool(_) => "pool",
            Self::Cat(_) => "cat",
            Self::Permute(_) => "permute",
            Self::Slice(_) => "slice",
            Self::Embedding(_) => "embedding",
            Self::Attention(_) => "attention",
            Self::Reduce(_) => "reduce",
            Self::Softmax(_) => "softmax",
            Self::Constant(_) => "constant",
            Self::Expand(_) => "expand",
            Self::Parameter(_) => "parameter",
            Self::Dropout(_) => "dropout",
            Self::Recurrent(_) => "recurrent",
            Self::Matmul(_) => "matmul",
            Self::Fill(_) => "fill",
            Self::Resize(_) => "resize",
            Self::Pad(_) => "pad",
            Self::Random(_) => "random",
            Self::Gather(_) => "gather",
            Self::Argsort(_) => "argsort",
        }
    }

    /// Returns the step's operands, as indices of network inputs or earlier step outputs.
    pub fn values(&self) -> Vec<Value> {
        match self {
            Self::Map(Map { x, .. })
            | Self::Linear(Linear { x, .. })
            | Self::Norm(Norm { x, .. })
            | Self::Reshape(Reshape { x, .. })
            | Self::Conv(Conv { x, .. })
            | Self::Pool(Pool { x, .. })
            | Self::Permute(Permute { x, .. })
            | Self::Slice(Slice { x, .. })
            | Self::Embedding(Embedding { x, .. })
            | Self::Reduce(Reduce { x, .. })
            | Self::Softmax(Softmax { x, .. })
            | Self::Expand(Expand { x, .. })
            | Self::Dropout(Dropout { x, .. })
            | Self::Recurrent(Recurrent { x, .. })
            | Self::Resize(Resize { x, .. })
            | Self::Argsort(Argsort { x, .. })
            | Self::Pad(Pad { x, .. }) => vec![*x],
            Self::Gather(Gather { x, index, .. }) => vec![*x, *index],
            Self::Combine(Combine { x, y, .. }) => [*x].into_iter().chain(*y).collect(),
            Self::Cat(Cat { x, .. }) => x.clone(),
            Self::Attention(Attention { q, k, v, mask, .. }) => {
                [*q, *k, *v].into_iter().chain(*mask).collect()
            }
            Self::Matmul(Matmul { x, y }) => vec![*x, *y],
            Self::Fill(Fill { x, mask, y, .. }) => [*x, *mask].into_iter().chain(*y).collect(),
            Self::Constant(_) | Self::Parameter(_) | Self::Random(_) => Vec::new(),
        }
    }

    /// Returns the names of the weight tensors that the step reads.
    pub fn tensors(&self) -> Vec<&str> {
        let names = match self {
            Self::Linear(Linear { weight, bias, .. }) | Self::Conv(Conv { weight, bias, .. }) => {
                vec![Some(weight), bias.as_ref()]
            }
            Self::Norm(Norm { weight, bias, .. }) => vec![weight.as_ref(), bias.as_ref()],
            Self::Embedding(Embedding { weight, .. }) | Self::Parameter(Parameter { weight }) => {
                vec![Some(weight)]
            }
            Self::Recurrent(Recurrent {
                input_weight,
                state_weight,
                input_bias,
                state_bias,
                ..
            }) => {
                let biases = [input_bias.as_ref(), state_bias.as_ref()];
                [Some(input_weight), Some(state_weight)].into_iter().chain(biases).collect()
            }
            _ => Vec::new(),
        };
        names.into_iter().flatten().map(String::as_str).collect()
    }
}

impl Cell {
    /// Returns the number of gates, each of which has its own rows in the weights.
    pub fn gates(self) -> u64 {
        match self {
            Self::Lstm => 4,
            Self::Gru => 3,
            Self::Rnn => 1,
        }
    }
}

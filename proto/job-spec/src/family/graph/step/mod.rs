//! The step types of a custom network. Each defines an operation on the values of one record.
//!
//! A value has its PyTorch shape for a batch of one, including the leading 1, and dimensions are counted from 0 in that
//! shape. The trainer batches records along an extra leading dimension that no step can address, so records cannot
//! interact. `shapes` validates the steps.

mod elementwise;
mod products;
mod reshaping;
mod windows;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use elementwise::*;
pub use products::*;
pub use reshaping::*;
pub use windows::*;

/// The index of a value, from 0: first the inputs, then each step's output. A step can read only earlier values.
pub type Value = u32;

/// One operation of a custom network, selected by `op`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "op", rename_all = "snake_case")]
#[allow(
    missing_docs,
    reason = "a variant's doc comment would replace its struct's in the settings reference"
)]
pub enum Step {
    Map(Map),
    Linear(Linear),
    Norm(Norm),
    Reshape(Reshape),
    Combine(Combine),
    Conv(Conv),
    Pool(Pool),
    Cat(Cat),
    Permute(Permute),
    Slice(Slice),
    Embedding(Embedding),
    Attention(Attention),
    Reduce(Reduce),
    Softmax(Softmax),
    Constant(Constant),
    Expand(Expand),
    Parameter(Parameter),
    Dropout(Dropout),
    Recurrent(Recurrent),
    Matmul(Matmul),
    Fill(Fill),
    Resize(Resize),
    Pad(Pad),
    Random(Random),
    Gather(Gather),
    Argsort(Argsort),
}

//! Tells the tensors of a custom network that start from trained values from those of its new layers.
//!
//! It judges by the job alone, and reads no tensor's values.

use std::collections::BTreeSet;

use super::{Graph, GraphInitial, GraphTensor, TensorOrigin};

/// The relative error of a bound that the export has rounded to four digits.
const BOUND_TOLERANCE: f64 = 1e-3;

impl Graph {
    /// Returns the names of the trainable tensors that start from a base, from an earlier job or from a public checkpoint.
    #[must_use]
    pub fn pretrained_tensors(&self) -> BTreeSet<&str> {
        let from_base = self.tensors.iter().filter(|tensor| tensor.base.is_some());
        let mut names: BTreeSet<&str> = from_base.map(|tensor| &*tensor.name).collect();
        let Some(file) = &self.tensor_file else { return names };
        let carried: BTreeSet<&str> = file.trained.iter().map(String::as_str).collect();
        match file.origin {
            Some(TensorOrigin::Job(_)) => names.extend(carried),
            Some(TensorOrigin::Public) => {
                // Such a file holds all starting values, including those of a head that was added to the checkpoint.
                let untrained = self.tensors.iter().filter(|tensor| tensor.is_untrained(&carried));
                let new_layers: BTreeSet<&str> = untrained.map(|t| layer_of(&t.name)).collect();
                names.extend(carried.iter().filter(|name| !new_layers.contains(layer_of(name))));
            }
            Some(TensorOrigin::Untrained) | None => {}
        }
        names
    }
}

impl GraphTensor {
    /// Returns the number of inputs of a matrix or kernel, and `None` for a vector.
    pub(crate) fn fan_in(&self) -> Option<f64> {
        let columns = self.shape.get(1..).filter(|columns| !columns.is_empty())?;
        Some(columns.iter().copied().map(f64::from).product())
    }

    /// Whether the tensor shows that its layer has never been trained. Training moves some weights beyond the bound of
    /// PyTorch's initial values, and leaves no bias constant. The export puts no constant tensor into the `carried` ones.
    fn is_untrained(&self, carried: &BTreeSet<&str>) -> bool {
        match (self.fan_in(), &self.initial) {
            (Some(fan_in), GraphInitial::Uniform(bound)) => {
                (bound * fan_in.sqrt() - 1.0).abs() < BOUND_TOLERANCE
            }
            (None, GraphInitial::Fill(_)) => {
                self.name.rsplit('.').next() == Some("bias") && !carried.contains(&*self.name)
            }
            _ => false,
        }
    }
}

fn layer_of(name: &str) -> &str {
    name.rsplit_once('.').map_or("", |(layer, _)| layer)
}

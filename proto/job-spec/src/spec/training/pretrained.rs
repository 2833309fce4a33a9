//! `training.pretrained_learning_rate` and `training.new_layers`: which parameters take smaller steps.
//!
//! The defaults are in `derived_defaults/pretrained.rs`.

use std::ops::Range;

use super::{TrainingSpec, is_valid_learning_rate};
use crate::family::layout::ParameterLayout;
use crate::family::layout::personal::matches_entry;
use crate::spec::JobSpec;
use crate::validation::{SpecError, require};

/// A network has no more tensors than this.
const MAX_ENTRIES: usize = 4096;

impl TrainingSpec {
    /// Returns the learning rate of pretrained tensors in a training round, if they have their own. It falls in proportion
    /// to the other one.
    #[must_use]
    pub fn pretrained_rate_at(&self, round: u32) -> Option<f32> {
        Some(self.pretrained_learning_rate? * (self.learning_rate_at(round) / self.learning_rate))
    }

    /// Returns the ascending ranges of parameters that have that rate, counted from the parameter `first`.
    pub fn pretrained_ranges(&self, layout: &ParameterLayout, first: usize) -> Vec<Range<usize>> {
        let tensors = if self.pretrained_learning_rate.is_some() { layout.tensors() } else { &[] };
        let from_first = |index: usize| index.saturating_sub(first);
        tensors
            .iter()
            .filter(|tensor| !self.is_new_layer(&tensor.name))
            .map(|tensor| from_first(tensor.offset)..from_first(tensor.offset + tensor.len()))
            .collect()
    }

    /// Whether `new_layers` selects the tensor with this name.
    pub fn is_new_layer(&self, name: &str) -> bool {
        self.new_layers.iter().flatten().any(|entry| matches_entry(entry, name))
    }
}

/// Validates both settings against the model.
pub(crate) fn check(spec: &JobSpec) -> Result<(), SpecError> {
    let TrainingSpec { pretrained_learning_rate: rate, new_layers, local, weight_decay, .. } =
        &spec.training;
    let (rate_field, layers_field) = ("training.pretrained_learning_rate", "training.new_layers");
    let Some(network) = spec.model.family().custom_network().filter(|_| local.is_none()) else {
        let problem = "applies only to a custom network without training.local: remove it";
        require(rate.is_none(), rate_field, problem)?;
        return require(new_layers.is_none(), layers_field, problem);
    };
    let is_valid =
        rate.is_none_or(|rate| is_valid_learning_rate(rate) && rate * weight_decay < 1.0);
    require(is_valid, rate_field, "must be positive, and below 1 divided by the weight decay")?;
    let entries = new_layers.as_deref().unwrap_or_default();
    require(entries.len() <= MAX_ENTRIES, layers_field, "has too many entries: use `*`")?;
    entries.iter().try_for_each(|entry| {
        let is_known = network.tensors.iter().any(|tensor| matches_entry(entry, &tensor.name));
        let problem = format!("{entry:?} is not a trained tensor or layer: see `model.tensors`");
        require(is_known, layers_field, problem)
    })
}

//! Personalised tensors, which stay at the agencies (`training.personal`): the last layer (FedPer, Arivazhagan et al.
//! 2019, "Federated learning with personalization layers"), the normalisation layers (FedBN, Li et al. 2021, "FedBN:
//! Federated learning on non-IID features via local batch normalization"), or any other tensors.
//!
//! Such a model has two layouts. The job's plan, the model state, the masked vectors and their sums use the layout of
//! the shared tensors; each agency keeps its own values in the layout of the personalised tensors. Training and
//! prediction join the two. The node, not this module, stores and updates the personalised values.

use serde::{Serialize, Serializer};

use super::ParameterLayout;

/// A model of which some tensors stay at the agencies.
#[derive(Debug, Clone, PartialEq)]
pub struct Personal {
    full: ParameterLayout,
    shared: ParameterLayout,
    personalised: ParameterLayout,
    /// Each tensor's length, in order, and whether it is personalised.
    pieces: Vec<(usize, bool)>,
}

impl Personal {
    /// Splits a layout, personalising the tensors that match `entries`; `None` without entries.
    pub fn new(full: &ParameterLayout, entries: &[String]) -> Option<Self> {
        if entries.is_empty() {
            return None;
        }
        let is_personal = |name: &str| entries.iter().any(|entry| matches_entry(entry, name));
        let pieces = full.tensors().iter().map(|t| (t.len(), is_personal(&t.name)));
        Some(Self {
            pieces: pieces.collect(),
            shared: full.filtered(|tensor| !is_personal(&tensor.name)),
            personalised: full.filtered(|tensor| is_personal(&tensor.name)),
            full: full.clone(),
        })
    }

    /// Returns the complete layout, which trainers use.
    pub fn full(&self) -> &ParameterLayout {
        &self.full
    }

    /// Returns the layout of the shared tensors.
    pub fn shared(&self) -> &ParameterLayout {
        &self.shared
    }

    /// Returns the layout of the personalised tensors.
    pub fn personalised(&self) -> &ParameterLayout {
        &self.personalised
    }

    /// Returns the names of the personalised tensors.
    pub fn names(&self) -> Vec<String> {
        self.personalised.tensors().iter().map(|tensor| tensor.name.clone()).collect()
    }

    /// Joins shared and personalised parameters into an agency's complete model; `None` if either has the wrong length.
    #[must_use]
    pub fn join(&self, shared: &[f32], personalised: &[f32]) -> Option<Vec<f32>> {
        if shared.len() != self.shared.total() || personalised.len() != self.personalised.total() {
            return None;
        }
        let (mut shared, mut personalised) = (shared, personalised);
        let mut full = Vec::with_capacity(self.full.total());
        for (length, is_personal) in &self.pieces {
            let from = if *is_personal { &mut personalised } else { &mut shared };
            let (piece, rest) = from.split_at_checked(*length)?;
            full.extend_from_slice(piece);
            *from = rest;
        }
        Some(full)
    }

    /// Splits complete parameters into shared and personalised ones; `None` if the length is wrong.
    #[must_use]
    pub fn split(&self, mut full: &[f32]) -> Option<(Vec<f32>, Vec<f32>)> {
        if full.len() != self.full.total() {
            return None;
        }
        let mut shared = Vec::with_capacity(self.shared.total());
        let mut personalised = Vec::with_capacity(self.personalised.total());
        for (length, is_personal) in &self.pieces {
            let (piece, rest) = full.split_at_checked(*length)?;
            let to = if *is_personal { &mut personalised } else { &mut shared };
            to.extend_from_slice(piece);
            full = rest;
        }
        Some((shared, personalised))
    }
}

/// Serialises the personalised tensors' names, so that `params_hash`, the hash of a round's settings, covers them.
impl Serialize for Personal {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.personalised.tensors().iter().map(|tensor| &tensor.name))
    }
}

/// Whether an entry of `training.personal` selects the tensor `name`: the entry is that name, the name of a layer that
/// contains the tensor, or a `*` pattern that matches the tensor's whole name.
pub(crate) fn matches_entry(entry: &str, name: &str) -> bool {
    let Some((first, others)) = entry.split_once('*') else {
        let rest = name.strip_prefix(entry);
        return rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    };
    let Some(mut rest) = name.strip_prefix(first) else { return false };
    let (middle, last) = others.rsplit_once('*').unwrap_or(("", others));
    for part in middle.split('*') {
        // The earliest match leaves the most room for the remaining parts.
        match rest.split_once(part) {
            Some((_, after)) => rest = after,
            None => return false,
        }
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_a_tensor_a_layer_or_a_pattern() {
        let name = "model.layers.12.input_layernorm.weight";
        for entry in [
            name,
            "model.layers.12",
            "model",
            "*norm*",
            "*layernorm.weight",
            "model.*.12.*weight",
            "*",
            "**",
        ] {
            assert!(matches_entry(entry, name), "{entry}");
        }
        for entry in
            ["", "model.layers.1", "layers.12", "*.bias", "norm*", "model.*.13.*", "*weight*weight"]
        {
            assert!(!matches_entry(entry, name), "{entry}");
        }
    }
}

//! Pretrained weights of a custom network, from a public file that every agency holds.
//!
//! A pretrained tensor is either frozen, or fine-tuned by training its difference from the weights in the file. The
//! file is transmitted only if it is the job's tensor file. In this module, a *value* is a network input or the output of a step. Values that
//! depend only on the record and frozen tensors are the same in every round, so a node caches them per record.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::shapes::element_count;
use super::step::Step;
use super::{Graph, size};
use crate::family::pretrained::{PublicFile, check_model_origin};
use crate::validation::{SpecError, require};

/// The pretrained model that a custom network builds on.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GraphBase {
    /// The model's name on the hub, or its folder name.
    pub name: String,
    /// The commit on the model hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// The licence stated in the model's card.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub licence: Option<String>,
    /// The file with its weights.
    pub file: PublicFile,
    /// The frozen tensors.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub frozen: Vec<FrozenTensor>,
}

/// A tensor that is neither trained nor transmitted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FrozenTensor {
    /// The name that steps use.
    pub name: String,
    /// The tensor's shape.
    pub shape: Vec<u32>,
    /// The name in the weights file, if different.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}

impl FrozenTensor {
    /// Returns the tensor's name in the weights file.
    pub fn source(&self) -> &str {
        self.from.as_deref().unwrap_or(&self.name)
    }
}

impl GraphBase {
    pub(super) fn check(&self) -> Result<(), SpecError> {
        let (revision, licence) = (self.revision.as_deref(), self.licence.as_deref());
        check_model_origin("model.base", &self.name, revision, licence)?;
        let problem = format!("{:?} is not a safetensors file", self.file.name);
        require(self.file.name.ends_with(".safetensors"), "model.base.file", problem)?;
        self.file.check("model.base.file")
    }
}

impl Graph {
    /// All tensors that steps can read, with their shapes.
    pub fn tensor_shapes(&self) -> impl Iterator<Item = (&str, &[u32])> {
        let trained = self.tensors.iter().map(|tensor| (&*tensor.name, &*tensor.shape));
        let frozen = self.base.iter().flat_map(|base| &base.frozen);
        trained.chain(frozen.map(|tensor| (&*tensor.name, &*tensor.shape)))
    }

    /// Returns, for each value, whether it depends only on the record and frozen tensors, and so is constant across
    /// rounds.
    pub fn frozen_values(&self) -> Vec<bool> {
        let Some(base) = &self.base else {
            return vec![false; self.inputs.len() + self.steps.len()];
        };
        let frozen: BTreeSet<&str> = base.frozen.iter().map(|tensor| &*tensor.name).collect();
        let mut frozen_mask = vec![true; self.inputs.len()];
        for step in &self.steps {
            let is_frozen_operand =
                |value: u32| frozen_mask.get(value as usize).copied().unwrap_or(false);
            let is_frozen = !matches!(step, Step::Dropout(_) | Step::Random(_))
                && step.values().into_iter().all(is_frozen_operand)
                && step.tensors().into_iter().all(|name| frozen.contains(name));
            frozen_mask.push(is_frozen);
        }
        if self.carried_base().is_some() {
            self.without_constants(&frozen_mask)
        } else {
            frozen_mask
        }
    }

    /// Leaves out the frozen values that are the same for all records and that only the trained part needs. A cache would
    /// hold a copy of each for every record.
    fn without_constants(&self, frozen_mask: &[bool]) -> Vec<bool> {
        let mut kept = vec![true; self.inputs.len()];
        for (step, is_frozen) in self.steps.iter().zip(frozen_mask.iter().skip(self.inputs.len())) {
            let reads_record =
                step.values().into_iter().any(|value| kept.get(value as usize) == Some(&true));
            kept.push(*is_frozen && reads_record);
        }
        for (number, step) in self.steps.iter().enumerate().rev() {
            let is_kept = kept.get(self.inputs.len() + number) == Some(&true);
            for value in step.values() {
                if let Some(operand) = kept.get_mut(value as usize) {
                    *operand |= is_kept;
                }
            }
        }
        kept
    }

    /// Whether the only trained step is a linear layer on frozen features.
    pub(crate) fn trains_head_alone(&self) -> bool {
        let frozen_mask = self.frozen_values();
        let trained = self.steps.iter().zip(frozen_mask.iter().skip(self.inputs.len()));
        let trained: Vec<&Step> =
            trained.filter(|(_, is_frozen)| !**is_frozen).map(|(step, _)| step).collect();
        self.base.is_some() && matches!(trained[..], [Step::Linear(_)])
    }

    /// Returns the indices of the frozen values that the trained part reads, which are cached per record. `frozen_mask`
    /// is the result of `frozen_values`.
    pub fn cached_values(&self, frozen_mask: &[bool]) -> Vec<usize> {
        let is_frozen = |value: usize| frozen_mask.get(value).copied().unwrap_or(false);
        let mut cached: Vec<usize> = Vec::new();
        for (index, step) in (self.inputs.len()..).zip(&self.steps) {
            if !is_frozen(index) {
                cached.extend(step.values().into_iter().map(|value| value as usize));
            }
        }
        cached.extend(self.output_values());
        // Inputs are available without caching.
        cached.retain(|value| *value >= self.inputs.len() && is_frozen(*value));
        cached.sort_unstable();
        cached.dedup();
        cached
    }

    /// Returns the cached bytes per record.
    pub(super) fn cached_bytes(&self) -> u64 {
        let Ok(shapes) = self.shapes() else { return u64::MAX };
        let cached = self.cached_values(&self.frozen_values());
        let sizes = cached.iter().filter_map(|value| shapes.get(*value));
        let sizes = sizes.map(|shape| element_count(shape).unwrap_or(u64::MAX));
        sizes.fold(0, u64::saturating_add).saturating_mul(4)
    }

    /// Returns whether any tensor is loaded from the base model's file.
    pub(super) fn uses_base(&self) -> bool {
        let has_fine_tuned = self.tensors.iter().any(|tensor| tensor.base.is_some());
        has_fine_tuned || self.base.as_ref().is_some_and(|base| !base.frozen.is_empty())
    }

    /// Returns the total size in bytes of the tensors that are loaded from the base model's file.
    pub(super) fn base_bytes(&self) -> u64 {
        let frozen = self.base.iter().flat_map(|base| &base.frozen).map(|tensor| &tensor.shape);
        let fine_tuned = self.tensors.iter().filter(|tensor| tensor.base.is_some());
        let shapes = frozen.chain(fine_tuned.map(|tensor| &tensor.shape));
        let sizes = shapes.map(|shape| size(shape).unwrap_or(u64::MAX));
        sizes.fold(0, u64::saturating_add).saturating_mul(4)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::GraphTensor;
    use super::super::tests::network;
    use super::*;

    /// A network with a frozen linear layer, a ReLU and a trained head: `[1, 3]` to `[1, 4]` to `[1, 2]`.
    fn fine_tuning_network() -> Graph {
        let steps = json!([
            { "op": "linear", "x": 0, "weight": "body" },
            { "op": "map", "x": 1, "f": "relu" },
            { "op": "linear", "x": 2, "weight": "head" },
        ]);
        let base = json!({
            "name": "a/model",
            "file": { "name": "model.safetensors", "bytes": 8, "sha256": "0".repeat(64) },
            "frozen": [{ "name": "body", "shape": [4, 3], "from": "layer.weight" }],
        });
        let network = network(json!([{ "shape": [1, 3] }]), &[("head", &[2, 4])], steps);
        Graph { base: serde_json::from_value(base).unwrap(), ..network }
    }

    #[test]
    fn only_the_output_of_the_frozen_part_is_cached() {
        use crate::family::Family as _;
        let network = fine_tuning_network();
        network.validate().unwrap();
        assert_eq!(network.frozen_values(), [true, true, true, false]);
        assert_eq!(network.cached_values(&network.frozen_values()), [2]);
        assert!(network.trains_head_alone());
        // The ReLU's 4 outputs are cached, and `body` has 12 weights. Each number takes 4 bytes.
        assert_eq!((network.cached_bytes(), network.base_bytes()), (16, 48));
        // Only the head is trained and transmitted.
        assert_eq!((network.parameters(3, 2), network.layout(3, 2).total()), (Some(8), 8));
        let memory = network.memory(&crate::spec::DataSpec::new(
            crate::spec::LabelSpec::binary("y", "1", "0"),
            Vec::new(),
        ));
        // While the weights file is loaded, two copies of the 48 bytes of `body` are in memory.
        assert_eq!((memory.frozen, memory.cached_per_record), (96, 16));
    }

    #[test]
    fn a_constant_of_the_trained_part_is_not_cached_if_it_travels() {
        let steps = json!([
            { "op": "parameter", "weight": "body" },
            { "op": "parameter", "weight": "body" },
            { "op": "combine", "x": 0, "y": 1, "f": "add" },
        ]);
        let mut network =
            Graph { steps: serde_json::from_value(steps).unwrap(), ..fine_tuning_network() };
        assert_eq!(network.frozen_values(), [true; 4]);
        let section = json!({ "file": network.base.as_ref().unwrap().file });
        network.tensor_file = serde_json::from_value(section).unwrap();
        assert_eq!(network.frozen_values(), [true, true, false, true]);
    }

    #[test]
    fn network_hash_depends_on_base_content_not_name() {
        let (one, mut other) = (fine_tuning_network(), fine_tuning_network());
        other.base.as_mut().unwrap().file.sha256 = "1".repeat(64);
        assert_ne!(one.hash(), other.hash());
        let mut renamed = fine_tuning_network();
        renamed.base.as_mut().unwrap().name = "another/name".to_owned();
        assert_eq!(one.hash(), renamed.hash(), "the hash must not depend on the base model's name");
    }

    #[test]
    fn invalid_base_settings_give_specific_errors() {
        use crate::family::Family as _;
        let error_after = |change: &dyn Fn(&mut Graph)| {
            let mut network = fine_tuning_network();
            change(&mut network);
            network.validate().unwrap_err().to_string()
        };
        let take_base = |network: &mut Graph| network.base.take().unwrap();
        assert!(
            error_after(&|network| drop(take_base(network)))
                .contains("there is no tensor \"body\"")
        );
        let unread = error_after(&|network| {
            let mut changed = take_base(network);
            changed.frozen.push(FrozenTensor { name: "x".into(), shape: vec![1], from: None });
            network.base = Some(changed);
        });
        assert!(unread.contains("is not used by any step"), "{unread}");
        let duplicate = error_after(&|network| {
            let mut changed = take_base(network);
            changed.frozen[0].name = "head".into();
            network.base = Some(changed);
        });
        assert!(duplicate.contains("\"head\" is listed twice"), "{duplicate}");
        let path_traversal = error_after(&|network| {
            network.base.as_mut().unwrap().file.name = "../model.safetensors".into();
        });
        assert!(path_traversal.contains("is not a valid file name"), "{path_traversal}");
        let unused_base = error_after(&|network| {
            let mut changed = take_base(network);
            changed.frozen.clear();
            network.tensors.push(GraphTensor {
                name: "body".into(),
                shape: vec![4, 3],
                ..network.tensors[0].clone()
            });
            network.base = Some(changed);
        });
        assert!(unused_base.contains("no tensor uses the base model"), "{unused_base}");
        let missing_base = error_after(&|network| {
            take_base(network);
            network.tensors[0].base = Some("x".into());
        });
        assert!(missing_base.contains("model.base"), "{missing_base}");
    }
}

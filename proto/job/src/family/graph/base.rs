//! What a network has learned before: tensors from a public file that every agency holds.
//!
//! Some stay as they are, and of others the difference is learned; the file itself never travels. What depends on frozen
//! tensors alone is the same in every round, so a node computes it once for each record. Must not know what is computed.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::shapes::numbers;
use super::step::Step;
use super::{Graph, size};
use crate::family::pretrained::{PublicFile, check_about};
use crate::spec::{SpecError, require};

/// A pretrained model that a network is part of.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GraphBase {
    /// Its name as people call it: on the model hub, or that of a folder.
    pub name: String,
    /// The commit on the model hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// Its licence, as its card has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub licence: Option<String>,
    /// The file with its weights.
    pub file: PublicFile,
    /// Tensors that stay as the file has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub frozen: Vec<FrozenTensor>,
}

/// A tensor that does not change and does not travel.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FrozenTensor {
    /// Its name in the steps.
    pub name: String,
    /// Its shape.
    pub shape: Vec<u32>,
    /// Its name in the file, where that is another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}

impl FrozenTensor {
    /// Its name in the file.
    pub fn source(&self) -> &str {
        self.from.as_deref().unwrap_or(&self.name)
    }
}

impl GraphBase {
    pub(super) fn check(&self) -> Result<(), SpecError> {
        let (revision, licence) = (self.revision.as_deref(), self.licence.as_deref());
        check_about("model.base", &self.name, revision, licence)?;
        let problem = format!("{:?} is no file of safetensors", self.file.name);
        require(self.file.name.ends_with(".safetensors"), "model.base.file", problem)?;
        self.file.check("model.base.file")
    }
}

impl Graph {
    /// All tensors that steps can read, with their shapes.
    pub fn shapes_of_tensors(&self) -> impl Iterator<Item = (&str, &[u32])> {
        let trained = self.tensors.iter().map(|tensor| (&*tensor.name, &*tensor.shape));
        let frozen = self.base.iter().flat_map(|base| &base.frozen);
        trained.chain(frozen.map(|tensor| (&*tensor.name, &*tensor.shape)))
    }

    /// Of every value, whether it is the same in every round: what frozen tensors alone make of a record.
    pub fn fixed(&self) -> Vec<bool> {
        let Some(base) = &self.base else {
            return vec![false; self.inputs.len() + self.steps.len()];
        };
        let frozen: BTreeSet<&str> = base.frozen.iter().map(|tensor| &*tensor.name).collect();
        let mut fixed = vec![true; self.inputs.len()];
        for step in &self.steps {
            let reads = |value: u32| fixed.get(value as usize).copied().unwrap_or(false);
            let is_fixed = !matches!(step, Step::Dropout(_))
                && step.values().into_iter().all(reads)
                && step.tensors().into_iter().all(|name| frozen.contains(name));
            fixed.push(is_fixed);
        }
        fixed
    }

    /// Whether nothing is trained but a linear map of what frozen tensors make of a record.
    pub(crate) fn trains_head_alone(&self) -> bool {
        let fixed = self.fixed();
        let trained = self.steps.iter().zip(fixed.iter().skip(self.inputs.len()));
        let trained: Vec<&Step> =
            trained.filter(|(_, is_fixed)| !**is_fixed).map(|(step, _)| step).collect();
        self.base.is_some() && matches!(trained[..], [Step::Linear(_)])
    }

    /// The values among these that others are made of: what is kept of a record.
    pub fn kept(&self, fixed: &[bool]) -> Vec<usize> {
        let is_fixed = |value: usize| fixed.get(value).copied().unwrap_or(false);
        let last = (self.inputs.len() + self.steps.len()).saturating_sub(1);
        let mut kept: Vec<usize> = Vec::new();
        for (number, step) in (self.inputs.len()..).zip(&self.steps) {
            if !is_fixed(number) {
                kept.extend(step.values().into_iter().map(|value| value as usize));
            }
        }
        kept.extend([last]);
        // Inputs are there without being kept.
        kept.retain(|value| *value >= self.inputs.len() && is_fixed(*value));
        kept.sort_unstable();
        kept.dedup();
        kept
    }

    /// Bytes of what is kept of each record.
    pub(super) fn bytes_kept(&self) -> u64 {
        let Ok(shapes) = self.shapes() else { return u64::MAX };
        let kept = self.kept(&self.fixed());
        let sizes = kept.iter().filter_map(|value| shapes.get(*value));
        let sizes = sizes.map(|shape| numbers(shape).unwrap_or(u64::MAX));
        sizes.fold(0, u64::saturating_add).saturating_mul(4)
    }

    /// Whether anything comes from the base's file.
    pub(super) fn uses_base(&self) -> bool {
        let begins = self.tensors.iter().any(|tensor| tensor.base.is_some());
        begins || self.base.as_ref().is_some_and(|base| !base.frozen.is_empty())
    }

    /// Bytes of the tensors that come from the file.
    pub(super) fn bytes_of_base(&self) -> u64 {
        let frozen = self.base.iter().flat_map(|base| &base.frozen).map(|tensor| &tensor.shape);
        let begun = self.tensors.iter().filter(|tensor| tensor.base.is_some());
        let shapes = frozen.chain(begun.map(|tensor| &tensor.shape));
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

    /// A frozen map, a function, a head: `[1, 3]` to `[1, 4]` to `[1, 2]`.
    fn tuned() -> Graph {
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
    fn what_frozen_tensors_make_of_a_record_is_kept_at_its_end() {
        use crate::family::Family as _;
        let network = tuned();
        network.validate().unwrap();
        assert_eq!(network.fixed(), [true, true, true, false]);
        assert_eq!(network.kept(&network.fixed()), [2]);
        assert!(network.trains_head_alone());
        assert_eq!((network.bytes_kept(), network.bytes_of_base()), (16, 48));
        // Only the head travels.
        assert_eq!((network.parameters(3, 2), network.layout(3, 2).total()), (Some(8), 8));
        let memory = network.memory(&crate::spec::DataSpec::new(
            crate::spec::LabelSpec::binary("y", "1", "0"),
            Vec::new(),
        ));
        assert_eq!((memory.frozen, memory.kept_per_record), (96, 16));
    }

    #[test]
    fn another_file_is_another_network() {
        let (one, mut other) = (tuned(), tuned());
        other.base.as_mut().unwrap().file.sha256 = "1".repeat(64);
        assert_ne!(one.hash(), other.hash());
        let mut renamed = tuned();
        renamed.base.as_mut().unwrap().name = "another/name".to_owned();
        assert_eq!(one.hash(), renamed.hash(), "what counts is the content");
    }

    #[test]
    fn bases_that_do_not_fit_are_named() {
        use crate::family::Family as _;
        let refused = |change: &dyn Fn(&mut Graph)| {
            let mut network = tuned();
            change(&mut network);
            network.validate().unwrap_err().to_string()
        };
        let base = |network: &mut Graph| network.base.take().unwrap();
        assert!(refused(&|network| drop(base(network))).contains("there is no tensor \"body\""));
        let unread = refused(&|network| {
            let mut own = base(network);
            own.frozen.push(FrozenTensor { name: "x".into(), shape: vec![1], from: None });
            network.base = Some(own);
        });
        assert!(unread.contains("no step reads it"), "{unread}");
        let twice = refused(&|network| {
            let mut own = base(network);
            own.frozen[0].name = "head".into();
            network.base = Some(own);
        });
        assert!(twice.contains("\"head\" is there twice"), "{twice}");
        let foreign = refused(&|network| {
            network.base.as_mut().unwrap().file.name = "../model.safetensors".into();
        });
        assert!(foreign.contains("is no name of a file"), "{foreign}");
        let idle = refused(&|network| {
            let mut own = base(network);
            own.frozen.clear();
            network.tensors.push(GraphTensor {
                name: "body".into(),
                shape: vec![4, 3],
                ..network.tensors[0].clone()
            });
            network.base = Some(own);
        });
        assert!(idle.contains("no tensor comes from it"), "{idle}");
        let nothing = refused(&|network| {
            base(network);
            network.tensors[0].base = Some("x".into());
        });
        assert!(nothing.contains("model.base"), "{nothing}");
    }
}

//! The file with a custom network's own tensors, which travels with the job, and the stated origin of those tensors.
//!
//! The file holds the starting values of trained tensors. It may also hold frozen tensors, and is then the network's
//! base too. This module reads no file.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Graph, GraphBase, size};
use crate::family::pretrained::PublicFile;
use crate::validation::{SpecError, require};

/// Maximum size of the file. Every party holds it in memory while checking it.
const MAX_BYTES: u64 = 1 << 30;

/// The room for each tensor's entry in the file's header, in bytes.
const MAX_ENTRY_BYTES: u64 = 2048;
/// The size of a file without tensors, which only names the origin of a module's frozen layers.
const EMPTY_BYTES: u64 = 16;

/// A safetensors file with a module's tensors, which every party of the job receives.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TensorFile {
    /// The file's name, size and hash.
    pub file: PublicFile,
    /// The folder with the file, unless it lies beside the job file. This setting is never submitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// Where the tensors come from. Without it, only local runs use the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<TensorOrigin>,
    /// The trained tensors that start from the file's values instead of their `initial` rule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trained: Vec<String>,
}

/// The researcher's statement of where a module's tensors come from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TensorOrigin {
    /// They were drawn or constructed without any records.
    Untrained,
    /// They were trained elsewhere, and anyone may see them.
    Public,
    /// They are those of the model of the job with this hash, which becomes an earlier stage.
    Job(String),
}

impl TensorFile {
    /// Returns the hash of the job that is the tensors' origin.
    #[must_use]
    pub fn origin_job(&self) -> Option<&str> {
        match &self.origin {
            Some(TensorOrigin::Job(hash)) => Some(hash),
            _ => None,
        }
    }

    /// Describes the file for data stewards and model cards. Verification compares stored cards with this text.
    #[must_use]
    pub fn describe(&self) -> String {
        let origin = match &self.origin {
            None => "not stated".to_owned(),
            Some(TensorOrigin::Untrained) => "untrained, as the researcher states".to_owned(),
            Some(TensorOrigin::Public) => "public, as the researcher states".to_owned(),
            Some(TensorOrigin::Job(hash)) => format!("job {hash:.12}, an earlier stage"),
        };
        format!(
            "the researcher's tensors ({} bytes, SHA-256 {:.12}), whose origin is {origin}; epsilon excludes any \
             training outside this federation",
            self.file.bytes, self.file.sha256
        )
    }
}

impl Graph {
    /// Returns the network's base if that is its tensor file. The trained model then needs the file too.
    #[must_use]
    pub fn carried_base(&self) -> Option<&GraphBase> {
        let sha256 = &self.tensor_file.as_ref()?.file.sha256;
        self.base.as_ref().filter(|base| base.file.sha256 == *sha256)
    }

    /// Returns the name and shape of each tensor that the tensor file must hold.
    #[must_use]
    pub fn carried_tensors(&self) -> Vec<(&str, &[u32])> {
        let Some(carried) = &self.tensor_file else { return Vec::new() };
        let trained = self.tensors.iter().filter(|tensor| carried.trained.contains(&tensor.name));
        let frozen = self.carried_base().into_iter().flat_map(|base| &base.frozen);
        let trained = trained.map(|tensor| (&*tensor.name, &*tensor.shape));
        trained.chain(frozen.map(|tensor| (&*tensor.name, &*tensor.shape))).collect()
    }

    pub(super) fn check_tensor_file(&self) -> Result<(), SpecError> {
        const FIELD: &str = "model.tensor_file";
        let Some(carried) = &self.tensor_file else { return Ok(()) };
        let bytes = carried.file.bytes;
        let problem = format!(
            "has {bytes} bytes, and a job carries at most {MAX_BYTES}: name a public model as the network's `base`"
        );
        require(bytes <= MAX_BYTES, FIELD, problem)?;
        carried.file.check(FIELD)?;
        let is_own =
            |name: &String| self.tensors.iter().any(|t| t.name == *name && t.base.is_none());
        let are_own =
            carried.trained.len() <= self.tensors.len() && carried.trained.iter().all(is_own);
        require(are_own, FIELD, "`trained` must name trained tensors without a `base`")?;
        if let Some(base) = self.carried_base() {
            let is_plain = base.file == carried.file
                && base.frozen.iter().all(|tensor| tensor.from.is_none())
                && self.tensors.iter().all(|tensor| tensor.base.is_none());
            require(
                is_plain,
                FIELD,
                "as the base, it holds only frozen tensors, under their own names",
            )?;
        }
        if let Some(hash) = carried.origin_job() {
            let is_hash =
                hash.len() == 64 && hash.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
            require(is_hash, FIELD, "`origin.job` must be a job's whole hash")?;
            let has_one_source = self.base.is_none() || self.carried_base().is_some();
            require(
                has_one_source,
                FIELD,
                "a job as the origin cannot be combined with another `base`",
            )?;
        }
        // The policy's limits on parameters and memory thus bound the file too.
        let room = self.carried_tensors().into_iter().map(|(_, shape)| {
            size(shape).unwrap_or(u64::MAX).saturating_mul(4).saturating_add(MAX_ENTRY_BYTES)
        });
        let problem =
            format!("has {bytes} bytes, more than its tensors need: export the module again");
        require(bytes <= room.fold(EMPTY_BYTES, u64::saturating_add), FIELD, problem)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::tests::network;
    use super::*;

    fn carrying(bytes: u64, digit: &str, origin: &Value) -> Graph {
        let steps = json!([{ "op": "linear", "x": 0, "weight": "head" }]);
        let file = json!({ "name": "t.safetensors", "bytes": bytes, "sha256": digit.repeat(64) });
        let section = json!({ "file": file, "origin": origin, "trained": ["head"] });
        let plain = network(json!([{ "shape": [1, 3] }]), &[("head", &[2, 3])], steps);
        Graph { tensor_file: serde_json::from_value(section).unwrap(), ..plain }
    }

    #[test]
    fn oversized_files_and_malformed_origins_are_refused() {
        carrying(100, "0", &json!("public")).check_tensor_file().unwrap();
        for (bytes, origin, expected) in [
            (3000, json!("public"), "more than its tensors need"),
            (u64::MAX, json!("public"), "a job carries at most"),
            (100, json!({ "job": "../x" }), "whole hash"),
        ] {
            let error = carrying(bytes, "0", &origin).check_tensor_file().unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn the_hash_covers_exactly_the_tensors_that_travel() {
        let hash = |digit, origin: Value| carrying(100, digit, &origin).hash();
        assert_ne!(hash("0", json!("public")), hash("1", json!("public")));
        assert_ne!(hash("0", json!("public")), hash("0", json!("untrained")));
        let submitted = Graph { tensor_file: None, ..carrying(100, "0", &Value::Null) };
        assert_eq!(hash("0", Value::Null), submitted.hash());
    }
}

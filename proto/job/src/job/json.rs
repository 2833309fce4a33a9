//! Non-generic JSON conversions for the large types.
//!
//! Derived serde code is instantiated in every calling crate and for every deserialiser, which costs a megabyte of
//! compiled code for a manifest. Other crates call these functions instead.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use serde_json::Value;

use crate::manifest::Manifest;
use crate::spec::{DataSpec, JobSpec, ModelSpec};

/// Parses a manifest without validating it.
///
/// # Errors
/// If the text is not a manifest.
pub fn parse_manifest(text: &str) -> serde_json::Result<Manifest> {
    serde_json::from_str(text)
}

/// Serialises a manifest.
///
/// # Errors
/// If it cannot be expressed in JSON.
pub fn manifest_to_value(manifest: &Manifest) -> serde_json::Result<Value> {
    serde_json::to_value(manifest)
}

/// Serialises a job as compact JSON, with its fields in the order of their declaration.
///
/// # Errors
/// If it cannot be expressed in JSON.
pub fn job_to_string(job: &JobSpec) -> serde_json::Result<String> {
    serde_json::to_string(job)
}

/// Parses the `data` section without validating it.
///
/// # Errors
/// If the text is not a `data` section.
pub fn parse_data(text: &str) -> serde_json::Result<DataSpec> {
    serde_json::from_str(text)
}

/// Parses the `model` section without validating it.
///
/// # Errors
/// If the text is not a `model` section.
pub fn parse_model(text: &str) -> serde_json::Result<ModelSpec> {
    serde_json::from_str(text)
}

/// Serialises the `model` section.
///
/// # Errors
/// For a query job, which has no model.
pub fn model_to_value(model: &ModelSpec) -> serde_json::Result<Value> {
    serde_json::to_value(model)
}

/// Serialises the `model` section, for use with `#[serde(serialize_with)]`.
///
/// # Errors
/// If [`model_to_value`] or the serialiser fails.
pub fn write_model<S: Serializer>(model: &ModelSpec, serializer: S) -> Result<S::Ok, S::Error> {
    model_to_value(model).map_err(ser::Error::custom)?.serialize(serializer)
}

/// Deserialises the `model` section, for use with `#[serde(deserialize_with)]`.
///
/// # Errors
/// If the deserialiser or [`parse_model`] fails.
pub fn read_model<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ModelSpec, D::Error> {
    parse_model(&Value::deserialize(deserializer)?.to_string()).map_err(de::Error::custom)
}

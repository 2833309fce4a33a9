//! Tests of query jobs: their serialised form and the sections that they must not have.

use super::*;
use crate::fixtures::{JOB, manifest};
use crate::manifest::{Manifest, Start};
use crate::query::Person;
use crate::query::samples::{by_port, spec as query};

/// A query in job file syntax.
const QUERY_JOB: &str = r#"
name = "query-by-hand"
description = "How many rows there are."
agencies = ["a", "b", "c", "d", "e"]
dataset = "d"

[privacy]
mode = "record"
delta = 1e-6

[query]
columns = {}
tables = [{ rows = true }]
noise_multiplier = 20.0
answer = { columns = [{ name = "n", formula = { rows = { table = 0 } } }] }
"#;

fn agencies() -> Vec<String> {
    ["a", "b", "c", "d", "e"].map(str::to_owned).to_vec()
}

#[test]
fn query_job_has_no_data_model_or_training_section() {
    let spec = JobSpec::from_query(by_port(), "flights", &agencies(), 1e-6).unwrap();
    // The name is the prefix followed by 12 digits of a hash.
    assert!(spec.name.starts_with("query-") && spec.name.len() == 18, "{}", spec.name);
    assert!(spec.description.starts_with("Of all rows, for each port"), "{}", spec.description);
    let text = canonical_json(&spec).unwrap();
    let fields: serde_json::Map<_, _> = serde_json::from_str(&text).unwrap();
    let names: Vec<&str> = fields.keys().map(String::as_str).collect();
    let expected =
        ["agencies", "dataset", "description", "name", "privacy", "query", "secure_aggregation"];
    assert_eq!(names, expected);
    assert_eq!(serde_json::from_str::<JobSpec>(&text).unwrap(), spec);
    let other = JobSpec::from_query(by_port(), "trains", &agencies(), 1e-6).unwrap();
    assert_ne!(spec.name, other.name);
    assert!(!spec.has_name_of_another_query());
    let misnamed = JobSpec { name: spec.name, ..other };
    assert!(misnamed.has_name_of_another_query());
    let training_job = JobSpec { name: misnamed.name, ..manifest(JOB).spec };
    assert!(training_job.has_name_of_another_query());
    assert!(!JobSpec::from_toml(QUERY_JOB).unwrap().has_name_of_another_query());
}

#[test]
fn training_job_serialises_no_query_and_needs_a_model() {
    let text = manifest(JOB).to_canonical().unwrap();
    assert!(!text.contains("\"query\"") && text.contains("\"training\""), "{text}");
    let (before, rest) = JOB.split_once("[model]").unwrap();
    let after = rest.split_once("\n[").unwrap().1;
    let error = JobSpec::from_toml(&format!("{before}[{after}")).unwrap_err().to_string();
    assert!(error.contains("model: missing field `model`"), "{error}");
}

#[test]
fn privacy_unit_comes_from_the_query() {
    let person = Some(Person { column: "who".into(), records: 2 });
    let person_query = QuerySpec { person, ..query() };
    let spec = JobSpec::from_query(person_query, "d", &agencies(), 1e-6).unwrap();
    assert_eq!((spec.unit(), spec.privacy.mode), (tributary_dp::Unit::Person, PrivacyMode::Person));
    assert_eq!(spec.person_column().map(String::as_str), Some("who"));
    let rows = JobSpec::from_query(query(), "d", &agencies(), 1e-6).unwrap();
    assert_eq!((rows.unit(), rows.person_column()), (tributary_dp::Unit::Record, None));
    let mixed = JobSpec { privacy: spec.privacy, ..rows };
    assert!(mixed.validate().unwrap_err().to_string().contains("mode \"record\""));
}

#[test]
fn query_job_file_rejects_training_sections() {
    let spec = JobSpec::from_toml(QUERY_JOB).unwrap();
    let manifest = Manifest { spec, ..manifest(JOB) };
    let text = manifest.to_canonical().unwrap();
    assert_eq!(Manifest::from_canonical(&text).unwrap(), manifest);
    let section = |name: &str| {
        let (_, rest) = JOB.split_once(&format!("[{name}]")).unwrap();
        let body = rest.split("\n[").next().unwrap();
        format!("{QUERY_JOB}\n[{name}]{body}\n")
    };
    for (text, message) in [
        (section("data"), "data: applies only to training jobs"),
        (section("model"), "model: applies only to training jobs"),
        (section("training"), "training: applies only to training jobs"),
        (format!("{QUERY_JOB}\n[evaluation]\n"), "evaluation: applies only to training jobs"),
        (
            QUERY_JOB.replace("\"record\"", "\"none\""),
            "privacy: a query sets only mode \"record\" and delta",
        ),
        (
            QUERY_JOB.replace("delta = 1e-6", "delta = 1e-6\nepsilon = 1.0"),
            "privacy: a query sets only mode",
        ),
        (QUERY_JOB.replace("delta = 1e-6", ""), "privacy.delta: must be in (0, 0.01)"),
        (QUERY_JOB.replace("= 20.0", "= 0.0"), "query.noise_multiplier: must be between"),
        (QUERY_JOB.replace("table = 0", "table = 3"), "query.answer: a formula"),
    ] {
        let error = JobSpec::from_toml(&text).unwrap_err().to_string();
        assert!(error.contains(message), "{message}: {error}");
    }
}

#[test]
fn queries_need_manifest_version_5() {
    let spec = JobSpec::from_toml(QUERY_JOB).unwrap();
    let with_version = |version| Manifest { version, spec: spec.clone(), ..manifest(JOB) };
    assert!(with_version(5).validate().is_ok());
    let error = with_version(4).validate().unwrap_err().to_string();
    assert!(error.contains("version 4 of the manifest does not support queries"), "{error}");
    let hash = "0".repeat(64);
    let start = Some(Start {
        job: hash.clone(),
        state_hash: hash,
        stages: Vec::new(),
        statistics_version: None,
    });
    let error = Manifest { start, ..with_version(5) }.validate().unwrap_err().to_string();
    assert!(error.contains("cannot continue another job"), "{error}");
}

#[test]
fn the_unit_of_rates_does_not_change_the_name() {
    let named = |event: &str, per: u64| {
        let rates = serde_json::json!({ "rates": {
            "exit": { "column": "x" }, "event": event, "event_value": 1.0, "display": { "per": per },
        } });
        let query = QuerySpec { analysis: Some(serde_json::from_value(rates).unwrap()), ..query() };
        name(&query, "d", &agencies(), (None, None), &[]).unwrap()
    };
    assert_eq!(named("died", 100), named("died", 1000));
    assert_ne!(named("died", 100), named("left", 100));
}

//! Tests of query jobs: their serialised form and the sections that they may not have.

use super::*;
use crate::manifest::{Manifest, Start};
use crate::plan::tests::{JOB, manifest};
use crate::query::Person;
use crate::query::tests::{by_port, spec as query};

/// A query in job file syntax.
const ASKING: &str = r#"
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
fn a_question_is_a_job_without_data_model_and_training() {
    let spec = JobSpec::from_query(by_port(), "flights", &agencies(), 1e-6).unwrap();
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
    let posing = JobSpec { name: spec.name, ..other };
    assert!(posing.has_name_of_another_query());
    let trains = JobSpec { name: posing.name, ..manifest(JOB).spec };
    assert!(trains.has_name_of_another_query());
    assert!(!JobSpec::from_toml(ASKING).unwrap().has_name_of_another_query());
}

#[test]
fn jobs_that_train_say_nothing_of_questions() {
    let text = manifest(JOB).to_canonical().unwrap();
    assert!(!text.contains("\"query\"") && text.contains("\"training\""), "{text}");
    let (before, rest) = JOB.split_once("[model]").unwrap();
    let after = rest.split_once("\n[").unwrap().1;
    let error = JobSpec::from_toml(&format!("{before}[{after}")).unwrap_err().to_string();
    assert!(error.contains("model: missing field `model`"), "{error}");
}

#[test]
fn the_unit_is_that_of_the_question() {
    let person = Some(Person { column: "who".into(), records: 2 });
    let asked = QuerySpec { person, ..query() };
    let spec = JobSpec::from_query(asked, "d", &agencies(), 1e-6).unwrap();
    assert_eq!((spec.unit(), spec.privacy.mode), (tributary_dp::Unit::Person, PrivacyMode::Person));
    assert_eq!(spec.person_column().map(String::as_str), Some("who"));
    let rows = JobSpec::from_query(query(), "d", &agencies(), 1e-6).unwrap();
    assert_eq!((rows.unit(), rows.person_column()), (tributary_dp::Unit::Record, None));
    let mixed = JobSpec { privacy: spec.privacy, ..rows };
    assert!(mixed.validate().unwrap_err().to_string().contains("mode \"record\""));
}

#[test]
fn a_file_of_a_question_is_short_and_has_nothing_else() {
    let spec = JobSpec::from_toml(ASKING).unwrap();
    let manifest = Manifest { spec, ..manifest(JOB) };
    let text = manifest.to_canonical().unwrap();
    assert_eq!(Manifest::from_canonical(&text).unwrap(), manifest);
    let section = |name: &str| {
        let (_, rest) = JOB.split_once(&format!("[{name}]")).unwrap();
        let own = rest.split("\n[").next().unwrap();
        format!("{ASKING}\n[{name}]{own}\n")
    };
    for (text, says) in [
        (section("data"), "data: is for jobs that train a model"),
        (section("model"), "model: is for jobs that train a model"),
        (section("training"), "training: is for jobs that train a model"),
        (format!("{ASKING}\n[evaluation]\n"), "evaluation: is for jobs that train a model"),
        (ASKING.replace("\"record\"", "\"none\""), "privacy: mode \"record\" and delta"),
        (ASKING.replace("delta = 1e-6", "delta = 1e-6\nepsilon = 1.0"), "privacy: mode"),
        (ASKING.replace("delta = 1e-6", ""), "privacy.delta: must be in (0, 0.01)"),
        (ASKING.replace("= 20.0", "= 0.0"), "query.noise_multiplier: must be between"),
        (ASKING.replace("table = 0", "table = 3"), "query.answer: a formula"),
    ] {
        let error = JobSpec::from_toml(&text).unwrap_err().to_string();
        assert!(error.contains(says), "{says}: {error}");
    }
}

#[test]
fn only_manifests_from_version_five_on_have_questions() {
    let spec = JobSpec::from_toml(ASKING).unwrap();
    let of = |version| Manifest { version, spec: spec.clone(), ..manifest(JOB) };
    assert!(of(5).validate().is_ok());
    let error = of(4).validate().unwrap_err().to_string();
    assert!(error.contains("version 4 of the manifest knows no questions"), "{error}");
    let hash = "0".repeat(64);
    let start = Some(Start { job: hash.clone(), state_hash: hash });
    let error = Manifest { start, ..of(5) }.validate().unwrap_err().to_string();
    assert!(error.contains("cannot continue another job"), "{error}");
}

//! Snapshots of everything that the parties of a job must agree on: job hashes, round parameter hashes, planned
//! releases (noisy sums) and privacy costs. If a line of a snapshot changes, a stored job would no longer verify,
//! so put the change behind a new manifest version (`src/stored/`) or undo it. Do not change the names of snapshots, the
//! labels inside them, or the jobs in `released/jobs.txt`.
//!
//! `INSTA_UPDATE=always cargo test -p tributary-job --test unchanged` writes the lines for a new version.

#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use serde_json::{Value, json};
use tributary_dp::{Identification, PrivacyStatement};
use tributary_job::{Job, JobSpec, Manifest, Plan, canonical_json};

/// Manifest versions of jobs without a warm start. The snapshot has full plans for the last one, and hashes for the
/// others.
const VERSIONS: [u32; 3] = [1, 2, 3];

/// The last version without queries, and the first with them.
const QUERY_VERSIONS: [u32; 2] = [4, 5];

/// The last version without custom networks, and the first with them.
const CUSTOM_NETWORK_VERSIONS: [u32; 2] = [7, 8];

/// The last version that clamped large counts, and the first with enough headroom in its lanes to never clamp them.
const HEADROOM_VERSIONS: [u32; 2] = [8, 9];

/// The last version that summed the sensitivities of a query's tables of sums (one per entry of `tables`), and the
/// first that bounds them jointly.
const SENSITIVITY_VERSIONS: [u32; 2] = [9, 10];

/// The last version with the Renyi accountant, and the first with the privacy loss distribution accountant.
const ACCOUNTANT_VERSIONS: [u32; 2] = [10, 11];

/// The last version that composes the privacy costs of training and evaluation sequentially, and the first that
/// composes them in parallel.
const COMPOSITION_VERSIONS: [u32; 2] = [11, 12];

/// The newest versions of releases 0.4.0 to 0.9.0.
const RELEASE_VERSIONS: [u32; 6] = [13, 14, 15, 16, 17, 18];

/// Declared records of the first agency, and the increment for each further agency.
const RECORDS: u64 = 1000;

/// Builds a manifest with fixed keys and nonce. It is parsed from JSON, so that fields added in later versions are
/// omitted.
fn manifest(spec: &JobSpec, version: u32, records: u64) -> Manifest {
    let key = |number: usize| format!("{number:064x}");
    let member = |(number, agency): (usize, &String)| {
        let declared = records * (number as u64 + 1);
        json!({ "agency": agency, "signing_key": key(number + 1), "declared_records": declared })
    };
    let roster: Vec<Value> = spec.agencies.iter().enumerate().map(member).collect();
    let manifest = json!({
        "version": version,
        "spec": spec,
        "roster": roster,
        "aggregator_key": key(0),
        "nonce": "00",
    });
    serde_json::from_value(manifest).unwrap()
}

/// Returns the stored jobs of these groups by their names. A line of the file has a group, a name and a specification.
fn stored_jobs(groups: &[&str]) -> BTreeMap<String, JobSpec> {
    let read = |line: &str| {
        let [group, name, spec] = *line.splitn(3, ' ').collect::<Vec<_>>() else {
            panic!("{line}")
        };
        groups.contains(&group).then(|| (name.to_owned(), serde_json::from_str(spec).unwrap()))
    };
    include_str!("released/jobs.txt").lines().filter_map(read).collect()
}

fn toy_job() -> JobSpec {
    stored_jobs(&["scenario"]).remove("toy-job").unwrap()
}

/// Applies a JSON merge patch (RFC 7396), in which null removes a field.
fn merged(mut target: Value, patch: &Value) -> Value {
    let Value::Object(changes) = patch else { return patch.clone() };
    if !target.is_object() {
        target = json!({});
    }
    let fields = target.as_object_mut().unwrap();
    for (name, change) in changes {
        let old = fields.remove(name).unwrap_or_default();
        if !change.is_null() {
            fields.insert(name.clone(), merged(old, change));
        }
    }
    target
}

/// Returns (snapshot label, job) for variants of `toy` with the privacy modes, encodings and training methods that no
/// sample job covers.
fn variants(toy: &JobSpec) -> Vec<(&'static str, JobSpec)> {
    let local = json!({ "epochs": 2, "batch_size": 8, "learning_rate": 0.25 });
    let scaffold = merged(local.clone(), &json!({ "scaffold": true }));
    let non_private = json!({ "mode": "none", "epsilon": null });
    [
        ("noise given", json!({ "privacy": { "epsilon": null, "noise_multiplier": 1.5 } })),
        ("no noise", json!({ "privacy": non_private })),
        ("local noise", json!({ "privacy": { "mode": "record-local" } })),
        ("central noise", json!({ "privacy": { "mode": "central" } })),
        (
            "persons",
            json!({
                "privacy": { "mode": "person" },
                "data": { "person_column": "who", "max_records_per_person": 8 },
            }),
        ),
        (
            "agencies",
            json!({
                "privacy": {
                    "mode": "silo", "epsilon": null, "noise_multiplier": 5.0, "sampling_rate": 1.0,
                },
                "training": { "local": local },
            }),
        ),
        ("adaptive clipping", json!({ "privacy": { "adaptive_clip": {} } })),
        ("compact", json!({ "privacy": { "compact": { "resolution": 4.0 } } })),
        ("one evaluation", json!({ "evaluation": { "bins": 4 } })),
        (
            "scaffold",
            json!({ "privacy": non_private, "training": { "momentum": 0.0, "local": scaffold } }),
        ),
        (
            "own tensors",
            json!({
                "privacy": non_private,
                "training": { "personal": ["layers.1"], "local": local },
                "evaluation": {},
            }),
        ),
    ]
    .into_iter()
    .map(|(name, patch)| {
        let spec = merged(serde_json::to_value(toy).unwrap(), &patch);
        (name, serde_json::from_value(spec).unwrap())
    })
    .collect()
}

/// Appends a job's hashes and plan under each manifest version to the snapshot text. The n-th agency declares
/// `n * records` records.
fn describe(out: &mut String, name: &str, spec: &JobSpec, records: u64, versions: &[u32]) {
    for version in versions.iter().copied() {
        writeln!(out, "\n{name}, version {version}").unwrap();
        let job = match Job::new(manifest(spec, version, records)) {
            Ok(job) => job,
            Err(problem) => {
                writeln!(out, "  refused: {problem}").unwrap();
                continue;
            }
        };
        let (plan, state) = (job.plan(), job.initial_state().hash(&job.hash()));
        writeln!(out, "  job {}\n  first state {state}", job.hash()).unwrap();
        let is_last_version = versions.last() == Some(&version);
        // `rounds` is run-length encoded: (operation, number of consecutive rounds).
        let (mut rounds, mut seen) = (Vec::<(String, u32)>::new(), BTreeSet::new());
        for round in 0..plan.rounds {
            let operation = plan.operation(round).unwrap();
            let operation_json = serde_json::to_value(operation).unwrap();
            let kind = operation_json["operation"].as_str().unwrap().to_owned();
            match rounds.last_mut() {
                Some((last, count)) if *last == kind => *count += 1,
                _ => rounds.push((kind.clone(), 1)),
            }
            if seen.insert(kind.clone()) {
                let hash = plan.params_hash(operation).unwrap();
                writeln!(out, "  {kind} {hash}").unwrap();
                if is_last_version {
                    writeln!(out, "    {}", canonical_json(&operation_json).unwrap()).unwrap();
                }
            }
        }
        let rounds: Vec<_> = rounds.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
        writeln!(out, "  rounds: {}", rounds.join(", ")).unwrap();
        if is_last_version {
            costs(out, spec, plan);
        }
    }
}

/// Appends the number of charged releases (noisy sums) of each kind, and the epsilon against each adversary. Epsilon
/// has six decimal places, because later digits differ between processors.
fn costs(out: &mut String, spec: &JobSpec, plan: &Plan) {
    let Some(privacy) = &plan.privacy else { return };
    let identification = Identification {
        unit: spec.unit(),
        job_hash: None,
        book_hash: None,
        audit_lower_bound: None,
    };
    let statement = match PrivacyStatement::for_job(privacy, identification) {
        Ok(statement) => serde_json::to_value(statement).unwrap(),
        Err(problem) => return writeln!(out, "  no statement: {problem}").unwrap(),
    };
    for release in statement["claims"]["releases"].as_array().unwrap() {
        let kind = release["kind"].as_str().unwrap();
        writeln!(out, "  charged: {} {kind}", release["count"]).unwrap();
    }
    for claim in statement["claims"]["adversaries"].as_array().unwrap() {
        let epsilon = claim["guarantee"]["epsilon"]["epsilon"].as_f64();
        let epsilon = epsilon.map_or("none".to_owned(), |epsilon| format!("{epsilon:.6}"));
        writeln!(out, "  epsilon {epsilon} {}", claim["adversary"].as_str().unwrap()).unwrap();
    }
}

#[test]
fn training_job_hashes_and_plans_are_unchanged() {
    let samples = stored_jobs(&["benchmark", "scenario", "demo"]);
    assert!(samples.len() >= 13, "{:?}", samples.keys());
    let mut out = String::new();
    for (name, spec) in &samples {
        describe(&mut out, name, spec, RECORDS, &VERSIONS);
    }
    let toy = &samples["toy-job"];
    for (name, spec) in variants(toy) {
        describe(&mut out, &format!("toy-job with {name}"), &spec, RECORDS, &VERSIONS);
    }
    // For tables above 2^20 records, statistics and evaluations use a sample.
    describe(&mut out, "toy-job with large tables", toy, 2_000_000, &VERSIONS);
    insta::assert_snapshot!("jobs", out);
}

#[test]
fn query_hashes_and_plans_are_unchanged() {
    let rows = json!({
        "columns": {
            "delay": { "number": { "min": -30.0, "max": 180.0 } },
            "port": { "text": { "values": ["EWR", "JFK", "LGA"] } },
        },
        "filter": { "compare": { "column": "delay", "is": "greater", "to": 15.0 } },
        "groups": [{ "values": { "column": "port" } }],
        "tables": [{ "rows": true, "moments": [{ "columns": ["delay"], "products": [[1, 0]] }] }],
        "answer": { "columns": [
            { "name": "port", "formula": { "group": 0 } },
            { "name": "n", "formula": { "rows": { "table": 0 } } },
            { "name": "late", "formula": { "mean": { "table": 0, "column": "delay" } } },
        ] },
        "noise_multiplier": 20.0,
    });
    let persons = merged(rows.clone(), &json!({ "person": { "column": "who", "records": 2 } }));
    let agencies = ["a", "b", "c", "d", "e"].map(str::to_owned);
    let mut out = String::new();
    for (name, query) in [("rows", rows), ("persons", persons)] {
        let query = serde_json::from_value(query).unwrap();
        let mut spec = JobSpec::from_query(query, "flights", &agencies, 1e-6).unwrap();
        // Use the `min_survivors` with which the snapshot was made. It is an ordinary job setting, so its default may
        // change without a new manifest version.
        spec.secure_aggregation.min_survivors = 3;
        let name = format!("{name}: {}", spec.name);
        describe(&mut out, &name, &spec, RECORDS, &QUERY_VERSIONS);
    }
    insta::assert_snapshot!("questions", out);
}

/// Covers the sensitivity of queries with mutually exclusive filters, and of a query that counts persons and has fewer
/// groups (here 1) than the maximum number of rows per person (here 16).
#[test]
fn query_noise_is_unchanged() {
    let port_filter = |port: &str| json!({ "in": { "column": "port", "values": [port] } });
    let rows = json!({
        "columns": { "port": { "text": { "values": ["EWR", "JFK", "LGA"] } } },
        "tables": [
            { "filter": port_filter("EWR"), "rows": true },
            { "filter": port_filter("JFK"), "rows": true },
            { "filter": { "not": { "any": [port_filter("EWR"), port_filter("JFK")] } }, "rows": true },
        ],
        "answer": { "columns": [{ "name": "n", "formula": { "rows": { "table": 0 } } }] },
        "noise_multiplier": 20.0,
    });
    let person_count_patch = json!({
        "person": { "column": "who", "records": 16 },
        "tables": [{ "persons": true, "rows": true }],
    });
    let persons = merged(rows.clone(), &person_count_patch);
    let agencies = ["a", "b", "c", "d", "e"].map(str::to_owned);
    let mut out = String::new();
    for (name, query) in [("rows", rows), ("persons", persons)] {
        let query = serde_json::from_value(query).unwrap();
        let mut spec = JobSpec::from_query(query, "flights", &agencies, 1e-6).unwrap();
        spec.secure_aggregation.min_survivors = 3;
        let name = format!("{name}: {}", spec.name);
        describe(&mut out, &name, &spec, RECORDS, &SENSITIVITY_VERSIONS);
    }
    insta::assert_snapshot!("norms", out);
}

/// Agencies' policies identify custom networks by hash, so the hashes must not change.
#[test]
fn custom_network_hashes_and_plans_are_unchanged() {
    let samples = stored_jobs(&["network"]);
    let mut out = String::new();
    for (name, spec) in &samples {
        describe(&mut out, name, spec, RECORDS, &CUSTOM_NETWORK_VERSIONS);
        writeln!(out, "  {}", spec.model.family().describe(spec.data.output_width())).unwrap();
    }
    assert_eq!(samples.len(), 3);
    insta::assert_snapshot!("networks", out);
}

/// Covers counts so large that manifest versions before 9 clamp them to fit a lane.
#[test]
fn plans_for_many_agencies_with_large_tables_are_unchanged() {
    let toy = serde_json::to_value(toy_job()).unwrap();
    let agencies: Vec<String> = (0..100).map(|i| format!("a{i}")).collect();
    let spec = merged(toy, &json!({ "agencies": agencies, "evaluation": {} }));
    let spec: JobSpec = serde_json::from_value(spec).unwrap();
    let mut out = String::new();
    describe(&mut out, "toy-job of a hundred agencies", &spec, 20_000, &HEADROOM_VERSIONS);
    insta::assert_snapshot!("room", out);
}

/// Noise calibration is identical on every processor, so this snapshot is portable.
#[test]
fn noise_for_a_target_epsilon_is_unchanged() {
    let mut samples = stored_jobs(&["benchmark", "scenario", "demo"]);
    samples.retain(|_, spec| spec.privacy.epsilon.is_some());
    assert!(samples.len() >= 8, "{:?}", samples.keys());
    let mut out = String::new();
    for (name, spec) in &samples {
        describe(&mut out, name, spec, RECORDS, &ACCOUNTANT_VERSIONS);
    }
    let toy = &samples["toy-job"];
    for (name, spec) in variants(toy).into_iter().filter(|(_, s)| s.privacy.epsilon.is_some()) {
        describe(&mut out, &format!("toy-job with {name}"), &spec, RECORDS, &ACCOUNTANT_VERSIONS);
    }
    for epsilon in [0.3, 1.0, 8.0, 20.0, 60.0] {
        let spec = merged(
            serde_json::to_value(toy).unwrap(),
            &json!({ "privacy": { "epsilon": epsilon, "statistics_noise_multiplier": 80.0 } }),
        );
        let name = format!("toy-job with epsilon {epsilon}");
        let spec = serde_json::from_value(spec).unwrap();
        describe(&mut out, &name, &spec, RECORDS, &ACCOUNTANT_VERSIONS);
    }
    insta::assert_snapshot!("losses", out);
}

#[test]
fn noise_of_jobs_with_held_out_records_is_unchanged() {
    let samples = stored_jobs(&["scenario"]);
    let toy = samples["toy-job"].clone();
    let variants = variants(&toy).into_iter().map(|(name, spec)| (name.to_owned(), spec));
    let mut out = String::new();
    for (name, spec) in samples.into_iter().chain(variants) {
        let spec = merged(serde_json::to_value(spec).unwrap(), &json!({ "evaluation": {} }));
        let spec: JobSpec = serde_json::from_value(spec).unwrap();
        if spec.privacy.mode.is_private() {
            describe(&mut out, &name, &spec, RECORDS, &COMPOSITION_VERSIONS);
        }
    }
    insta::assert_snapshot!("parts", out);
}

/// The toy job's variants have the same keys as under earlier versions, so any difference is due to the version alone.
#[test]
fn plans_under_the_versions_of_recent_releases_are_unchanged() {
    let toy = toy_job();
    let mut out = String::new();
    for version in RELEASE_VERSIONS {
        for (name, spec) in [("no change", toy.clone())].into_iter().chain(variants(&toy)) {
            describe(&mut out, &format!("toy-job with {name}"), &spec, RECORDS, &[version]);
        }
    }
    insta::assert_snapshot!("releases", out);
}

/// Uses a job that was run with the first software release (commit `dd5d274`). Its five agencies signed round contexts
/// derived from these hashes, and charged their privacy budgets under them.
#[test]
fn a_job_of_the_first_software_release_keeps_its_hashes_and_epsilon() {
    let text = include_str!("released/manifest.json").trim_end();
    let job = Job::from_canonical(text).unwrap();
    let plan = job.plan();
    let hash = |round| plan.params_hash(plan.operation(round).unwrap()).unwrap().to_string();
    for (found, signed) in [
        (
            job.hash().to_string(),
            "51de1f7d10bf3f9e88a4d4dd79911daee0fe47e15d8547180e3fe91dee242bfe",
        ),
        (hash(0), "4abba3900fd01fd51b29c500e6d3386358be8ef4aab4426c7cb706361a50491d"),
        (hash(1), "489185c698ceb4d09a4f96c942b130b1933f3ce893c6b41d34609e3f9365107b"),
        (
            job.initial_state().hash(&job.hash()).to_string(),
            "12e4458780785000fb4a7b00e5f5e8e5dbc0c9902815d015df835d1e31f13157",
        ),
    ] {
        assert_eq!(found, signed);
    }
    let statement: PrivacyStatement =
        serde_json::from_str(include_str!("released/privacy-statement.json")).unwrap();
    statement.verify().unwrap();
    assert_eq!(Some(statement.job().unwrap()), plan.privacy);
    let epsilon = plan.epsilon().unwrap().unwrap().epsilon;
    assert!((epsilon / 1.897_323_942_788_982 - 1.0).abs() < 1e-9, "{epsilon}");
}

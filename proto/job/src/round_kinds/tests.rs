//! Tests of the privacy cost of held-out and training records, by manifest version.

use tributary_dp::{JobPrivacy, Part};

use super::*;
use crate::version::Version;

/// Returns the privacy accounting of two sample jobs under manifest versions 11 and 12, each with the ratio of its
/// training noise to that of version 10.
fn noise_by_version() -> Vec<[(JobPrivacy, f64); 2]> {
    let stopping = include_str!("../../../../simulations/scenarios/stopping-job.toml");
    let states = include_str!("../../../../simulations/scenarios/states-job.toml");
    let compare_versions = |text| {
        let mut spec = JobSpec::from_toml(text).unwrap();
        // The software releases that introduced these manifest versions used an evaluation noise multiplier of 10 by
        // default.
        if spec.fairness.is_some() {
            spec.evaluation.as_mut().unwrap().noise_multiplier = 10.0;
        }
        let declared = vec![10_000; spec.agencies.len()];
        let planned = |version| {
            let version = Version::new(version).unwrap();
            let plan = Plan::derive(&spec, &declared, version.into(), false, [0; 32]).unwrap();
            assert!(plan.epsilon().unwrap().unwrap().epsilon <= spec.privacy.epsilon.unwrap());
            plan.privacy.unwrap()
        };
        let noise_multiplier = |job: &JobPrivacy| job.main.release.parameters.noise_multiplier;
        let version_10_multiplier = noise_multiplier(&planned(10));
        [11, 12]
            .map(planned)
            .map(|job| (job.clone(), noise_multiplier(&job) / version_10_multiplier))
    };
    [stopping, states].map(compare_versions).into()
}

/// Up to version 11, a record can be held out in one round and trained on in another, if its table changes between
/// those rounds. Version 11 nevertheless needs less noise than version 10, because its accountant is tighter.
#[test]
fn version_11_charges_training_and_evaluation_sequentially() {
    for [(job, ratio), _] in noise_by_version() {
        assert!((0.9..1.0).contains(&ratio), "{ratio}");
        assert!(job.releases().all(|planned| planned.part == Part::All));
    }
}

/// From version 12, nodes ensure that no record is both trained on and held out.
#[test]
fn version_12_composes_training_and_evaluation_in_parallel() {
    for [_, (job, ratio)] in noise_by_version() {
        assert!((0.8..0.87).contains(&ratio), "{ratio}");
        for planned in job.releases() {
            assert_eq!(
                Some(planned.part),
                Operation::from_name(&planned.kind).map(Operation::part)
            );
        }
    }
}

/// In `silo` mode, the privacy unit is a whole agency, which contributes to both training and evaluation. A job without
/// noise has no privacy cost.
#[test]
fn silo_and_noiseless_jobs_get_no_parallel_composition() {
    let toy = include_str!("../../../../simulations/scenarios/toy-job.toml");
    let composes_in_parallel = |mode: &str| {
        let mut spec = serde_json::to_value(JobSpec::from_toml(toy).unwrap()).unwrap();
        spec["evaluation"] = serde_json::json!({});
        spec["privacy"]["mode"] = mode.into();
        if mode == "silo" {
            spec["privacy"]["sampling_rate"] = 1.0.into();
            spec["training"]["local"] =
                serde_json::json!({ "epochs": 1, "batch_size": 8, "learning_rate": 0.25 });
        }
        let spec: JobSpec = serde_json::from_value(spec).unwrap();
        let plan =
            Plan::derive(&spec, &[10_000; 5], Version::new(12).unwrap().into(), false, [0; 32])
                .unwrap();
        plan.privacy.is_some_and(|job| job.releases().any(|r| r.part != Part::All))
    };
    assert_eq!(
        ["record", "record-local", "silo", "none"].map(composes_in_parallel),
        [true, true, false, false]
    );
}

#[test]
fn a_rounded_up_record_count_does_not_suggest_large_persons() {
    use crate::plan::tests::{JOB, job};
    let text = JOB
        .replace("\"record\"", "\"person\"")
        .replace("[data]", "[data]\nperson_column = \"who\"\nrow_account = true");
    let job = job(&text);
    let (operation, counts) = job.plan().row_count_plan().unwrap();
    // The agencies declare 5,000 records, and each person has one row.
    let warns = |persons: f64, declared| {
        let count =
            |weight: f64| (persons * weight * operation.sampling_rate() * operation.scale()) as i64;
        let mut sum = vec![0; counts.count_len()];
        sum[counts.outcomes.binary_search(&crate::spec::RowOutcome::USED).unwrap()] =
            count(counts.account_weight);
        sum[counts.outcomes.len()] = count(counts.size_weight.unwrap());
        let state = ModelState { row_counts: Some(sum), ..job.initial_state() };
        job.plan().person_weight_warning(job.spec(), &state, declared).is_some()
    };
    assert!(warns(3050.0, DeclaredCounts::Exact));
    assert!(!warns(3050.0, DeclaredCounts::RoundedUp));
    assert!(warns(1500.0, DeclaredCounts::RoundedUp));
}

#[test]
fn warnings_keep_the_order_and_words_of_their_manifest_version() {
    use crate::plan::tests::{JOB, job};
    let job = job(&JOB.replace("[data]", "[data]\nrow_account = true"));
    let mut spec = job.spec().clone();
    spec.privacy.mode = crate::spec::PrivacyMode::None;
    (spec.privacy.epsilon, spec.privacy.noise_multiplier) = (None, None);
    let values = vec!["heart".to_owned(), "lung".to_owned()];
    spec.data.features.push(crate::spec::FeatureSpec::Category { column: "ward".into(), values });
    let warnings = |version: Version| {
        let plan = Plan::derive(&spec, &[1000; 5], version.into(), false, [0; 32]).unwrap();
        let (operation, counts) = plan.row_count_plan().unwrap();
        let count = (100.0 * counts.account_weight * operation.scale()) as i64;
        let row_counts = Some(vec![count; counts.count_len()]);
        let state = ModelState { row_counts, ..job.initial_state() };
        plan.row_warnings(&spec, &state, DeclaredCounts::Exact)
    };
    assert!(warnings(Version::new(14).unwrap())[0].contains("the lines are malformed"));
    assert!(warnings(Version::new(15).unwrap())[0].contains("is missing"));
    let blames_card = |version| warnings(version).concat().contains("Add the value to the dataset");
    assert!(blames_card(Version::new(16).unwrap()) && !blames_card(Version::new(17).unwrap()));
}

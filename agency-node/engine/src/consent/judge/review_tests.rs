//! Tests of the properties of a job that need a data steward's review.

use tributary_catalogue::{ReviewReason, review_reasons};
use tributary_job::JobSpec;
use tributary_job::spec::BoundsFrom;

use crate::fixtures::groups;
use crate::fixtures::queries::QUERY_JOB;

const GUIDE: &str = include_str!("../../../../../docs/reference/node/approvals.md");

#[test]
fn description_that_mentions_an_agency_requires_review() {
    let mut spec = JobSpec::from_toml(&groups::job("")).unwrap();
    assert!(review_reasons(&spec, true).next().is_none());
    (spec.agencies[0], spec.description) = ("nih".into(), "Approved by the NIH.".into());
    assert_eq!(review_reasons(&spec, true).next(), Some(ReviewReason::FreeText));
}

#[test]
fn bounds_from_a_table_require_review() {
    let mut spec = JobSpec::from_toml(&groups::job("")).unwrap();
    spec.data.bounds_from = BoundsFrom::Table;
    assert_eq!(review_reasons(&spec, true).next(), Some(ReviewReason::TableBounds));
}

#[test]
fn the_guide_names_every_field_of_a_job() {
    let repair_section = "\n[repair]\nby = \"sex\"\nkeep = [[0.5, 1.0], [1.0, 0.5]]\nshare = 0.7\n";
    let training_job = groups::job("") + repair_section + "\n[card]\nlimits = \"none\"\n";
    for job in [training_job, QUERY_JOB.to_owned()] {
        let mut spec = JobSpec::from_toml(&job).unwrap();
        (spec.study, spec.project) = (Some("77".repeat(32)), Some("cardio".to_owned()));
        let fields = serde_json::to_value(&spec).unwrap();
        for field in fields.as_object().unwrap().keys() {
            assert!(GUIDE.contains(&format!("| `{field}` |")), "{field}");
        }
    }
}

#[test]
fn analysis_without_noise_requires_review() {
    let mut spec = JobSpec::from_toml(QUERY_JOB).unwrap();
    let summary = r#"{"summary": {"characteristics": [{"number": {"column": "x", "min": 0.0, "max": 10.0}}]}}"#;
    spec.query.as_mut().unwrap().analysis = Some(serde_json::from_str(summary).unwrap());
    assert_eq!(review_reasons(&spec, true).next(), None);
    spec.query.as_mut().unwrap().noise_multiplier = 0.0;
    assert_eq!(review_reasons(&spec, true).next(), Some(ReviewReason::ExactAnalysis));
}

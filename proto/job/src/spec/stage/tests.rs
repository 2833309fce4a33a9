//! Tests that the totals count exactly the stages that read an agency's dataset, and claim nothing where no sum is valid.

use super::*;

/// Returns a stage that protects records. Each letter of `agencies` is an agency.
fn stage(dataset: &str, agencies: &str, epsilon: f64) -> Stage {
    let guarantee =
        Guarantee { epsilon, delta: 0.125, unit: "a record".into(), person_column: None };
    Stage {
        job: "job".into(),
        job_hash: "ab".repeat(32),
        continues: false,
        plan_epsilon: None,
        dataset: dataset.into(),
        content: Content::Documents,
        agencies: agencies.chars().map(String::from).collect(),
        mode: "record".into(),
        guarantee: Some(guarantee),
        holdout: None,
    }
}

fn totals(stages: &[Stage]) -> Vec<String> {
    let line = |total: DatasetTotal| {
        let composed = match total.composed {
            Composed::Guarantee(sum) => format!("{} {}", sum.epsilon, sum.delta),
            other => format!("{other:?}"),
        };
        format!("{} {:?} {:?}: {composed}", total.dataset, total.agencies, total.stages)
    };
    totals_by_dataset(stages).into_iter().map(line).collect()
}

#[test]
fn costs_add_up_for_each_dataset_and_agency() {
    let stages =
        [stage("notes", "abc", 1.0), stage("chats", "abc", 2.0), stage("notes", "bcd", 4.0)];
    let expected = [
        "notes Some(1) [1]: 1 0.125",
        "notes Some(2) [1, 3]: 5 0.25",
        "chats Some(3) [2]: 2 0.125",
        "notes Some(1) [3]: 4 0.125",
    ];
    assert_eq!(totals(&stages), expected);
}

#[test]
fn a_stage_with_unknown_agencies_or_dataset_counts_for_all() {
    let stages = [stage("notes", "", 1.0), stage("chats", "", 2.0), stage("notes", "abc", 4.0)];
    assert_eq!(totals(&stages), ["notes Some(3) [1, 3]: 5 0.25", "chats None [2]: 2 0.125"]);
    let stages = [stage("", "", 1.0), stage("notes", "abc", 4.0)];
    assert_eq!(totals(&stages), [" None [1]: 1 0.125", "notes Some(3) [1, 2]: 5 0.25"]);
}

#[test]
fn no_sum_is_stated_for_unprotected_mixed_or_unlisted_stages() {
    let (notes, chats) = (stage("notes", "abc", 1.0), stage("chats", "abc", 2.0));
    let unprotected = Stage { guarantee: None, ..notes.clone() };
    assert_eq!(
        totals(&[unprotected, notes.clone(), chats]),
        ["notes Some(3) [1, 2]: Unprotected", "chats Some(3) [3]: 2 0.125"]
    );
    let by_person = |column: &str| {
        let mut stage = notes.clone();
        let guarantee = stage.guarantee.as_mut().unwrap();
        (guarantee.unit, guarantee.person_column) = ("a person".into(), Some(column.into()));
        stage
    };
    for first in [notes.clone(), by_person("household")] {
        assert_eq!(totals(&[first, by_person("patient")]), ["notes Some(3) [1, 2]: MixedUnits"]);
    }
    let continued = Stage { continues: true, ..notes };
    assert_eq!(totals(&[continued]), ["notes Some(3) [1]: Incomplete"]);
}

#[test]
fn impossible_costs_and_control_characters_are_refused() {
    stage("", "", 1.0).validate().unwrap();
    for invalid in [stage("a", "", -1.0), stage("a", "", f64::NAN), stage("a\nb", "", 1.0)] {
        assert!(invalid.validate().is_err(), "{invalid:?}");
    }
}

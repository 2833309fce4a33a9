//! Tests that the totals count exactly the stages that read an agency's dataset, and claim nothing where no sum is valid.

use super::*;
use crate::period::tests::periods;

/// Returns a stage that protects records. Each letter of `agencies` is an agency.
fn stage(dataset: &str, agencies: &str, epsilon: f64) -> Stage {
    let guarantee =
        Guarantee { epsilon, delta: 0.125, unit: "a record".into(), person_column: None };
    Stage {
        job: "job".into(),
        job_hash: "ab".repeat(32),
        continues: false,
        plan_epsilon: None,
        periods: Vec::new(),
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

#[test]
fn a_total_is_the_largest_of_any_period() {
    let on = |dataset, named, epsilon| Stage {
        periods: periods(named),
        ..stage(dataset, "abc", epsilon)
    };
    let total = |stages: &[Stage]| {
        compose_all(stages).guarantee().map(|sum| (sum.epsilon, sum.delta)).unwrap()
    };
    let after_two_years =
        |last| total(&[on("notes", "..2025", 4.0), on("notes", "2026", 2.0), last]);
    assert_eq!(after_two_years(on("notes", "2027", 1.0)), (4.0, 0.125));
    assert_eq!(after_two_years(on("notes", "2026-Q2 2028", 3.0)), (5.0, 0.25));
    assert_eq!(after_two_years(on("notes", "2025-12..2026", 1.0)), (5.0, 0.25));
    // Epsilon and delta are largest in different periods.
    assert_eq!(after_two_years(on("notes", "2026-03", 1.0)), (4.0, 0.25));
    for incomparable in [on("notes", "", 1.0), on("chats", "2027", 1.0), on("", "2027", 1.0)] {
        assert_eq!(after_two_years(incomparable), (5.0, 0.25));
    }
    let interrupted = Stage { plan_epsilon: Some(3.0), ..on("notes", "2026", 2.0) };
    let stages = [on("notes", "2025", 1.0), interrupted, on("notes", "2026", 2.0)];
    assert_eq!(total(&stages), (3.0, 0.125));
}

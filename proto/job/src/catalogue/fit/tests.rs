//! Tests every Data Use Ontology code against every relevant study purpose. The outcome `person` means that human
//! review is needed.

use super::super::StudyRequester;
use super::*;
use crate::Operation;

fn study(research: &str) -> Study {
    Study {
        title: "Delays".into(),
        purpose: "Find out when delays begin.".into(),
        dataset: "flights".into(),
        columns: Vec::new(),
        agencies: Vec::new(),
        research: research.into(),
        commercial: false,
        ethics: String::new(),
        operations: Operation::ALL.to_vec(),
        epsilon: 1.0,
        until: "2027-06-30".into(),
        project: None,
        charter: false,
        asked: StudyRequester { by: "researcher/ada".into(), on: "2026-12-21".into() },
    }
}

fn terms(permission: &str, modifiers: &[&str]) -> Terms {
    let modifiers = modifiers.iter().map(|code| (*code).to_owned()).collect();
    Terms { permission: permission.into(), modifiers }
}

fn outcome_label(fit: &Fit) -> &'static str {
    match fit {
        Fit::Fits => "fits",
        Fit::NeedsReview(_) => "person",
        Fit::Excluded(_) => "no",
    }
}

#[test]
fn each_permission_is_checked_against_each_research_kind() {
    let kinds = ["general", "health", "disease:MONDO:1", "disease:MONDO:2", "ancestry", "methods"];
    for (permission, expected) in [
        ("NRES", ["fits"; 6]),
        ("GRU", ["fits"; 6]),
        ("HMB", ["no", "fits", "fits", "fits", "no", "person"]),
        ("DS:MONDO:1", ["no", "no", "fits", "person", "no", "person"]),
        ("POA", ["no", "no", "no", "no", "fits", "person"]),
    ] {
        let found = kinds.map(|kind| outcome_label(&fit(&terms(permission, &[]), &study(kind))));
        assert_eq!(found, expected, "{permission}");
    }
}

#[test]
fn each_modifier_is_checked_against_its_study_field() {
    let commercial = Study { commercial: true, ..study("general") };
    let approved = Study { ethics: "IRB 2026-114".into(), ..study("general") };
    for (code, study, expected) in [
        ("NCU", &study("general"), "fits"),
        ("NCU", &commercial, "no"),
        ("NPUNCU", &commercial, "no"),
        ("NPU", &study("general"), "person"),
        ("IRB", &study("general"), "no"),
        ("IRB", &approved, "person"),
        ("NMDS", &study("methods"), "no"),
        ("NMDS", &study("health"), "fits"),
        ("NPOA", &study("ancestry"), "no"),
        ("TS:6", &study("general"), "no"),
        ("TS:7", &study("general"), "fits"),
        ("TS:9999", &study("general"), "fits"),
        ("CC", &study("general"), "fits"),
        ("COL:NIH", &study("general"), "person"),
        ("PUB", &study("general"), "person"),
    ] {
        assert_eq!(outcome_label(&fit(&terms("GRU", &[code]), study)), expected, "{code}");
    }
    // Only the term that excludes the study is reported.
    let both = fit(&terms("GRU", &["PUB", "NCU"]), &commercial);
    assert_eq!(both, Fit::Excluded(vec!["NCU: no commercial use".into()]));
}

#[test]
fn a_model_inherits_the_narrowest_permission_and_every_condition() {
    let combine = |all: &[Terms]| InheritedTerms::combine(all);
    let inherited = combine(&[
        terms("NRES", &[]),
        terms("GRU", &["NCU", "TS:12"]),
        terms("HMB", &["NCU", "TS:6", "IRB"]),
    ]);
    assert_eq!(inherited.permissions, ["HMB"]);
    assert_eq!(inherited.modifiers, ["IRB", "NCU", "TS:6"]);
    assert_eq!(
        inherited.describe(),
        "health, medical and biomedical research; with an ethics committee's approval; no commercial use; for 6 months"
    );
    let diseases =
        combine(&[terms("DS:MONDO:1", &[]), terms("DS:MONDO:2", &[]), terms("HMB", &[])]);
    assert_eq!(diseases.permissions, ["DS:MONDO:1", "DS:MONDO:2"], "a use has to fit both");
    assert_eq!(combine(&[terms("NRES", &[])]).describe(), "no restriction");
    assert_eq!(combine(&[]), InheritedTerms::default());
}

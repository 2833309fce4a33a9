//! Tests every Data Use Ontology code against every relevant study purpose. The outcome `review` means that human
//! review is needed. `catalogue/terms.rs` lists the meaning of each code, such as `GRU` (general research use).

use super::super::StudyRequester;
use super::*;
use tributary_job::Operation;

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
        bases: Vec::new(),
        charter: false,
        asked: StudyRequester { by: "researcher/ada".into(), on: "2026-12-21".into() },
        extensions: Default::default(),
        critical: Vec::new(),
    }
}

fn terms(permission: &str, modifiers: &[&str]) -> Terms {
    let modifiers = modifiers.iter().map(|code| (*code).to_owned()).collect();
    Terms { permission: permission.into(), modifiers }
}

fn outcome_label(fit: &TermsMatch) -> &'static str {
    match fit {
        TermsMatch::Permitted => "fits",
        TermsMatch::NeedsReview(_) => "review",
        TermsMatch::Excluded(_) => "excluded",
    }
}

#[test]
fn each_permission_is_checked_against_each_research_kind() {
    let kinds = ["general", "health", "disease:MONDO:1", "disease:MONDO:2", "ancestry", "methods"];
    for (permission, expected) in [
        ("NRES", ["fits"; 6]),
        ("GRU", ["fits"; 6]),
        ("HMB", ["excluded", "fits", "fits", "fits", "excluded", "review"]),
        ("DS:MONDO:1", ["excluded", "excluded", "fits", "review", "excluded", "review"]),
        ("POA", ["excluded", "excluded", "excluded", "excluded", "fits", "review"]),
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
        ("NCU", &commercial, "excluded"),
        ("NPUNCU", &commercial, "excluded"),
        ("NPU", &study("general"), "review"),
        ("IRB", &study("general"), "excluded"),
        ("IRB", &approved, "review"),
        ("NMDS", &study("methods"), "excluded"),
        ("NMDS", &study("health"), "fits"),
        ("NPOA", &study("ancestry"), "excluded"),
        // `TS` is a time limit in months. The study ends six months and nine days after it was requested.
        ("TS:6", &study("general"), "excluded"),
        ("TS:7", &study("general"), "fits"),
        ("TS:9999", &study("general"), "fits"),
        ("CC", &study("general"), "fits"),
        ("COL:NIH", &study("general"), "review"),
        ("PUB", &study("general"), "review"),
    ] {
        assert_eq!(outcome_label(&fit(&terms("GRU", &[code]), study)), expected, "{code}");
    }
    // Only the term of use that excludes the study (`NCU`) is reported, and not the one that needs review (`PUB`).
    let both = fit(&terms("GRU", &["PUB", "NCU"]), &commercial);
    assert_eq!(both, TermsMatch::Excluded(vec!["NCU: no commercial use".into()]));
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
    assert_eq!(
        diseases.permissions,
        ["DS:MONDO:1", "DS:MONDO:2"],
        "a use of the model must satisfy both disease permissions"
    );
    assert_eq!(combine(&[terms("NRES", &[])]).describe(), "no restriction");
    assert_eq!(combine(&[]), InheritedTerms::default());
}

#[test]
fn a_study_must_list_both_a_base_and_a_public_tensor_file() {
    let network = r#"{
        "inputs": [], "steps": [], "tensors": [],
        "base": { "name": "hub/net", "file": { "name": "a", "bytes": 1, "sha256": "aa" } },
        "tensor_file": { "origin": "public", "file": { "name": "b", "bytes": 1, "sha256": "bb" } }
    }"#;
    let model = tributary_job::spec::ModelSpec::Graph(serde_json::from_str(network).unwrap());
    for (listed, unlisted) in
        [("", None), ("bb", Some("hub/net")), ("hub/net", Some("bb")), ("bb hub/net", None)]
    {
        let bases = listed.split_whitespace().map(str::to_owned).collect();
        assert_eq!(Study { bases, ..study("general") }.unlisted_base(&model), unlisted);
    }
}

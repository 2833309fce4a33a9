//! Tests that a privacy statement round-trips through JSON and verifies, and that verification detects any single
//! altered claim.

use serde_json::{Value, json};

use super::*;
use crate::budget::{Accountant, JobPrivacy, ReleaseSeries};
use crate::error::DpError;
use crate::mechanism::{NoiseScope, ReleaseParameters};

fn about() -> Identification {
    Identification {
        unit: Unit::Record,
        job_hash: Some("ab".repeat(32)),
        book_hash: None,
        audit_lower_bound: Some(0.4),
    }
}

fn job() -> JobPrivacy {
    let parameters = |dimension, noise_multiplier, sampling_rate| ReleaseParameters {
        clip_norm: 1.0,
        dimension,
        noise_multiplier,
        sampling_rate,
        cohort: 20,
        min_survivors: 17,
        colluders: 2,
        float_error: 1e-6,
        max_units_per_node: 10_000,
        noise: NoiseScope::Distributed,
        count_noise: None,
        compact: None,
        rounding: None,
        exact: false,
        apart: false,
        fallback_survivors: None,
        room: None,
    };
    let release = |dimension, noise_multiplier, sampling_rate| {
        Release::derive(&parameters(dimension, noise_multiplier, sampling_rate)).unwrap()
    };
    let statistics = ReleaseSeries {
        kind: "statistics".into(),
        release: release(30, 20.0, 1.0),
        count: 3,
        part: Part::All,
    };
    let training_only = JobPrivacy::new("training", release(1000, 2.0, 0.04), 300, 1e-6);
    JobPrivacy { others: vec![statistics], ..training_only }
}

fn statement() -> PrivacyStatement {
    PrivacyStatement::for_job(&job(), about()).unwrap()
}

fn reread(value: Value) -> Result<PrivacyStatement, String> {
    serde_json::from_value(value).map_err(|e| e.to_string())
}

#[test]
fn round_trip_and_verification() {
    let statement = statement();
    let text = serde_json::to_string_pretty(&statement).unwrap();
    let parsed: PrivacyStatement = serde_json::from_str(&text).unwrap();
    assert_eq!(parsed, statement);
    parsed.verify().unwrap();
    let epsilon = parsed.recompute().unwrap();
    assert_eq!(epsilon, job().epsilon().unwrap());
    assert_eq!(parsed.claims.as_ref().unwrap().epsilon, epsilon.epsilon);
    assert_eq!(parsed.job().unwrap(), job());
}

#[test]
fn verification_detects_every_tampered_claim() {
    let original = serde_json::to_value(statement()).unwrap();
    let first_release = "/claims/releases/0";
    for (pointer, value) in [
        ("/format", json!(1)),
        ("/adjacency", json!("replace one unit")),
        ("/not_covered", json!([])),
        ("/trust/0", json!("nobody is trusted")),
        ("/cryptography/1", json!("none")),
        ("/mode", json!("none")),
        ("/about/audit_lower_bound", json!(9.0)),
        ("/claims", Value::Null),
        ("/claims/epsilon", json!(1.0)),
        ("/claims/delta", json!(1e-5)),
        ("/claims/order", json!(99)),
        ("/claims/nature", json!("estimate")),
        ("/claims/accountant", json!("another 1")),
        ("/claims/orders/0", json!(3)),
        ("/claims/rdp/5", json!(0.001)),
        ("/claims/adversaries", json!([])),
        ("/claims/adversaries/2/guarantee/epsilon/epsilon", json!(1.0)),
        ("/claims/adversaries/2/honest_shares", json!(17)),
        ("/claims/adversaries/2/guarantee/delta_terms/masking", json!(0.0)),
        ("/claims/adversaries/2/guarantee/delta_terms/sampler", json!(0.0)),
        ("/claims/adversaries/3/guarantee", Value::Null),
        ("/claims/sampling", json!("shuffled")),
        ("/claims/mechanism", json!("Laplace")),
        ("/claims/floating_point", json!("fine")),
        ("/claims/releases/1/count", json!(200)),
        ("/claims/releases/1/kind", json!("statistics")),
        ("/claims/releases/1/kind", json!("<b>training")),
        ("/claims/releases", json!([])),
        ("/claims/releases/0/sampler/total_variation", json!(0.0)),
        ("/claims/releases/0/sampler/name", json!("rand")),
        ("/claims/releases/0/count", json!(0)),
        ("/claims/releases/0/count", json!(1)),
        ("/claims/releases/1/release/sensitivity", json!(1.0)),
        ("/claims/releases/1/release/parameters/sampling_rate", json!(0.01)),
        ("/claims/releases/1/release/parameters/clip_norm", json!(0.1)),
        ("/claims/releases/1/release/parameters/cohort", json!(40)),
    ] {
        let mut changed = original.clone();
        let slot = changed.pointer_mut(pointer).unwrap_or_else(|| panic!("no {pointer}"));
        assert_ne!(*slot, value, "{pointer} is not changed");
        *slot = value;
        let verdict = reread(changed).and_then(|s| s.verify().map_err(|e| e.to_string()));
        assert!(verdict.is_err(), "{pointer} was changed unnoticed");
    }
    let mut with_unknown_field = original;
    with_unknown_field.pointer_mut(first_release).unwrap()["extra"] = json!(1);
    assert!(reread(with_unknown_field).is_err(), "unknown fields must be rejected");
}

/// In format 1, the guarantee for the adversary "the public" assumes that no agency drops out.
#[test]
fn format_1_statement_verifies_under_its_own_assumptions() {
    let new = statement();
    let job = new.job().unwrap();
    let old = PrivacyStatement::for_job_in_format(1, &job, new.about.clone()).unwrap();
    old.verify().unwrap();
    let public = |s: &PrivacyStatement| s.claims.as_ref().unwrap().adversaries[0].clone();
    assert!(public(&old).honest_shares > public(&new).honest_shares);
    let epsilon = |s| public(s).guarantee.unwrap().epsilon.epsilon;
    assert!(epsilon(&old) < epsilon(&new));
}

/// Statements that use the privacy loss distribution (PLD) accountant and held-out privacy units also round-trip, and
/// verification detects tampering with them.
#[test]
fn pld_statement_has_lower_epsilon_and_detects_tampering() {
    let base_job = job();
    let statement_with_evaluation = |accountant, partitioned: bool| {
        let part = |part| if partitioned { part } else { Part::All };
        let evaluation = ReleaseSeries {
            kind: "evaluation".into(),
            count: 9,
            part: part(Part::HeldOut),
            ..base_job.others[0].clone()
        };
        let others = vec![base_job.others[0].clone(), evaluation];
        let main = ReleaseSeries { part: part(Part::Trained), ..base_job.main.clone() };
        let job = JobPrivacy { others, main, accountant, ..base_job.clone() };
        PrivacyStatement::for_job_in(Wording::Legacy, &job, about()).unwrap()
    };
    let epsilon = |s: &PrivacyStatement| s.claims.as_ref().unwrap().epsilon;
    let renyi = statement_with_evaluation(Accountant::Renyi, false);
    let [unpartitioned, partitioned] =
        [false, true].map(|partitioned| statement_with_evaluation(Accountant::Losses, partitioned));
    assert!(epsilon(&unpartitioned) < 0.95 * epsilon(&renyi));
    assert!(epsilon(&partitioned) < 0.97 * epsilon(&unpartitioned));
    assert_eq!([renyi.format, unpartitioned.format, partitioned.format], [2, 3, 3]);
    for statement in [&renyi, &unpartitioned, &partitioned] {
        let text = serde_json::to_string(statement).unwrap();
        let parsed: PrivacyStatement = serde_json::from_str(&text).unwrap();
        parsed.verify().unwrap();
        assert_eq!(&parsed, statement);
    }
    let claims = partitioned.claims.as_ref().unwrap();
    assert!(claims.releases.iter().any(|claim| claim.name().contains("(of held-out units)")));
    assert!(claims.accountant_description().contains("by the distribution of the privacy loss"));
    let original = serde_json::to_value(&partitioned).unwrap();
    for (pointer, value) in [
        ("/format", json!(2)),
        ("/claims/accountant", json!(renyi.claims.as_ref().unwrap().accountant)),
        ("/claims/epsilon", json!(0.999 * epsilon(&partitioned))),
        ("/claims/order", json!(8)),
        ("/claims/releases/1/part", json!("all")),
        ("/claims/releases/2/part", json!("held-out")),
        ("/claims/adversaries/3/guarantee/epsilon/epsilon", json!(1.0)),
    ] {
        let mut changed = original.clone();
        *changed.pointer_mut(pointer).unwrap() = value;
        let verdict = reread(changed).and_then(|s| s.verify().map_err(|e| e.to_string()));
        assert!(verdict.is_err(), "{pointer} was changed unnoticed");
    }
}

#[test]
fn verification_detects_a_release_modified_in_memory() {
    let mut statement = statement();
    let claims = statement.claims.as_mut().unwrap();
    claims.releases[1].release.clamp += 1;
    let error = statement.verify().unwrap_err();
    assert!(matches!(error, DpError::Mismatch { ref field, .. } if field == "release"), "{error}");
}

#[test]
fn mode_none_states_no_guarantee() {
    let statement = PrivacyStatement::for_plain_job(about());
    statement.verify().unwrap();
    assert_eq!(statement.recompute(), Err(DpError::NoGuarantee));
    assert!(statement.summary_sentences()[0].contains("NO differential privacy"));
    let mut tampered = statement;
    tampered.not_covered.clear();
    assert!(tampered.verify().is_err());
}

/// Each mode has its own description, and no statement verifies under another mode.
#[test]
fn statement_verifies_only_under_its_own_mode() {
    let statement_for = |unit, noise| {
        let mut job = job();
        for planned in job.others.iter_mut().chain([&mut job.main]) {
            let parameters = ReleaseParameters { noise, ..planned.release.parameters.clone() };
            planned.release = Release::derive(&parameters).unwrap();
        }
        PrivacyStatement::for_job(&job, Identification { unit, ..about() }).unwrap()
    };
    let all = [
        (Unit::Record, NoiseScope::Distributed, Mode::Record, "one record"),
        (Unit::Person, NoiseScope::Distributed, Mode::Person, "one person"),
        (Unit::Record, NoiseScope::Local, Mode::RecordLocal, "no other party is trusted"),
        (Unit::Person, NoiseScope::Local, Mode::RecordLocal, "one person"),
        (Unit::Silo, NoiseScope::Distributed, Mode::Silo, "one agency"),
        (Unit::Record, NoiseScope::Central, Mode::Central, "baseline"),
    ];
    for (unit, noise, mode, expected_text) in all {
        let statement = statement_for(unit, noise);
        assert_eq!(statement.mode, mode);
        statement.verify().unwrap();
        let text = statement.summary_sentences().concat() + &statement.trust.concat();
        assert!(text.contains(expected_text), "{mode:?}: {text}");
        for other in [Mode::Record, Mode::RecordLocal, Mode::Central] {
            let mut changed = statement.clone();
            changed.mode = other;
            assert_eq!(changed.verify().is_ok(), other == mode, "{mode:?} as {other:?}");
        }
        let mut changed = statement.clone();
        changed.about.unit = if unit == Unit::Silo { Unit::Record } else { Unit::Silo };
        assert!(changed.verify().is_err(), "{mode:?} with another unit");
    }
}

/// A large `room` (the magnitude that a coordinate must hold without clamping) lowers the fixed-point scale. The
/// statement describes this, and verification derives the scale again.
#[test]
fn a_coarser_scale_is_described_and_verified() {
    let mut job = job();
    let default_release = job.others[0].release.clone();
    let parameters = ReleaseParameters { room: Some(1e8), ..default_release.parameters.clone() };
    job.others[0].release = Release::derive(&parameters).unwrap();
    assert!(job.others[0].release.scale < default_release.scale);
    let mut statement = PrivacyStatement::for_job(&job, about()).unwrap();
    statement.verify().unwrap();
    assert!(statement.claims.as_ref().unwrap().mechanism.contains("`room`"));
    statement.claims.as_mut().unwrap().releases[0].release.scale = default_release.scale;
    assert!(statement.verify().is_err());
}

/// A release with exact integer encoding is described as such, and is verified like any other.
#[test]
fn exact_encoding_is_described_and_verified() {
    let parameters = ReleaseParameters {
        sampling_rate: 1.0,
        noise_multiplier: 20.0,
        exact: true,
        ..job().others[0].release.parameters.clone()
    };
    let job = JobPrivacy::new("query", Release::derive(&parameters).unwrap(), 1, 1e-6);
    let about = Identification { audit_lower_bound: None, ..about() };
    let statement = PrivacyStatement::for_job(&job, about).unwrap();
    statement.verify().unwrap();
    let claims = statement.claims.unwrap();
    assert!(claims.mechanism.contains("to an integer") && !claims.mechanism.contains("sqrt(d)"));
    assert!(claims.floating_point.starts_with("each value is converted to an integer"));
}

#[test]
fn each_wording_verifies_only_under_its_own_format() {
    let job = JobPrivacy { accountant: Accountant::Losses, ..job() };
    let statements = |wording| {
        let private = PrivacyStatement::for_job_in(wording, &job, about()).unwrap();
        let simulated = private.clone().simulated(Simulation::Unmasked);
        [private, simulated, PrivacyStatement::for_plain_job_in(wording, about())]
    };
    let adversaries =
        |statement: &PrivacyStatement| statement.claims.clone().map(|claims| claims.adversaries);
    for (legacy, standard) in
        statements(Wording::Legacy).into_iter().zip(statements(Wording::Standard))
    {
        assert_eq!((legacy.format, standard.format), (3, 4));
        legacy.verify().unwrap();
        standard.verify().unwrap();
        assert_eq!(adversaries(&legacy), adversaries(&standard));
        for tampered in [
            PrivacyStatement { format: 4, ..legacy.clone() },
            PrivacyStatement { format: 3, ..standard.clone() },
            PrivacyStatement { format: 5, ..standard.clone() },
            PrivacyStatement { trust: legacy.trust, ..standard },
        ] {
            assert!(tampered.verify().is_err(), "{tampered:?}");
        }
    }
}

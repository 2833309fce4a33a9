//! Tests of plan derivation, its errors and the hash of a round's protocol and privacy parameters.

use tributary_dp::Unit;

use super::*;
use crate::Job;
use crate::JobSpec;
use crate::manifest::{MANIFEST_VERSION, Manifest, RosterEntry};

pub(crate) const JOB: &str = include_str!("../../../job-spec/src/toy.toml");

/// A head on an encoder with the dimensions of MiniLM.
pub(super) const CLASSIFIER: &str = r#"
name = "coding"
description = "Classifies notes"
agencies = ["a", "b", "c"]
dataset = "notes"
training = { rounds = 100 }
privacy = { mode = "record", epsilon = 2.0, delta = 1e-8, sampling_rate = 0.05 }

[data]
label = { column = "code", classes = ["knee", "back", "hand"] }
text = { column = "text", context = 128, tokenizer = { kind = "bytes" } }

[model]
family = "encoder"
base = "0000000000000000000000000000000000000000000000000000000000000000"
layers = 6
width = 384
heads = 12
hidden = 1536
vocabulary = 256
positions = 512
lora = { rank = 1, alpha = 1.0, targets = ["query"], layers = 0 }
text_features = {}
"#;

/// Plans a job whose agencies each declare `records`.
pub(super) fn planned(job: &str, records: u64) -> (JobSpec, Plan) {
    let spec = crate::WrittenJob::from_toml(job).unwrap();
    let declared = vec![records; spec.agencies.len()];
    let spec = spec.resolve(&declared);
    let plan = Plan::expected(&spec, &declared, false).unwrap();
    (spec, plan)
}

pub(crate) fn manifest(text: &str) -> Manifest {
    let spec = JobSpec::from_toml(text).unwrap();
    let key = |i: u8| hex::encode([i; 32]);
    let roster = spec
        .agencies
        .iter()
        .enumerate()
        .map(|(i, agency)| RosterEntry {
            agency: agency.clone(),
            signing_key: key(i as u8 + 1),
            declared_records: 1000,
        })
        .collect();
    let aggregator_key = key(99);
    let (version, nonce) = (MANIFEST_VERSION, "00".into());
    Manifest { version, spec, roster, aggregator_key, nonce, start: None }
}

pub(crate) fn job(text: &str) -> Job {
    Job::new(manifest(text)).unwrap()
}

pub(crate) fn plan(text: &str) -> Plan {
    job(text).plan().clone()
}

/// Returns the number of releases of an operation that the plan's privacy accounting includes.
pub(crate) fn charged(plan: &Plan, kind: &str) -> u32 {
    plan.privacy.as_ref().unwrap().release(kind).map_or(0, |planned| planned.count)
}

#[test]
fn a_target_epsilon_covers_statistics_and_every_attempt() {
    let plan = plan(&format!("{JOB}reserve_spare_attempts = true"));
    let epsilon = plan.epsilon().unwrap().unwrap();
    assert!(epsilon.epsilon <= 2.0 && epsilon.epsilon > 1.9, "{epsilon:?}");
    // The statistics round has three attempts, and the ten training rounds share ten spare attempts.
    assert_eq!(plan.rounds, 11);
    assert_eq!(plan.main().attempts, 20);
    let charged = ["statistics", "training", "evaluation"].map(|kind| charged(&plan, kind));
    assert_eq!(charged, [3, 20, 0]);
    assert_eq!(plan.operation(0).unwrap().operation, Operation::Statistics);
    assert_eq!(plan.operation(10).unwrap().operation, Operation::Training);
    assert!(plan.operation(11).is_none());
    // Five agencies with 1000 records each sample at a rate of 0.1.
    assert_eq!(plan.batch, 500.0);
}

#[test]
fn clamped_sums_cannot_overflow_a_lane() {
    let plan = plan(JOB);
    assert_eq!(plan.releases().count(), 2);
    for kind in plan.releases() {
        // The sum over the five agencies must fit a signed 32-bit lane.
        assert!(kind.clamp() * 5 < 1 << 31, "{kind:?}");
    }
}

#[test]
fn the_parameters_hash_binds_thresholds_noise_and_operation() {
    let base = job(JOB);
    let hash = |job: &Job| job.plan().params_hash(job.plan().main()).unwrap();
    for (from, to) in [
        ("epsilon = 2.0", "epsilon = 1.5"),
        ("clip_norm = 1.0", "clip_norm = 1.1"),
        ("min_survivors = 4", "min_survivors = 5"),
        ("sampling_rate = 0.1", "sampling_rate = 0.2"),
    ] {
        let other = job(&JOB.replace(from, to));
        assert_ne!(hash(&base), hash(&other), "{to}");
        assert_ne!(base.hash(), other.hash(), "{to}");
    }
    let plan = base.plan();
    let statistics = plan.params_hash(plan.for_operation(Operation::Statistics).unwrap()).unwrap();
    assert_ne!(hash(&base), statistics);
}

#[test]
fn plan_forecast_without_a_manifest_equals_the_plan_derived_from_it() {
    let spec = JobSpec::from_toml(JOB).unwrap();
    let expected = Plan::expected(&spec, &[1000; 5], false).unwrap();
    let hash = |plan: &Plan| plan.params_hash(plan.main()).unwrap();
    assert_eq!(hash(&expected), hash(&plan(JOB)));
    let continuation = Plan::expected(&spec, &[1000; 5], true).unwrap();
    assert!(continuation.for_operation(Operation::Statistics).is_none());
    for (counts, message) in [
        (&[1000; 4][..], "4 declared record counts for 5 agencies"),
        (&[1000, 1000, 0, 1000, 1000][..], "c declares no records"),
    ] {
        let error = Plan::expected(&spec, counts, false).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn impossible_jobs_are_refused_with_the_section_to_change() {
    let error_with = |from: &str, to: &str| {
        let text = JOB.replace(from, to);
        assert_ne!(text, JOB, "{from}");
        match JobSpec::from_toml(&text) {
            Err(error) => error.to_string(),
            Ok(_) => Job::new(manifest(&text)).unwrap_err().to_string(),
        }
    };
    for (from, to, expected) in [
        ("epsilon = 2.0", "epsilon = 2.0\nnoise_multiplier = 1.0", "privacy"),
        ("clip_norm = 1.0", "clip_norm = nan", "clip_norm"),
        ("min_survivors = 4", "min_survivors = 6", "secure_aggregation"),
        ("column = \"k\"", "column = \"y\"", "label"),
        ("rounds = 10", "rounds = 0", "training.rounds"),
        ("[privacy]", "[privacy]\ndelte = 1", "delte"),
        ("agencies = [\"a\", \"b\"", "agencies = [\"a\", \"a\"", "twice"),
        ("epsilon = 2.0", "epsilon = 0.001", "privacy"),
        ("[data]", "[data]\nperson_column = \"who\"", "person_column"),
    ] {
        let error = error_with(from, to);
        assert!(error.contains(expected), "{to}: {error}");
    }
}

#[test]
fn budget_is_reserved_for_every_attempt_of_the_statistics_round() {
    let attempts = |n: u16| {
        let text = JOB.replace("epsilon = 2.0", "noise_multiplier = 2.0");
        let text = format!("{text}max_attempts = {n}\n");
        plan(&text)
    };
    let (one, five) = (attempts(1), attempts(5));
    assert_eq!(charged(&five, "statistics"), 5);
    let epsilon = |plan: &Plan| plan.epsilon().unwrap().unwrap().epsilon;
    assert!(epsilon(&five) > epsilon(&one));
    let text = JOB.replace(r#"    { kind = "numeric", column = "x", min = 0.0, max = 10.0 },"#, "");
    let without_numeric_features = plan(&text);
    assert_eq!(charged(&without_numeric_features, "statistics"), 0);
}

#[test]
fn a_model_with_too_many_parameters_is_refused_before_its_layout_is_built() {
    for hidden in ["[65536, 65536]", "[65536, 65536, 65536, 65536, 65536, 65536, 65536, 65536]"] {
        let text = JOB.replace("hidden = [4]", &format!("hidden = {hidden}"));
        let error = Job::new(manifest(&text)).unwrap_err().to_string();
        assert!(error.contains("parameters"), "{error}");
    }
    let model = crate::spec::ModelSpec::Mlp(crate::family::Mlp { hidden: vec![4, 7] });
    assert_eq!(
        model.parameters(3, 5),
        Some(ParameterLayout::from_model(&model, 3, 5).total() as u64)
    );
    assert_eq!(model.parameters(usize::MAX, 1), None);
}

#[test]
fn a_description_is_one_short_printable_line() {
    for (is_valid, text) in [
        (true, "x".repeat(256)),
        (false, "x".repeat(257)),
        (false, "two\\nlines".to_owned()),
        (false, "\\u001b[2Jclear".to_owned()),
        (false, "\\u202edetsurt".to_owned()),
        (true, "Gr\u{f6}\u{df}e \u{2013} 5 \u{b5}m".to_owned()),
    ] {
        let job = JOB.replace("A small job for tests.", &text);
        let parsed = JobSpec::from_toml(&job);
        assert_eq!(parsed.is_ok(), is_valid, "{text:?}");
        assert!(parsed.is_ok() || parsed.unwrap_err().field == "description");
    }
}

#[test]
fn mode_none_has_no_noise_and_no_epsilon() {
    let text = JOB
        .replace("mode = \"record\"\nepsilon = 2.0", "mode = \"none\"")
        .replace("[data]", "[data]\nperson_column = \"who\"");
    let plan = plan(&text);
    assert!(plan.epsilon().unwrap().is_none());
    assert!(plan.main().release().is_none());
}

#[test]
fn version_1_job_hash_is_unchanged_by_newer_fields() {
    let old = Manifest { version: 1, spec: JobSpec::from_full_toml(JOB).unwrap(), ..manifest(JOB) };
    let hash = old.hash().unwrap().to_string();
    assert_eq!(hash, "5ddcfd98aec97bca39e652254a3144e23cf5538c02908af836942502548dd1a8");
}

/// Jobs of manifest version 1 keep their original thresholds and evaluation bins. Version 2 assumes at least one
/// colluding agency, uses more bins, and, only in mode `none`, requires every agency's vector in each sum.
#[test]
fn a_version_keeps_its_thresholds_and_its_bins() {
    let text = JOB.replace(
        "min_survivors = 4",
        "min_survivors = 3\ncorrupt_fraction = 0.0\ndropout_fraction = 0.4",
    );
    let text = format!("{text}\n[evaluation]\nnoise_multiplier = 10.0\n");
    let none = text.replace("mode = \"record\"\nepsilon = 2.0", "mode = \"none\"");
    for (text, version, corrupt, quorum, u_min, evaluation_len) in [
        (&text, 1, 0, 3, 3, 41),
        (&text, 2, 1, 4, 4, 81),
        (&none, 1, 0, 3, 3, 41),
        (&none, 2, 1, 4, 5, 2001),
    ] {
        let job = Job::new(Manifest { version, ..manifest(text) }).unwrap();
        let (plan, t) = (job.plan(), job.plan().thresholds);
        assert_eq!((t.corrupt, t.quorum, t.u_min), (corrupt, quorum, u_min), "{version}");
        // The evaluation vector has one histogram for each of the two classes, followed by the loss.
        assert_eq!(plan.evaluation().unwrap().vector_len, evaluation_len);
        // A job that tolerates no dropout gets `MAX_ATTEMPTS` (16) attempts per round.
        assert_eq!(plan.max_attempts, if u_min == 5 { 16 } else { 3 });
    }
}

#[test]
fn a_job_that_standardises_nothing_has_no_statistics_round() {
    let text = JOB
        .replace("max = 10.0 }", "max = 10.0, scaling = \"unit\" }")
        .replace(r#"positive = "1", negative = "0""#, r#"classes = ["0", "1", "2"]"#);
    let job = job(&text);
    let plan = job.plan();
    assert!(plan.for_operation(Operation::Statistics).is_none());
    assert_eq!((plan.rounds, plan.numeric_features), (10, 0));
    // These are the weights and biases for three inputs, four hidden units and three classes.
    assert_eq!(plan.layout.total(), (3 * 4 + 4) + (4 * 3 + 3));
    assert_eq!(Job::from_canonical(job.text()).unwrap().manifest(), job.manifest());
}

#[test]
fn manifest_must_be_canonical_and_of_a_known_version() {
    let manifest = manifest(JOB);
    let text = manifest.to_canonical().unwrap();
    assert_eq!(Manifest::from_canonical(&text).unwrap(), manifest);
    assert!(Manifest::from_canonical(&format!(" {text}")).is_err());
    let next = MANIFEST_VERSION + 1;
    let swapped =
        text.replace(&format!("\"version\":{MANIFEST_VERSION}"), &format!("\"version\":{next}"));
    let error = Manifest::from_canonical(&swapped).unwrap_err().to_string();
    assert!(error.contains(&format!("version {next}")), "{error}");
}

/// The job file for a decoder-only language model, as a researcher writes it.
const LANGUAGE_MODEL_JOB: &str = include_str!("../../../../simulations/scenarios/babble-job.toml");

#[test]
fn decoder_job_parses_and_rejects_invalid_settings() {
    let spec = JobSpec::from_toml(LANGUAGE_MODEL_JOB).unwrap();
    let families = (spec.model.family().name(), spec.data.is_language_model());
    assert_eq!(families, ("decoder", true));
    for (from, to, message) in [
        ("family = \"decoder\"", "family = \"mlp\"", "unknown field"),
        ("heads = 4", "heads = 5", "model.heads"),
        ("microbatch = 16", "microbatch = 0", "model.microbatch"),
        ("optimiser = \"adam\"", "optimiser = \"lion\"", "unknown variant"),
        (
            "[data.text]\ncolumn",
            "[data.label]\ncolumn = \"y\"\npositive = \"1\"\nnegative = \"0\"\n[data.text]\ncolumn",
            "leave the label out",
        ),
        ("mode = \"person\"", "mode = \"record\"", "data.person_column"),
    ] {
        assert!(LANGUAGE_MODEL_JOB.contains(from), "{from}");
        let error =
            JobSpec::from_toml(&LANGUAGE_MODEL_JOB.replacen(from, to, 1)).unwrap_err().to_string();
        assert!(error.contains(message), "{from} -> {to}: {error}");
    }
}

#[test]
fn a_language_models_evaluation_counts_tokens_and_is_part_of_the_planned_epsilon() {
    let evaluated = format!("{LANGUAGE_MODEL_JOB}\n[evaluation]\nevery = 10\nkeep = \"best\"\n");
    let mut keyed = manifest(&evaluated);
    keyed.spec.data.key_column = keyed.spec.data.person_column.clone();
    let plan = Job::new(keyed).unwrap().plan().clone();
    let evaluation = plan.evaluation().unwrap();
    assert_eq!((evaluation.vector_len, evaluation.holdout), (3, 0.2));
    assert_eq!(evaluation.unit, Unit::Person);
    let privacy = plan.privacy.as_ref().unwrap();
    // Three evaluations and three spare attempts.
    assert_eq!(charged(&plan, "evaluation"), 6);
    assert!(privacy.epsilon().unwrap().epsilon <= 8.0);
    let without = self::plan(LANGUAGE_MODEL_JOB);
    let noise = |plan: &Plan| plan.main().release().unwrap().parameters.noise_multiplier;
    let ratio = noise(&plan) / noise(&without);
    assert!(
        (ratio - 1.0).abs() < 0.01,
        "evaluation uses held-out persons, so it must not increase the training noise: {ratio}"
    );
    let bins = JobSpec::from_toml(&evaluated.replace("every", "bins = 10\nevery")).unwrap_err();
    assert!(bins.to_string().contains("evaluation.bins"), "{bins}");
    let auc = format!("{evaluated}[evaluation.stopping]\nmetric = \"auc\"\npatience = 1\n");
    assert!(
        JobSpec::from_toml(&auc).unwrap_err().to_string().contains("evaluation.stopping.metric")
    );
}

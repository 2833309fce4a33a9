//! Tests that counts are never clamped from manifest version 9 on, and that clamping under earlier versions is
//! reported. A plan has *headroom* if its per-coordinate clamp exceeds every count that an agency is expected to send.

use proptest::prelude::*;

use crate::plan::tests::JOB;
use crate::plan::{MAX_RECORDS_PER_NODE, OperationPlan};
use crate::spec::*;
use crate::{Operation, Plan, Version};

/// Returns a job with every measurement operation, in the given privacy mode.
fn job(mode: PrivacyMode, agencies: usize) -> JobSpec {
    let mut spec =
        JobSpec::from_toml(&crate::fairness::tests::text("attribution = true\n")).unwrap();
    spec.agencies = (0..agencies).map(|i| format!("a{i}")).collect();
    let secure = &mut spec.secure_aggregation;
    // Thresholds for which a secure aggregation graph exists at every roster size.
    (secure.corrupt_fraction, secure.dropout_fraction, secure.min_survivors) = (0.1, 0.1, 3);
    (spec.privacy.mode, spec.privacy.noise_multiplier) = (mode, Some(1.0));
    if mode == PrivacyMode::Person {
        spec.data.person_column = Some("who".into());
    }
    spec
}

/// Returns the job's plan when every agency declares `records` records.
fn plan(spec: &JobSpec, records: u64, version: u32) -> Plan {
    let declared = vec![records; spec.agencies.len()];
    Plan::derive(spec, &declared, Version::new(version).unwrap().into(), false, [0; 32]).unwrap()
}

/// The largest expected total that an agency adds to one coordinate, as a fraction of its record count.
const SHARES: [(Operation, f64); 5] = [
    (Operation::Statistics, 1.0),
    (Operation::Evaluation, 0.2),
    (Operation::Fairness, 0.2),
    (Operation::Direction, 0.8),
    (Operation::Attribution, 0.8),
];

/// The warning for a round in which every agency adds the per-coordinate clamp (if `is_full`) or zero (otherwise) to
/// the first coordinate.
fn warning(operation: &OperationPlan, agencies: usize, is_full: bool) -> Option<String> {
    let mut sum = vec![0; operation.vector_len as usize];
    sum[0] = if is_full { agencies as i64 * operation.clamp() } else { 0 };
    operation.clamping_warning(&operation.to_lanes(&sum))
}

#[test]
fn before_version_9_only_clamped_counts_cause_a_warning() {
    let text = format!("{JOB}\n[evaluation]\nnoise_multiplier = 10.0\nholdout = 0.2\n");
    let mut spec = JobSpec::from_toml(&text).unwrap();
    spec.agencies = (0..100).map(|i| format!("a{i}")).collect();
    let [small, large] = [100_000, 1_000_000].map(|records| plan(&spec, records, 3));
    for kind in [Operation::Evaluation, Operation::Statistics] {
        let warning_for =
            |plan: &Plan, is_full| warning(plan.for_operation(kind).unwrap(), 100, is_full);
        let found = warning_for(&large, true).unwrap();
        let wanted = format!(
            "results of the {} may be wrong, because counts were clamped: with 100 agencies",
            kind.name()
        );
        assert!(found.starts_with(&wanted) && found.contains("upgraded"), "{found}");
        assert_eq!(
            warning_for(&large, false),
            None,
            "{kind:?}: a sum below the clamp must give no warning"
        );
        assert_eq!(
            warning_for(&small, true),
            None,
            "{kind:?}: tables too small to reach the clamp must give no warning"
        );
    }
    assert_eq!(warning(large.main(), 100, true), None);
}

/// Modes `silo` and `none` have headroom even under manifest version 8.
#[test]
fn modes_silo_and_none_always_have_headroom() {
    let records = MAX_RECORDS_PER_NODE;
    for (mode, max_total) in [(PrivacyMode::Silo, 1.0), (PrivacyMode::None, records as f64)] {
        let spec = job(mode, 2000);
        let plan = plan(&spec, records, 8);
        for planned in SHARES.map(|(kind, _)| plan.for_operation(kind).unwrap()) {
            let kind = planned.operation;
            assert!(planned.clamp() as f64 >= planned.scale() * max_total, "{mode:?}: {kind:?}");
            assert_eq!(warning(planned, 2000, true), None, "{mode:?}: {kind:?}");
        }
    }
}

#[test]
fn person_level_query_gets_no_clamping_warning() {
    let query_toml = r#"
        name = "query-toy"
        description = "How many rows there are."
        agencies = ["a", "b", "c", "d", "e"]
        dataset = "d"
        [privacy]
        mode = "person"
        delta = 1e-6
        [query]
        columns = {}
        tables = [{ rows = true }]
        person = { column = "who", records = 4 }
        noise_multiplier = 20.0
        answer = { columns = [{ name = "n", formula = { rows = { table = 0 } } }] }
    "#;
    let spec = JobSpec::from_toml(query_toml).unwrap();
    let plan = plan(&spec, 20_000, 5);
    assert_eq!(warning(plan.main(), 5, true), None);
}

#[test]
fn version_12_queries_are_limited_only_by_lane_capacity() {
    let agencies = ["a", "b", "c"].map(str::to_owned);
    let spec = JobSpec::from_query(crate::query::samples::spec(), "d", &agencies, 1e-6).unwrap();
    let is_planned = |rows: u64, version| {
        Plan::under(Version::new(version).unwrap().into(), &spec, &[5, rows, 5], false).is_ok()
    };
    assert!(is_planned(MAX_RECORDS_PER_NODE, 11) && !is_planned(100_000_000, 11));
    assert!(is_planned(100_000_000, 12));
    assert!(!is_planned(1 << 30, 12) && !is_planned(u64::MAX, 12));
    let training_job = job(PrivacyMode::Record, 3);
    assert!(Plan::expected(&training_job, &[100_000_000; 3], false).is_err());
}

#[test]
fn private_job_is_refused_if_declared_documents_could_displace_each_other() {
    let text = include_str!("../../../job-spec/src/family/transformers/llama-8b.toml");
    let mut spec = JobSpec::from_toml(text).unwrap();
    let is_refused = |spec: &JobSpec, documents: u64| {
        let plan = Plan::derive(spec, &[5, documents, 5], Version::NEWEST.into(), false, [0; 32]);
        plan.is_err_and(|error| error.to_string().contains("b declares"))
    };
    let limit = crate::plan::MAX_DOCUMENTS_PER_NODE;
    spec.data.row_account = true;
    assert!(!is_refused(&spec, limit + 1));
    (spec.privacy.mode, spec.privacy.noise_multiplier) = (PrivacyMode::Record, Some(1.0));
    assert!(is_refused(&spec, limit + 1) && !is_refused(&spec, limit));
    let mut by_person = spec.clone();
    (by_person.privacy.mode, by_person.data.person_column) =
        (PrivacyMode::Person, Some("who".into()));
    assert!(!is_refused(&by_person, limit + 1));
    spec.data.row_account = false;
    assert!(!is_refused(&spec, limit + 1));
}

proptest! {
    /// A sample six standard deviations above its mean size is not clamped, even if it all falls into one coordinate.
    #[test]
    fn counts_are_never_clamped_from_version_9(
        agencies in 3_usize..=2000, log_records in 3.0..8.0_f64, persons in any::<bool>(),
    ) {
        let records = (10.0_f64.powf(log_records) as u64).min(MAX_RECORDS_PER_NODE);
        let mode = if persons { PrivacyMode::Person } else { PrivacyMode::Record };
        let spec = job(mode, agencies);
        let plan = plan(&spec, records, 9);
        for (kind, share) in SHARES {
            let planned = plan.for_operation(kind).unwrap();
            let mean = share * planned.sampling_rate() * records as f64;
            // A person's records are sampled together, and contribute at most the clip norm.
            let max_per_unit = if persons { planned.clip_norm() } else { 1.0 };
            let largest_total = (mean + 6.0 * (max_per_unit * mean).sqrt()).min(records as f64);
            let clamp = planned.clamp() as f64 / planned.scale();
            prop_assert!(clamp >= largest_total, "{kind:?}: the clamp {clamp} is below the total {largest_total}");
            prop_assert_eq!(warning(planned, agencies, true), None);
        }
    }
}

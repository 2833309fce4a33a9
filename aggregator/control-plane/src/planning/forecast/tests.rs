//! Tests of the forecast of which agencies will refuse a job, and of the visibility of remaining budgets.

use tributary_catalogue::Remaining;
use tributary_job::WrittenJob;
use tributary_secagg::Identity;
use tributary_store::Offer;
use tributary_wire::control::CatalogueEntry;

use super::*;
use crate::catalogue;
use crate::fixtures::catalogue::store_with_agency;
use crate::fixtures::limits::{generous, with_remaining};
use crate::fixtures::projects::{ADA, EVE, create};
use crate::view::View;

const JOB: &str = r#"
name = "visits"
description = "Predicts who comes back"
agencies = ["nih", "va", "doe"]
dataset = "visits"
model = { family = "mlp", hidden = [] }
privacy = { mode = "record", epsilon = 2.0, delta = 1e-6 }
training = { rounds = 20 }
[data]
label = { column = "back", positive = "yes", negative = "no" }
features = [{ kind = "numeric", column = "age", min = 0, max = 110, scaling = "unit" }]
"#;

fn entry(agency: &str, limits: &Limits) -> Entry {
    Entry::from_report(CatalogueEntry {
        manifest_version: tributary_job::manifest::MANIFEST_VERSION,
        agency: agency.parse().unwrap(),
        dataset: "visits".parse().unwrap(),
        declared_records: 1000,
        signing_key: [7; 32],
        card: None,
        away: false,
        untrusted: Vec::new(),
        limits: Some(limits.to_json().into_bytes()),
    })
}

fn forecast(entries: &[Entry], allowances: &[Allowance]) -> Vec<Finding> {
    let spec = WrittenJob::from_toml(JOB).unwrap().resolve(&[1000; 3]);
    findings(&spec, &Plan::expected(&spec, &[1000; 3], false).unwrap(), entries, allowances)
}

#[test]
fn every_violated_limit_is_reported_once_with_its_agencies() {
    assert_eq!(forecast(&[entry("nih", &generous())], &[]), []);
    let strict = Limits {
        project_required: true,
        modes: vec!["person".into()],
        model_families: vec!["trees".into()],
        operations: vec!["query".into()],
        max_epsilon_per_job: 1.0,
        max_delta: 1e-7,
        min_survivors: 5,
        min_colluders: 2,
        max_rounds: 10,
        max_parameters: 1,
        ..with_remaining(0.001, false)
    };
    let mut entries = [entry("nih", &strict), entry("va", &generous()), entry("doe", &strict)];
    let all = forecast(&entries, &[]);
    let messages = format_findings(all.iter());
    let keys = "project_required modes model_families operations max_rounds max_parameters min_survivors \
                min_colluders max_delta max_epsilon_per_job budget";
    assert_eq!(messages.len(), keys.split(' ').count(), "{messages:#?}");
    for (line, key) in messages.iter().zip(keys.split(' ')) {
        assert!(line.starts_with("at nih, doe: ") && line.contains(key), "{key}: {line}");
    }
    assert!(all.iter().all(|finding| finding.is_certain));
    // While nih's node is disconnected, its findings are not certain.
    entries[0].report.away = true;
    assert!(forecast(&entries, &[]).iter().all(|one| one.is_certain == (one.agency == "doe")));
}

#[test]
fn study_overrun_is_certain_only_if_the_lower_bound_exceeds_the_limit() {
    // Returns `is_certain` of each finding, for a study with the limit `epsilon`. `spent` is the lower bound and the
    // estimate of what its earlier jobs cost at nih, as the square of the Gaussian differential privacy parameter mu.
    let certainties = |epsilon, spent: (f64, f64)| -> Vec<bool> {
        let spending = Spending([("nih".to_owned(), spent)].into());
        let study = Allowance { name: "study 1234".into(), epsilon, spending };
        let all = forecast(&[entry("nih", &generous())], &[study]);
        all.iter().map(|finding| finding.is_certain).collect()
    };
    // The job's epsilon of 2 is far above the study's limit at all three agencies.
    assert_eq!(certainties(1.0, (0.0, 0.0)), [true; 3]);
    // Only nih has published its budget's delta, so only its finding is certain.
    assert_eq!(certainties(1.9, (0.0, 0.0)), [true, false, false]);
    assert!(certainties(2.3, (0.0, 0.0)).is_empty());
    assert_eq!(certainties(2.3, (0.2, 0.25)), [true], "the cost of finished jobs is certain");
    assert_eq!(
        certainties(2.3, (0.0, 0.25)),
        [false],
        "the cost of unfinished jobs is only an estimate"
    );
}

#[test]
fn malformed_limits_count_as_unpublished_and_unknown_fields_are_ignored() {
    let json = generous().to_json();
    assert_eq!(
        Limits::from_json(json.replacen('{', "{\"later\":1,", 1).as_bytes()),
        Some(generous())
    );
    // The invalid limits have a terminal escape sequence, a remaining fraction above 1, or a negative delta.
    let escape = Limits { modes: vec!["\u{1b}[2J".into()], ..generous() };
    for invalid_limits in
        [escape, with_remaining(7.0, false), Limits { max_delta: -1.0, ..generous() }]
    {
        assert_eq!(
            catalogue::limits::normalise(
                format!("{{\"d\":{}}}", invalid_limits.to_json()).as_bytes()
            ),
            None
        );
    }
    assert_eq!(catalogue::limits::normalise(b"\xff["), None);
}

#[tokio::test]
async fn remaining_budget_is_withheld_if_a_hidden_project_spends_it() {
    let (_dir, store) = store_with_agency(&Identity::generate().unwrap()).await;
    let offer = |dataset: &str| Offer { dataset: dataset.into(), records: 300, card: None };
    store.put_offers("nih", &["flights", "own", "shared", "toy"].map(offer)).await.unwrap();
    let [own, shared] = [false, true].map(|is_shared| with_remaining(0.5, is_shared));
    let json = serde_json::json!({ "flights": own, "own": own, "shared": shared }).to_string();
    store.put_limits("nih", Some(&json)).await.unwrap();
    // Returns the number of datasets whose limits the viewer sees, and the names of those whose remaining budget is
    // visible too.
    let visible_budgets = async |viewer: &str| {
        let all = catalogue::all(&View::for_submitter(&store, viewer)).await.unwrap();
        let remaining = |entry: &Entry| -> Option<Remaining> { entry.limits()?.budget?.remaining };
        let with_budget = all.iter().filter(|entry| remaining(entry).is_some());
        let mut names: Vec<String> =
            with_budget.map(|entry| entry.report.dataset.to_string()).collect();
        names.sort();
        (all.iter().filter_map(Entry::limits).count(), names.join(" "))
    };
    assert_eq!(visible_budgets(EVE).await, (3, "flights own shared".to_owned()));
    // The project has the member Ada and the datasets `flights` and `toy`. Eve must not see a remaining budget that the
    // project may spend: that of `flights`, or one that is shared with other datasets.
    create(&store, "delays", "").await.unwrap();
    assert_eq!(visible_budgets(EVE).await, (3, "own".to_owned()));
    for viewer in [ADA, "operator/joe", "auditor/kim"] {
        assert_eq!(visible_budgets(viewer).await, (3, "flights own shared".to_owned()), "{viewer}");
    }
    assert_eq!(visible_budgets("not signed in").await, (0, String::new()));
}

#[test]
fn a_base_beyond_the_default_memory_is_a_possible_refusal() {
    let spec = JobSpec::from_toml(include_str!(
        "../../../../../proto/job-spec/src/family/transformers/llama-8b.toml"
    ))
    .unwrap();
    let all = findings(&spec, &Plan::expected(&spec, &[1000; 3], false).unwrap(), &[], &[]);
    assert_eq!(all.len(), 3);
    assert!(all.iter().all(|one| !one.is_certain && one.text.contains("raise max_memory_mib")));
}

#[test]
fn a_spent_period_refuses_only_the_jobs_that_read_it() {
    let left = |share| Remaining { share, unreserved_share: share, is_shared: false };
    let periods = [("..2025".parse().unwrap(), left(0.0)), ("2026".parse().unwrap(), left(1.0))];
    let entries = [entry("nih", &Limits { periods: periods.into(), ..with_remaining(1.0, false) })];
    let refusal = forecast(&entries, &[]).remove(0);
    assert!(
        refusal.is_certain && refusal.text.contains("for ..2025 (it fits with --periods 2026)"),
        "{refusal:?}"
    );
    let spec =
        WrittenJob::from_toml(&format!("periods = [2026]\n{JOB}")).unwrap().resolve(&[1000; 3]);
    assert_eq!(
        findings(&spec, &Plan::expected(&spec, &[1000; 3], false).unwrap(), &entries, &[]),
        []
    );
}

#[test]
fn memory_is_judged_by_each_agencys_own_count_and_limit() {
    let with_memory = |memory_mib| {
        let capacity = tributary_job::plan::memory::NodeCapacity { memory_mib, prepared_mib: None };
        Limits { capacity: Some(capacity), ..generous() }
    };
    let warned = |limit_of_largest| {
        let mut entries = [
            entry("nih", &with_memory(limit_of_largest)),
            entry("va", &with_memory(300)),
            // This node publishes no limit.
            entry("doe", &generous()),
        ];
        entries[0].report.declared_records = 1 << 30;
        forecast(&entries, &[]).into_iter().map(|finding| finding.agency).collect::<Vec<_>>()
    };
    assert_eq!(warned(10_000), ["nih"]);
    assert!(warned(20_000).is_empty());
}

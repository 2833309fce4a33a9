//! Tests of policy parsing and of the jobs that each limit refuses.

use tributary_job::Manifest;
use tributary_job::manifest::MANIFEST_VERSION;
use tributary_job::query::{Column, Methods, Person, Selection};

use super::*;

fn job(spec: tributary_job::JobSpec) -> Job {
    let key = |i: usize| hex::encode([i as u8 + 1; 32]);
    let roster = spec.agencies.iter().enumerate().map(|(i, agency)| {
        let (agency, signing_key) = (agency.clone(), key(i));
        tributary_job::manifest::RosterEntry { agency, signing_key, declared_records: 10_000 }
    });
    let manifest = Manifest {
        version: MANIFEST_VERSION,
        roster: roster.collect(),
        aggregator_key: key(100),
        nonce: String::new(),
        start: None,
        spec,
    };
    Job::new(manifest).unwrap()
}

#[test]
fn the_example_parses_and_unknown_fields_do_not() {
    assert!(Policy::parse(EXAMPLE).is_ok());
    let extra = format!("{EXAMPLE}\nmax_epsilon = 3\n");
    assert!(Policy::parse(&extra).unwrap_err().to_string().contains("max_epsilon"));
    let typos = EXAMPLE.replace("max_rounds", "max_round").replace("\"record\"", "\"recrd\"");
    let typos = Policy::parse(&typos).unwrap_err().to_string();
    assert!(typos.contains("did you mean `max_rounds`?"), "{typos}");
    assert!(typos.contains("unknown variant `recrd`, did you mean `record`?"), "{typos}");
    assert!(Policy::parse("").is_err());
    let without_limit = EXAMPLE.replace("max_parameters = 100_000_000\n", "");
    assert_ne!(without_limit, EXAMPLE);
    assert_eq!(Policy::parse(&without_limit).unwrap().max_parameters, 100_000_000);
}

#[test]
fn person_column_must_match_the_policy() {
    let text = include_str!("../../../../simulations/scenarios/demo/flights.toml");
    let mut spec = tributary_job::JobSpec::from_toml(text).unwrap();
    spec.privacy.mode = PrivacyMode::Person;
    spec.data.person_column = Some("row_id".into());
    spec.validate().unwrap();
    let job = job(spec);
    let mut policy = Policy::parse(EXAMPLE).unwrap();
    policy.modes.push(PrivacyMode::Person);
    policy.max_epsilon_per_job = 100.0;
    let refusal_text = |policy: &Policy| policy.check(&job, "a").err().map(|r| r.text);
    for column in [None, Some("passenger")] {
        policy.person_columns = column.map(|c| ("flights".into(), c.into())).into_iter().collect();
        assert!(refusal_text(&policy).unwrap().contains("person column differs"), "{column:?}");
    }
    policy.person_columns = [("flights".into(), "row_id".into())].into();
    assert_eq!(refusal_text(&policy), None);
}

#[test]
fn omitted_settings_default_to_the_strict_choice() {
    let end = EXAMPLE.find("\n[approval]").unwrap();
    let minimal_policy =
        EXAMPLE[..end].replace("roster = \"pinned\"\n", "").replace("terms = \"enforce\"\n", "");
    let policy = Policy::parse(&minimal_policy).unwrap();
    assert_eq!((policy.roster, policy.terms), (RosterTrust::Pinned, TermsRule::Enforce));
    assert!(policy.approval.required && policy.approval.auto.is_none());
    assert!(policy.approval.stewards.is_empty(), "by default no steward may approve jobs");
    assert_eq!((policy.max_memory_mib, policy.max_disk_mib), (8192, 4096));
    for required_setting in
        ["operations", "max_epsilon_per_year", "datasets", "modes", "max_rounds"]
    {
        let without_setting: String = EXAMPLE
            .lines()
            .filter(|l| !l.starts_with(required_setting))
            .map(|l| format!("{l}\n"))
            .collect();
        let error = Policy::parse(&without_setting).unwrap_err().to_string();
        assert!(error.contains(required_setting), "{error}");
    }
}

#[test]
fn invalid_setting_errors_name_the_cause() {
    // Each case replaces `from` with `to` in the example policy, and expects an error with `expected_text`.
    for (from, to, expected_text) in [
        ("max_epsilon_per_year = 4.0", "max_epsilon_per_year = nan", "max_epsilon_per_year"),
        ("roster = \"pinned\"", "roster = \"everybody\"", "everybody"),
        ("\nterms = \"enforce\"", "\nterms = \"ignore\"", "ignore"),
        (
            "\noperations =",
            "\ngraphs = [\"5f3a\"]\noperations =",
            "\"5f3a\" is not the hash of a custom network",
        ),
        ("[\"flights\"] }", "[\"fligths\"] }", "fligths"),
        ("max_days = 90", "max_days = 0", "max_days"),
        ("max_days = 90", "max_days = 90\n[approval.auto]\nmodes = [\"record\"]", "datasets"),
        (
            "max_days = 90",
            "max_days = 90\n[approval.auto]\ndatasets = []\nmodes = []\nmax_epsilon = 1.0\nmax_rounds = 1\n\
             max_epsilon_per_year = 0.0",
            "auto.max_epsilon_per_year",
        ),
        ("\nrequired = true", "\nrequired = true\nrequire = true", "require"),
        ("operations = [\"statistics\", ", "operations = [\"gossip\", ", "gossip"),
    ] {
        let changed = EXAMPLE.replace(from, to);
        assert_ne!(changed, EXAMPLE, "{from}");
        let error = Policy::parse(&changed).unwrap_err().to_string();
        assert!(error.contains(expected_text), "{error}");
    }
}

#[test]
fn operation_and_resource_limits_are_enforced() {
    let federation = crate::fixtures::Federation::new(crate::fixtures::JOB);
    assert_eq!(crate::fixtures::policy().check(&federation.job, "a"), Ok(()));
    type Change = fn(&mut Policy);
    let restrictions: [(Change, &str); 4] = [
        (|p| p.operations = vec![Operation::Training], "operation statistics"),
        (|p| p.operations = vec![Operation::Statistics], "operation training"),
        (|p| p.max_memory_mib = 256, "MiB of memory; the policy allows at most 256"),
        (|p| p.max_disk_mib = 0, "MiB of disk; the policy allows at most 0"),
    ];
    for (restriction, expected_text) in restrictions {
        let mut policy = crate::fixtures::policy();
        restriction(&mut policy);
        let refusal = policy.check(&federation.job, "a").unwrap_err();
        assert_eq!(refusal.code, RefusalCode::PolicyOperation);
        assert!(refusal.text.contains(expected_text), "{refusal}");
    }
}

/// Allowing evaluations does not imply allowing access to sensitive attributes.
#[test]
fn fairness_operations_must_be_allowed_explicitly() {
    let groups = "[data]\ngroups = [{ column = \"sex\", values = [\"f\", \"m\"] }]\n";
    let fairness = "\n[evaluation]\n\n[fairness]\nattribution = true\n\
        gate = [{ metric = \"accuracy\", by = \"sex\", difference = 0.1 }]\n";
    let job = crate::fixtures::JOB.replace("[data]\n", groups) + fairness;
    let federation = crate::fixtures::Federation::new(&job);
    let mut policy = crate::fixtures::policy();
    assert_eq!(policy.check(&federation.job, "a"), Ok(()));
    for kind in ["attribution", "direction", "fairness"] {
        policy.operations.retain(|allowed| allowed.name() != kind);
        let refusal = policy.check(&federation.job, "a").unwrap_err();
        assert_eq!(refusal.to_string(), format!("policy-operation: operation {kind}"));
    }
    assert!(!Policy::parse(EXAMPLE).unwrap().operations.iter().any(|kind| kind.compares_groups()));
}

#[test]
fn queries_must_be_allowed_and_within_policy_limits() {
    let job = crate::fixtures::queries::job();
    let mut policy = crate::fixtures::policy();
    policy.model_families.clear();
    assert_eq!(policy.check(&job, "a"), Ok(()));
    assert!(!Policy::parse(EXAMPLE).unwrap().operations.iter().any(|kind| kind.is_query()));
    type Change = fn(&mut Policy);
    let restrictions: [(Change, &str); 4] = [
        (|p| p.operations.retain(|kind| !kind.is_query()), "operation query"),
        // The query has 12 sums, and its row account 8.
        (|p| p.max_cells = 19, "20 sums; the policy allows at most 19"),
        (|p| p.max_memory_mib = 256, "MiB of memory; the policy allows at most 256"),
        (|p| p.modes = vec![PrivacyMode::None], "mode record"),
    ];
    for (restriction, expected_text) in restrictions {
        let mut policy = policy.clone();
        restriction(&mut policy);
        let refusal = policy.check(&job, "a").unwrap_err();
        assert!(refusal.text.contains(expected_text), "{refusal}");
    }
}

#[test]
fn the_default_max_cells_admits_a_cox_model_without_noise() {
    let mut spec = crate::fixtures::queries::job().spec().clone();
    spec.privacy.mode = PrivacyMode::None;
    let query = spec.query.as_mut().unwrap();
    let levels: Vec<String> = (0..13).map(|level| level.to_string()).collect();
    let terms: Vec<_> =
        (1..13).map(|level| serde_json::json!([{ "input": 0, "level": level }])).collect();
    let model = serde_json::json!({ "regression": {
        "response": { "cox": { "time": { "column": "x" }, "event": { "column": "died" } } },
        "inputs": [{ "quantity": { "column": "y" }, "levels": levels }],
        "terms": terms, "intercept": true, "agency_effects": false,
    } });
    query.analysis = Some(serde_json::from_value(model).unwrap());
    query.columns.insert("died".into(), Column::Number { min: 0.0, max: 1.0 });
    query.columns.insert("y".into(), Column::Text { values: levels });
    query.groups.clear();
    query.tables.clear();
    query.answer = Selection::default();
    query.noise_multiplier = 0.0;
    query.methods = Methods::Version14;
    let mut policy = crate::fixtures::policy();
    policy.max_parameters = u64::MAX;
    policy.exact_analyses = true;
    policy.max_cells = 40_000;
    let job = job(spec);
    assert!(policy.check(&job, "a").unwrap_err().text.contains("the policy allows at most 40000"));
    policy.max_cells = default_max_cells();
    assert_eq!(policy.check(&job, "a"), Ok(()));
}

#[test]
fn person_level_query_needs_the_policy_column_and_more_memory() {
    let record_level_job = crate::fixtures::queries::job();
    let mut spec = record_level_job.spec().clone();
    let person = Person { column: "who".into(), records: 1 };
    spec.query.as_mut().unwrap().person = Some(person);
    spec.privacy.mode = PrivacyMode::Person;
    let person_level_job = job(spec);
    let mut policy = crate::fixtures::policy();
    policy.modes.push(PrivacyMode::Person);
    policy.person_columns = [("d".into(), "row_id".into())].into();
    assert!(
        policy.check(&person_level_job, "a").unwrap_err().text.contains("person column differs")
    );
    policy.person_columns = [("d".into(), "who".into())].into();
    assert_eq!(policy.check(&person_level_job, "a"), Ok(()));
    let memory = |job: &Job| resources::memory_mib(job, 10_000_000, &crate::fixtures::policy());
    assert!(
        memory(&record_level_job) < 300 && memory(&person_level_job) > 1200,
        "{}",
        memory(&person_level_job)
    );
}

/// Adam and Yogi keep a second-moment estimate for every parameter.
#[test]
fn a_second_moment_takes_memory_and_disk() {
    let memory_and_disk = |rule: &str| {
        let text = crate::fixtures::JOB.replace("hidden = []", "hidden = [2000, 2000]");
        let text = text.replace("rounds = 3", &format!("rounds = 3\n{rule}"));
        let job = job(tributary_job::JobSpec::from_toml(&text).unwrap());
        assert_eq!(job.plan().layout.total(), 4_008_001);
        (resources::memory_mib(&job, 0, &crate::fixtures::policy()), resources::disk_mib(&job))
    };
    let baseline = memory_and_disk("");
    for rule in ["optimiser = \"adam\"", "server = { rule = \"yogi\" }"] {
        let (memory, disk) = memory_and_disk(rule);
        // The second moment adds 16 bytes of memory and 12 bytes of disk per parameter, in total about 61 MiB of memory
        // and 45 MiB of disk.
        assert!((memory - baseline.0).abs_diff(61) <= 1, "{rule}: {memory} {}", baseline.0);
        assert!((disk - baseline.1).abs_diff(45) <= 1, "{rule}: {disk} {}", baseline.1);
    }
}

#[test]
fn a_microbatch_of_a_transformer_takes_memory() {
    let text = include_str!("../../../../simulations/scenarios/babble-job.toml");
    let memory = |changes: &[(&str, &str)]| {
        let text = changes.iter().fold(text.to_owned(), |text, (from, to)| {
            assert!(text.contains(from), "{from}");
            text.replace(from, to)
        });
        resources::memory_mib(
            &job(tributary_job::JobSpec::from_toml(&text).unwrap()),
            0,
            &crate::fixtures::policy(),
        )
    };
    let small = memory(&[]);
    let wide = [("context = 32", "context = 256"), ("microbatch = 16", "microbatch = 256")];
    let large = memory(&wide);
    // The microbatch grows from 512 to 65,536 token positions. Each position holds 320 + 256 values for the transformer
    // block and 90 for the logits. Each of these 666 values takes four bytes, and its gradient another four.
    let expected = ((65_536 - 512) * 2 * 4 * (320 + 256 + 90)) >> 20;
    assert!((large - small).abs_diff(expected) <= 1, "{small} {large} {expected}");
}

#[test]
fn extra_threads_get_a_quarter_of_the_memory_limit() {
    let policy = Policy { max_memory_mib: 8192, ..crate::fixtures::policy() };
    assert_eq!(policy.extra_thread_bytes(), 2 << 30);
}

/// Without noise, a crafted network or crafted initial parameters could leak individual records into the sum.
#[test]
fn custom_networks_are_checked_against_the_allow_list() {
    let text =
        include_str!("../../../../proto/job-spec/src/family/graph/samples/table-transformer.toml");
    let noiseless = text.replace("mode = \"record\"\nepsilon = 2.0", "mode = \"none\"");
    let [private, noiseless] =
        [text, &noiseless].map(|text| job(tributary_job::JobSpec::from_toml(text).unwrap()));
    let hash = private.spec().model.family().custom_network().unwrap().hash();
    let policy = |graphs: Option<Vec<String>>| Policy {
        datasets: vec!["visits".into()],
        model_families: vec!["graph".into()],
        graphs,
        max_rounds: 1000,
        max_parameters: 10_000,
        ..crate::fixtures::policy()
    };
    let refusal_text = |policy: &Policy, job: &Job| policy.check(job, "a").err().map(|r| r.text);
    let without_graph_family = Policy { model_families: vec!["mlp".into()], ..policy(None) };
    assert_eq!(
        refusal_text(&without_graph_family, &private).unwrap(),
        "model family graph is not in model_families"
    );
    assert_eq!(refusal_text(&policy(None), &private), None);
    let unlisted =
        format!("graph {hash} must be listed in the policy's `graphs` to train without noise");
    assert_eq!(refusal_text(&policy(None), &noiseless), Some(unlisted));
    let listing_another_network = policy(Some(vec!["0".repeat(64)]));
    for job in [&private, &noiseless] {
        assert_eq!(
            refusal_text(&listing_another_network, job),
            Some(format!("graph {hash} is not listed in the policy's `graphs`"))
        );
    }
    let listed = policy(Some(vec![hash.clone()]));
    assert_eq!((refusal_text(&listed, &private), refusal_text(&listed, &noiseless)), (None, None));
    // With equal initial weights, hidden units differ only in their biases, and the difference between the gradients of
    // two such units can isolate a record. The network's hash must therefore cover the initialisation.
    let mut equal_weights = noiseless.spec().clone();
    let tributary_job::family::ModelSpec::Graph(network) = &mut equal_weights.model else {
        panic!("expected the graph family")
    };
    network.tensors[1].initial = tributary_job::family::graph::GraphInitial::Fill(1.0);
    assert!(
        refusal_text(&listed, &job(equal_weights))
            .unwrap()
            .ends_with(" is not listed in the policy's `graphs`")
    );
    let zeros = || "0".repeat(64);
    let start = tributary_job::Start {
        job: zeros(),
        state_hash: zeros(),
        stages: Vec::new(),
        statistics_version: None,
    };
    let warm_started = |job: &Job| {
        Job::new(Manifest { start: Some(start.clone()), ..job.manifest().clone() }).unwrap()
    };
    assert_eq!(refusal_text(&listed, &warm_started(&private)), None);
    let warm_start_refusal =
        format!("graph {hash} may not start from another job's model when it trains without noise");
    assert_eq!(refusal_text(&listed, &warm_started(&noiseless)), Some(warm_start_refusal));
}

#[test]
fn transformers_job_needs_allowed_family_model_type_and_memory() {
    use tributary_training::compute::{Device, Precision};

    let text = include_str!("../../../../proto/job-spec/src/family/transformers/llama-8b.toml");
    let job = job(tributary_job::JobSpec::from_toml(text).unwrap());
    let refusal_text = |family: &str, model_type: &str, device, precision| {
        let mut policy = Policy {
            datasets: vec!["notes".into()],
            modes: vec![PrivacyMode::None],
            model_families: vec![family.into()],
            transformers_model_types: vec![model_type.into()],
            max_parameters: 100_000_000,
            max_memory_mib: 16 << 10,
            max_disk_mib: 4096,
            max_rounds: 100,
            min_colluders: 0,
            min_corrupt_fraction: 0.0,
            ..crate::fixtures::policy()
        };
        (policy.machine.compute.device, policy.machine.compute.precision) = (device, precision);
        policy
            .check(&job, &job.spec().agencies[0])
            .err()
            .map(|refusal| refusal.text)
            .unwrap_or_default()
    };
    let (gpu, full) = (Device::Cuda, Precision::Full);
    assert_eq!(
        refusal_text("pretrained", "llama", gpu, full),
        "model family transformers is not in model_families"
    );
    assert_eq!(
        refusal_text("transformers", "t5", gpu, full),
        "model type llama is not in transformers_model_types"
    );
    assert_eq!(refusal_text("transformers", "llama", gpu, full), "");
    let warning =
        job.plan().memory_warning(job.spec(), job.plan().main().max_records, None).unwrap();
    let refusal = refusal_text("transformers", "llama", Device::Cpu, full);
    let (needs, _) = refusal.strip_prefix("the job").unwrap().split_once("of memory").unwrap();
    assert!(warning.contains(needs), "{warning}; {refusal}");
    assert!(
        refusal_text("transformers", "llama", Device::Cpu, Precision::Mixed)
            .contains("MiB of memory")
    );
    assert_eq!(refusal_text("transformers", "llama", Device::Cpu, Precision::FourBit), "");
    let unlisted = EXAMPLE.replace("model_families = [", "model_families = [\"transformers\", ");
    assert!(matches!(Policy::parse(&unlisted), Err(PolicyError::NoModelTypes)));
}

#[test]
fn omitted_settings_are_strict_and_stated_ones_are_kept() {
    let read = |text: &str| {
        let policy = Policy::parse(text).unwrap();
        (policy.require_sandbox, policy.approval.roster_corrupt_fraction)
    };
    let (sandbox, fraction) = ("\nrequire_sandbox = true", "\nroster_corrupt_fraction = 0.2");
    assert!(EXAMPLE.contains(sandbox) && EXAMPLE.contains(fraction));
    let omitted = EXAMPLE.replace(sandbox, "").replace(fraction, "");
    assert_eq!(read(&omitted), (true, 0.2));
    let (without_approval, _) = omitted.split_once("\n[approval]").unwrap();
    assert_eq!(read(without_approval), (true, 0.2));
    let stated = EXAMPLE
        .replace(sandbox, "\nrequire_sandbox = false")
        .replace(fraction, "\nroster_corrupt_fraction = 0.0");
    assert_eq!(read(&stated), (false, 0.0));
}

#[test]
fn a_minimum_of_version_15_refuses_a_public_split() {
    let mut spec =
        tributary_job::JobSpec::from_toml(&format!("{}\n[evaluation]\n", crate::fixtures::JOB))
            .unwrap();
    for (setting, is_secret, is_admitted) in [
        ("", false, true),
        ("min_manifest_version = 14", false, true),
        ("min_manifest_version = 15", false, false),
        ("min_manifest_version = 15", true, true),
    ] {
        spec.data.secret_split = is_secret;
        let policy = Policy::parse(&format!("{setting}\n{EXAMPLE}")).unwrap();
        assert_eq!(policy.apply(PolicyCheck::Mode, &job(spec.clone()), "a").is_ok(), is_admitted);
    }
}

#[test]
fn stated_steps_count_as_passes_over_this_nodes_records() {
    let local = "[training.local]\nsteps = 2000\nbatch_size = 10\nlearning_rate = 0.5\n";
    let text = crate::fixtures::job_without_noise().replace("sampling_rate = 0.5\n", "") + local;
    let job = job(tributary_job::JobSpec::from_toml(&text).unwrap());
    let policy = crate::fixtures::policy();
    assert_eq!(policy.check_size(&job, 1000), Ok(()));
    assert!(policy.check_size(&job, 100).unwrap_err().text.contains("200 local epochs"));
    // A node checks the job of a starting model without loading records.
    assert_eq!(policy.check_size(&job, 0), Ok(()));
}

//! Tests of queries: the answer matches the tables within the noise, every new vector is charged, hidden columns appear
//! not to exist, and queries and analyses resume after a restart.

use std::collections::{BTreeMap, VecDeque};

use tributary_job::Operation;
use tributary_job::query::{Accuracy, AnswerValue, Label};
use tributary_job::spec::PrivacyMode;
use tributary_secagg::{EpochFacts, NodeSet, ServerOutput, ServerRound};
use tributary_wire::session::{JobDecision, RefusalCode, ReportCode};

use crate::engine::StateChange;
use crate::fixtures::queries::{QUERY_JOB, card};
use crate::fixtures::wire::charges;
use crate::fixtures::{Federation, outgoing_messages, policy};
use crate::policy::{Approval, Automatic, Policy};

/// Returns a table with 100 rows for each value of `y`. The mean of `x` is 4 where `y` is 0, and 5 where `y` is 1.
fn table() -> String {
    let rows = (0..200).map(|row| format!("{},{}\n", row % 10, row % 2));
    format!("x,y\n{}", rows.collect::<String>())
}

fn new_federation() -> Federation {
    Federation::with_tables(QUERY_JOB, vec![table(); 5])
}

/// Runs an attempt and returns the published sum. With `skip_certificate`, the round is not certified.
fn run_query_attempt(
    federation: &mut Federation,
    epoch_facts: &EpochFacts,
    attempt: u16,
    skip_certificate: bool,
) -> Vec<u8> {
    let operation = federation.job.plan().main().clone();
    let opened = ServerRound::open(
        &federation.server(),
        epoch_facts,
        federation.view(attempt),
        NodeSet::full(5),
    );
    let (mut server, out) = opened.unwrap();
    let (mut queue, mut published) = (VecDeque::from(out), None);
    while let Some(output) = queue.pop_front() {
        if let ServerOutput::Opened { sum, survivors, .. } = &output {
            let sum = &sum.unpack();
            published = Some(operation.pack(sum));
            let sums = operation.from_lanes(sum);
            let next = federation
                .job
                .apply(&federation.job.initial_state(), &sums, survivors.len())
                .unwrap();
            if !skip_certificate {
                queue.extend(server.provide_state(next.hash(&federation.job.hash())));
            }
        }
        for (node, message) in outgoing_messages(vec![output]) {
            for answer in federation.deliver_message(usize::from(node.0), &message) {
                queue.extend(server.handle(node, answer).unwrap());
            }
        }
    }
    published.unwrap()
}

#[test]
fn query_answer_matches_the_tables_within_the_noise() {
    let mut federation = new_federation().accepted();
    let epoch_facts = federation.agree_keys(1);
    let sum = run_query_attempt(&mut federation, &epoch_facts, 0, false);
    assert!(federation.reports.is_empty(), "{:?}", federation.notes);
    let answer = federation.job.answer(&sum, 5).unwrap();
    let release = federation.job.plan().main().release().cloned().unwrap();
    let deviation = Accuracy::from_release(&release, 5).deviation();
    assert!((5.0..10.0).contains(&deviation), "{deviation}");
    for (row, (label, mean)) in answer.rows.iter().zip([("0", 4.0), ("1", 5.0)]) {
        let [AnswerValue::Group(group), AnswerValue::Figure(n), AnswerValue::Figure(x)] = &row[..]
        else {
            panic!("{row:?}")
        };
        assert_eq!(*group, Label::Text(label.to_owned()));
        assert!((n.value.unwrap() - 500.0).abs() < 6.0 * deviation, "{n:?}");
        // Each unit of noise shifts the mean by about 5 / 450: half the width of the bounds, divided by a low estimate
        // of the noisy row count (truly 500). The tolerance is six standard deviations times a margin of 1.5.
        assert!((x.value.unwrap() - mean).abs() < 6.0 * deviation * 5.0 * 1.5 / 450.0, "{x:?}");
    }
    for engine in &federation.engines {
        assert_eq!(engine.jobs.query.as_ref().unwrap().state().completed, 1);
    }
    let charged = charges(&federation.ledger_entries(0));
    let kinds: Vec<_> = charged.iter().map(|charge| charge.kind.name()).collect();
    assert_eq!(kinds, ["query"]);
}

#[test]
fn audit_log_describes_the_accepted_query() {
    let federation = new_federation().accepted();
    let descriptions: Vec<String> =
        federation.audits.iter().map(|(_, event)| event.describe()).collect();
    let expected_prefix =
        "the query query-toy on d (Of all rows, for each y (0, 1): the number of rows";
    let is_acceptance = |description: &String| {
        description.starts_with(expected_prefix) && description.contains(") was accepted: ")
    };
    assert!(descriptions.iter().any(is_acceptance), "{descriptions:?}");
}

#[test]
fn each_attempt_has_noise_of_its_own_and_is_charged() {
    let mut federation = new_federation().accepted();
    let epoch_facts = federation.agree_keys(1);
    let sums: Vec<_> = (0..3)
        .map(|attempt| run_query_attempt(&mut federation, &epoch_facts, attempt, true))
        .collect();
    assert!(sums[0] != sums[1] && sums[1] != sums[2]);
    assert_eq!(charges(&federation.ledger_entries(0)).len(), 3);
    let reservation =
        federation.engines[0].ledger().account("d").unwrap().open.values().next().unwrap();
    // The three attempts have used up the query's reservation.
    assert!(reservation.remaining_releases().unwrap().values().all(|remaining| *remaining == 0));
}

/// The query is accepted even if a table has invalid values, malformed rows or no rows.
#[test]
fn query_runs_on_any_table_that_has_the_queried_columns() {
    let tables =
        ["x,y\n", "x,y\nmany,?\n,\n", "x,y\n1\n1,0,0\n", "y,x\n1,99\n", "x,y,z\n1,0,\"open\n"];
    let tables = tables.map(str::to_owned).to_vec();
    let mut federation = Federation::with_tables(QUERY_JOB, tables).accepted();
    let epoch_facts = federation.agree_keys(1);
    run_query_attempt(&mut federation, &epoch_facts, 0, false);
    assert!(federation.reports.is_empty(), "{:?}", federation.notes);
}

#[test]
fn a_hidden_column_is_refused_as_if_it_were_missing() {
    let answer_with = |tables: Vec<String>, cards: BTreeMap<String, String>| {
        let mut federation = Federation::with_tables(QUERY_JOB, tables);
        federation.engines[0].set_cards(cards);
        federation.answer(0)
    };
    let card_hiding = |column: &str| card(&format!("{column} = {{ hidden = true }}"));
    let missing_column_answer = answer_with(vec!["z,y\n1,0\n".to_owned(); 5], BTreeMap::new());
    let JobDecision::Refused { code, .. } = &missing_column_answer else { panic!("accepted") };
    assert_eq!(*code, RefusalCode::SchemaMismatch);
    // Column names are case-insensitive, so hiding `X` also hides `x`.
    for column in ["x", "X"] {
        assert_eq!(answer_with(vec![table(); 5], card_hiding(column)), missing_column_answer);
    }
    assert_eq!(answer_with(vec![table(); 5], card_hiding("z")), JobDecision::Accepted);
    let malformed_cards = BTreeMap::from([("d".to_owned(), "{}".to_owned())]);
    assert_ne!(answer_with(vec![table(); 5], malformed_cards), JobDecision::Accepted);
}

/// With automatic approval, the dataset card defines which columns a query may read.
#[test]
fn auto_approved_query_may_read_only_columns_on_the_card() {
    let auto = Automatic {
        datasets: vec!["d".into()],
        modes: vec![PrivacyMode::Record],
        max_epsilon: 1000.0,
        max_rounds: 1,
        operations: Some(vec![Operation::Query]),
        max_epsilon_per_year: None,
    };
    let approval = Approval { auto: Some(auto), ..Approval::default() };
    let answer = |cards: BTreeMap<String, String>| {
        let job = format!("{QUERY_JOB}\n[secure_aggregation]\nmin_survivors = 5\n");
        let mut federation = Federation::with_tables(&job, vec![table(); 5]);
        federation.engines[0].set_policy(Policy { approval: approval.clone(), ..policy() });
        federation.engines[0].set_cards(cards);
        federation.answer(0)
    };
    // Without a dataset card, no column may be read.
    let missing_column_answer = answer(BTreeMap::new());
    let JobDecision::Refused { code, .. } = &missing_column_answer else { panic!("accepted") };
    assert_eq!(*code, RefusalCode::SchemaMismatch);
    let x = "x = { about = \"a number\" }";
    assert_eq!(answer(card(x)), missing_column_answer);
    assert_eq!(answer(card(&format!("{x}, y = {{ hidden = true }}"))), missing_column_answer);
    assert_eq!(
        answer(card(&format!("{x}, Y = {{ about = \"yes or no\" }}"))),
        JobDecision::Accepted
    );
}

/// Returns a federation that has accepted an analysis.
fn with_analysis() -> Federation {
    Federation::with_tables(&analysis_job(), vec![table(); 5]).accepted()
}

pub(super) fn analysis_job() -> String {
    let (job, _) = QUERY_JOB.split_once("[query]").unwrap();
    let analysis = r#"[query]
tables = []
answer = { columns = [] }
methods = "version14"
noise_multiplier = 40.0
analysis = { marginals = { columns = [{ name = "y" }] } }
columns = { y = { text = { values = ["0", "1"] } } }
"#;
    format!("{job}{analysis}")
}

fn spent(federation: &Federation, agency: usize) -> f64 {
    federation.engines[agency].ledger().account("d").unwrap().charged().rdp
}

#[test]
fn query_resumes_after_a_restart_and_pays_for_its_new_noise() {
    let mut federation = new_federation().accepted();
    let epoch_facts = federation.agree_keys(1);
    let first = run_query_attempt(&mut federation, &epoch_facts, 0, true);
    let cost = spent(&federation, 0);
    federation.restart(0);
    assert_ne!(run_query_attempt(&mut federation, &epoch_facts, 1, false), first);
    assert!(spent(&federation, 0) >= 2.0 * cost);
}

#[test]
fn analysis_repeats_a_round_after_restarts_with_the_same_sum_and_no_further_charge() {
    let mut federation = with_analysis();
    let epoch_facts = federation.agree_keys(1);
    let first = run_query_attempt(&mut federation, &epoch_facts, 0, true);
    let cost = spent(&federation, 0);
    assert!(cost > 0.0);
    (0..3).for_each(|agency| federation.restart(agency));
    assert_eq!(run_query_attempt(&mut federation, &epoch_facts, 1, false), first);
    assert_eq!(federation.reports, []);
    for agency in 0..5 {
        // The restart replays the ledger, which must accept the free entry.
        federation.restart(agency);
        assert_eq!(spent(&federation, agency), cost);
        assert_eq!(federation.engines[agency].jobs.query.as_ref().unwrap().state().completed, 1);
    }
    let charged = charges(&federation.ledger_entries(0));
    assert!(charged[0].vector == charged[1].vector && charged[0].ctx != charged[1].ctx);
}

/// Resending is free only because every attempt unmasks the sum of the same agencies.
#[test]
fn analysis_needs_every_agency_although_its_manifest_allows_dropouts() {
    let (query, analysis) = (new_federation().job, with_analysis().job);
    assert_eq!(query.spec().secure_aggregation, analysis.spec().secure_aggregation);
    assert!(query.plan().thresholds.u_min < 5 && !query.plan().resends_vectors());
    assert!(analysis.plan().thresholds.u_min == 5 && analysis.plan().resends_vectors());
}

#[test]
fn analysis_sends_no_new_noise_in_a_round_whose_vector_is_lost() {
    let mut federation = with_analysis();
    let epoch_facts = federation.agree_keys(1);
    run_query_attempt(&mut federation, &epoch_facts, 0, true);
    federation.persisted[0].retain(|change| !matches!(change, StateChange::ClientState { .. }));
    federation.restart(0);
    federation.attempt(1, &epoch_facts, NodeSet::full(5));
    assert_eq!(federation.reports, [(0, ReportCode::AttemptSpent)]);
    assert_eq!(charges(&federation.ledger_entries(0)).len(), 1);
}

#[test]
fn analysis_keeps_its_rows_and_says_nothing_if_its_file_is_rewritten() {
    let mut federation = with_analysis();
    let epoch_facts = federation.agree_keys(1);
    run_query_attempt(&mut federation, &epoch_facts, 0, true);
    federation.sources[0].lock().unwrap().stamp = 1;
    *federation.versions[0].lock().unwrap() = Ok("v2".to_owned());
    assert_eq!(federation.reconsider(0), []);
    run_query_attempt(&mut federation, &epoch_facts, 1, false);
    assert_eq!(federation.engines[0].jobs.query.as_ref().unwrap().dataset_version.content, "v1");
}

#[test]
fn analysis_does_not_resume_on_a_changed_table() {
    let mut federation = with_analysis();
    let epoch_facts = federation.agree_keys(1);
    run_query_attempt(&mut federation, &epoch_facts, 0, true);
    *federation.versions[0].lock().unwrap() = Ok("v2".to_owned());
    federation.restart(0);
    let JobDecision::Refused { code, .. } = federation.answer(0) else { panic!("accepted") };
    assert_eq!(code, RefusalCode::DatasetChanged);
}

//! Tests of queries: the answer matches the tables within the noise, every attempt is charged, and hidden columns
//! appear to be missing.

use std::collections::{BTreeMap, VecDeque};

use tributary_job::Operation;
use tributary_job::query::{Accuracy, AnswerValue, Label};
use tributary_job::spec::PrivacyMode;
use tributary_secagg::{EpochFacts, NodeSet, ServerOutput, ServerRound};
use tributary_wire::session::{JobDecision, RefusalCode};

use crate::engine::StoredJob;
use crate::fixtures::questions::{QUESTION, card};
use crate::fixtures::wire::charges;
use crate::fixtures::{Federation, policy, sends};
use crate::policy::{Approval, Automatic, Policy};

/// 100 rows with an even `x`, whose mean is 4, and 100 with an odd one.
fn table() -> String {
    let rows = (0..200).map(|row| format!("{},{}\n", row % 10, row % 2));
    format!("x,y\n{}", rows.collect::<String>())
}

fn federation() -> Federation {
    Federation::with_tables(QUESTION, vec![table(); 5])
}

/// Runs an attempt and returns the published sum. With `withheld`, nothing is certified.
fn run_query_attempt(
    f: &mut Federation,
    facts: &EpochFacts,
    attempt: u16,
    withheld: bool,
) -> Vec<u8> {
    let operation = f.job.plan().main().clone();
    let opened = ServerRound::open(&f.server(), facts, f.view(attempt), NodeSet::full(5));
    let (mut server, out) = opened.unwrap();
    let (mut queue, mut published) = (VecDeque::from(out), None);
    while let Some(output) = queue.pop_front() {
        if let ServerOutput::Opened { sum, survivors, .. } = &output {
            let sum = &sum.unpack();
            published = Some(operation.pack(sum));
            let sums = operation.from_lanes(sum);
            let next = f.job.apply(&f.job.initial_state(), &sums, survivors.len()).unwrap();
            if !withheld {
                queue.extend(server.provide_state(next.hash(&f.job.hash())));
            }
        }
        for (node, message) in sends(vec![output]) {
            for answer in f.tell(usize::from(node.0), &message) {
                queue.extend(server.handle(node, answer).unwrap());
            }
        }
    }
    published.unwrap()
}

#[test]
fn query_answer_matches_the_tables_within_the_noise() {
    let mut f = federation().accepted();
    let facts = f.agree(1);
    let sum = run_query_attempt(&mut f, &facts, 0, false);
    assert!(f.reports.is_empty(), "{:?}", f.notes);
    let answer = f.job.answer(&sum, 5).unwrap();
    let release = f.job.plan().main().release().cloned().unwrap();
    let deviation = Accuracy::from_release(&release, 5).deviation();
    assert!((5.0..10.0).contains(&deviation), "{deviation}");
    for (row, (label, mean)) in answer.rows.iter().zip([("0", 4.0), ("1", 5.0)]) {
        let [AnswerValue::Group(group), AnswerValue::Figure(n), AnswerValue::Figure(x)] = &row[..]
        else {
            panic!("{row:?}")
        };
        assert_eq!(*group, Label::Text(label.to_owned()));
        assert!((n.value.unwrap() - 500.0).abs() < 6.0 * deviation, "{n:?}");
        // Each unit of noise shifts the mean by half the width of the bounds, divided by the row count.
        assert!((x.value.unwrap() - mean).abs() < 6.0 * deviation * 5.0 * 1.5 / 450.0, "{x:?}");
    }
    for engine in &f.engines {
        assert_eq!(engine.jobs.query.as_ref().unwrap().state().completed, 1);
    }
    let charged = charges(&f.ledger_entries(0));
    let kinds: Vec<_> = charged.iter().map(|charge| charge.kind.name()).collect();
    assert_eq!(kinds, ["query"]);
}

#[test]
fn audit_log_describes_the_accepted_query() {
    let f = federation().accepted();
    let descriptions: Vec<String> = f.audits.iter().map(|(_, event)| event.describe()).collect();
    let expected_prefix =
        "the query query-toy on d (Of all rows, for each y (0, 1): the number of rows";
    let is_acceptance = |descriptions: &String| {
        descriptions.starts_with(expected_prefix) && descriptions.contains(") was accepted: ")
    };
    assert!(descriptions.iter().any(is_acceptance), "{descriptions:?}");
}

#[test]
fn each_attempt_has_noise_of_its_own_and_is_charged() {
    let mut f = federation().accepted();
    let facts = f.agree(1);
    let sums: Vec<_> =
        (0..3).map(|attempt| run_query_attempt(&mut f, &facts, attempt, true)).collect();
    assert!(sums[0] != sums[1] && sums[1] != sums[2]);
    assert_eq!(charges(&f.ledger_entries(0)).len(), 3);
    let open = f.engines[0].ledger().account("d").unwrap().open.values().next().unwrap();
    assert!(open.remaining_releases().unwrap().values().all(|left| *left == 0));
}

/// Neither a cell value nor a row affects whether the query is accepted.
#[test]
fn query_runs_on_any_table_that_has_its_columns() {
    let tables =
        ["x,y\n", "x,y\nmany,?\n,\n", "x,y\n1\n1,0,0\n", "y,x\n1,99\n", "x,y,z\n1,0,\"open\n"];
    let tables = tables.map(str::to_owned).to_vec();
    let mut f = Federation::with_tables(QUESTION, tables).accepted();
    let facts = f.agree(1);
    run_query_attempt(&mut f, &facts, 0, false);
    assert!(f.reports.is_empty(), "{:?}", f.notes);
}

#[test]
fn a_hidden_column_is_refused_as_if_it_were_missing() {
    let refused = |tables: Vec<String>, cards: BTreeMap<String, String>| {
        let mut f = Federation::with_tables(QUESTION, tables);
        f.engines[0].set_cards(cards);
        f.answer(0)
    };
    let hides = |column: &str| card(&format!("{column} = {{ hidden = true }}"));
    let missing = refused(vec!["z,y\n1,0\n".to_owned(); 5], BTreeMap::new());
    let JobDecision::Refused { code, .. } = &missing else { panic!("accepted") };
    assert_eq!(*code, RefusalCode::SchemaMismatch);
    // Every spelling that would match the table's column is covered.
    for column in ["x", "X"] {
        assert_eq!(refused(vec![table(); 5], hides(column)), missing);
    }
    assert_eq!(refused(vec![table(); 5], hides("z")), JobDecision::Accepted);
    let broken = BTreeMap::from([("d".to_owned(), "{}".to_owned())]);
    assert_ne!(refused(vec![table(); 5], broken), JobDecision::Accepted);
}

/// An agency that approves queries automatically has stated on the card what others may learn about the table.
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
        let mut f = federation();
        f.engines[0].set_policy(Policy { approval: approval.clone(), ..policy() });
        f.engines[0].set_cards(cards);
        f.answer(0)
    };
    // A card that is withdrawn shows nothing any more.
    let missing = answer(BTreeMap::new());
    let JobDecision::Refused { code, .. } = &missing else { panic!("accepted") };
    assert_eq!(*code, RefusalCode::SchemaMismatch);
    let x = "x = { about = \"a number\" }";
    assert_eq!(answer(card(x)), missing);
    assert_eq!(answer(card(&format!("{x}, y = {{ hidden = true }}"))), missing);
    assert_eq!(
        answer(card(&format!("{x}, Y = {{ about = \"yes or no\" }}"))),
        JobDecision::Accepted
    );
}

/// Queries and their reservations end with the process, since resuming would need another scan of the table.
#[test]
fn query_is_not_resumed_after_a_restart() {
    let mut f = federation();
    let stored = StoredJob {
        manifest: f.job.text().to_owned(),
        epoch: None,
        start: None,
        state: None,
        answered: None,
        client_state: None,
        held_out: None,
    };
    let problem = f.engines[0].resume(&stored).unwrap_err().to_string();
    assert!(problem.contains("a query is not resumed"), "{problem}");
}

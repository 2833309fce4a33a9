//! Tests that with neighbouring tables, everything that a node sends without noise is equal: its hello, refusals, source
//! statements and reports, the length of its ledger, and the number and sizes of its masked frames.
//!
//! The exceptions are held constant: the declared count, the columns, whether the source can be read, when it is rewritten,
//! and the time. A change of a file is also revealed by an analysis, which needs an unchanged table (`queries.rs`), and
//! by an approval of one version (`consent/`).

use std::collections::{BTreeMap, BTreeSet};

use tributary_catalogue::DatasetCard;
use tributary_secagg::NodeSet;
use tributary_wire::session::{FromNode, JobDecision};

use super::queries::analysis_job;
use super::stopping::CertifiedProgress;
use crate::fixtures::queries::{QUERY_JOB, SHOWN_COLUMNS, card_with};
use crate::fixtures::{Federation, JOB};

/// Tables after a refresh: unchanged, empty, and with a recoded label.
const REFRESHED: [&str; 3] = [ROWS, "", "a,1,no\nb,2,yes\n"];
const ROWS: &str = "a,1,0\nb,2,1\nc,3,0\nd,9,1\n";

/// The records by which neighbours differ: a new one, a copy, one without a key, and three that are damaged.
const RECORDS: [&str; 6] = ["e,4,1\n", "a,1,0\n", ",4,1\n", "e,4,other\n", "e,many,1\n", "e,4\n"];

/// The pairs of tables before and after a refresh that suffice to expose a wrong rule.
const SAME_AND_SMALLER: [[&str; 2]; 2] = [[ROWS, ROWS], [ROWS, "a,1,0\nb,2,1\nc,3,0\n"]];

/// How agency 0 keeps its table.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Source {
    File,
    Database,
    /// A file whose stated version is a hash of its contents, as in release 0.7.0.
    HashedFile,
    /// A file that the node reads again only if its contents differ, as release 0.7.0 did.
    ComparedFile,
}

fn table(rows: &str) -> String {
    format!("id,x,y\n{rows}")
}

/// Writes the table of agency 0.
fn export(federation: &mut Federation, source: Source, rows: &str) {
    federation.change_table(0, &table(rows));
    let datasets = federation.setup(0).datasets;
    federation.engines[0].replace_datasets(datasets);
    if source == Source::Database {
        return;
    }
    let content = tributary_secagg::hash("test", &[rows.as_bytes()]).to_string();
    let mut version = federation.sources[0].lock().unwrap();
    version.stamp += u64::from(source != Source::ComparedFile);
    if source == Source::HashedFile {
        version.registration.clone_from(&content);
    }
    *federation.versions[0].lock().unwrap() = Ok(content);
}

fn reconnect(federation: &mut Federation) {
    federation.restart(0);
    let card = DatasetCard { key: Some("id".into()), ..card_with(SHOWN_COLUMNS) };
    let cards = BTreeMap::from([("d".to_owned(), card.to_canonical().unwrap())]);
    for engine in &mut federation.engines {
        engine.set_cards(cards.clone());
    }
    let FromNode::Hello(mut hello) = federation.engines[0].hello("0") else { panic!("no hello") };
    // The process has a random identifier.
    hello.process = Default::default();
    let entries = federation.ledger_entries(0).len();
    federation.transcript.push(format!("{hello:?}, {entries} entries"));
}

/// Has all agencies accept a job, for which agency 0 has these rows.
fn accept(job: &str, declared: u64, source: Source, rows: &str) -> Federation {
    let mut federation = Federation::with_declared_records(declared, job, vec![table(ROWS); 5]);
    federation.has_databases = source == Source::Database;
    export(&mut federation, source, rows);
    reconnect(&mut federation);
    federation.accepted()
}

/// Runs a job whose table is replaced after the first evaluation, and returns all that agency 0 has sent.
fn training(data: &str, source: Source, [before, after]: [&str; 2]) -> Vec<String> {
    let job = JOB.replace("[data]", &format!("[data]\n{data}")).replace("rounds = 3", "rounds = 2");
    let job = format!("{job}\n[evaluation]\nholdout = 0.5\nbins = 4\nevery = 1\n");
    let mut federation = accept(&job, 10, source, before);
    let facts = federation.agree_keys(1);
    let mut progress = CertifiedProgress::initial(&federation);
    progress.run_until(&mut federation, &facts, |done| done.state.completed == 3);
    export(&mut federation, source, after);
    federation.reconsider(0);
    reconnect(&mut federation);
    let answer = federation.answer(0);
    // A day later, the node is due to read its database again.
    federation.reconsider(0);
    federation.time.0 = "2026-01-02T01:00:00Z".into();
    federation.reconsider(0);
    if answer == JobDecision::Accepted {
        progress.run_until(&mut federation, &facts, |_| false);
    }
    federation.transcript
}

/// Returns what agency 0 sends for a query or an analysis whose table is replaced before its first round.
fn query(job: &str, source: Source, [before, after]: [&str; 2]) -> Vec<String> {
    let mut federation = accept(job, 10, source, before);
    let facts = federation.agree_keys(1);
    export(&mut federation, source, after);
    federation.attempt(0, &facts, NodeSet::full(5));
    federation.answer(0);
    federation.transcript
}

/// Returns what agency 0 sends when the table of a job is replaced that is large enough to announce its preparation.
fn large_refresh(source: Source, [before, after]: [&str; 2]) -> Vec<String> {
    let job = JOB.replace("delta = 1e-6", "delta = 1e-10");
    let mut federation = accept(&job, 50_000_000, source, before);
    export(&mut federation, source, after);
    federation.reconsider(0);
    federation.transcript
}

/// Asserts that the transcript is the same for tables that gain a record in the refresh, lose one, or do neither.
fn assert_alike(case: &str, transcript: impl Fn([&str; 2]) -> Vec<String>) {
    let mut all = BTreeSet::new();
    for after in REFRESHED {
        let larger = format!("{}{after}", RECORDS[0]);
        all.extend([transcript([ROWS, after]), transcript([ROWS, &larger])]);
    }
    for record in RECORDS {
        let larger = format!("{record}{ROWS}");
        all.extend([transcript([ROWS, &larger]), transcript([&larger, ROWS])]);
    }
    assert_eq!(all.len(), 1, "{case}: {all:#?}");
}

fn reveals_a_record(transcript: impl Fn([&str; 2]) -> Vec<String>) -> bool {
    let [same, smaller] = SAME_AND_SMALLER.map(transcript);
    same != smaller
}

#[test]
fn neighbouring_tables_differ_in_nothing_that_is_sent_without_noise() {
    for data in ["key_column = \"id\"", "refreshable = true"] {
        for source in [Source::File, Source::Database] {
            let case = format!("{data} {source:?}");
            assert_alike(&case, |tables| training(data, source, tables));
        }
    }
    assert_alike("no key", |tables| training("", Source::Database, tables));
}

#[test]
fn neighbouring_files_give_queries_analyses_and_preparations_the_same_frames() {
    for job in [QUERY_JOB, &analysis_job()] {
        assert_alike(job, |tables| query(job, Source::File, tables));
    }
    assert_alike("large", |tables| large_refresh(Source::File, tables));
}

#[test]
fn a_fingerprint_of_the_rows_would_reveal_one_record() {
    let data = "refreshable = true";
    assert!(reveals_a_record(|tables| training(data, Source::HashedFile, tables)));
    assert!(reveals_a_record(|tables| query(QUERY_JOB, Source::HashedFile, tables)));
    assert!(reveals_a_record(|tables| large_refresh(Source::ComparedFile, tables)));
}

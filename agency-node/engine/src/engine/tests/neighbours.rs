//! Tests that with neighbouring tables, everything that a node sends without noise is equal: its hello, refusals, source
//! statements and reports, and the number and sizes of its masked frames.
//!
//! The exceptions are held constant: the declared count, a file's version, the columns, whether the source can be read, and
//! the time.

use std::collections::{BTreeMap, BTreeSet};

use tributary_job::catalogue::DatasetCard;
use tributary_job::version::MANIFEST_VERSION;
use tributary_wire::session::{FromNode, JobDecision};

use super::stopping::CertifiedProgress;
use crate::fixtures::queries::{SHOWN_COLUMNS, card_with};
use crate::fixtures::{Federation, JOB};

/// Tables after a refresh: unchanged, empty, and with a recoded label.
const REFRESHED: [&str; 3] = [ROWS, "", "a,1,no\nb,2,yes\n"];
const ROWS: &str = "a,1,0\nb,2,1\nc,3,0\nd,9,1\n";

/// The records by which neighbours differ: a new one, a copy, one without a key, and three that are damaged.
const RECORDS: [&str; 6] = ["e,4,1\n", "a,1,0\n", ",4,1\n", "e,4,other\n", "e,many,1\n", "e,4\n"];

/// How agency 0 keeps its table.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Source {
    File,
    Database,
    /// A database whose changes the node detects by a fingerprint of the rows, as release 0.6.0 did.
    FingerprintedDatabase,
}

/// Runs a job whose table is replaced after the first evaluation, and returns all that agency 0 has sent.
fn transcript(job: &str, version: u32, source: Source, [before, after]: [&str; 2]) -> Vec<String> {
    let table = |rows: &str| format!("id,x,y\n{rows}");
    let mut federation = Federation::with_manifest_version(job, vec![table(ROWS); 5], version);
    federation.has_databases = source == Source::Database;
    let card = DatasetCard { key: Some("id".into()), ..card_with(SHOWN_COLUMNS) };
    let cards = BTreeMap::from([("d".to_owned(), card.to_canonical().unwrap())]);
    let connect = |federation: &mut Federation, rows: &str| {
        federation.change_table(0, &table(rows));
        federation.restart(0);
        for engine in &mut federation.engines {
            engine.set_cards(cards.clone());
        }
        let FromNode::Hello(mut hello) = federation.engines[0].hello("0") else {
            panic!("no hello")
        };
        // The process has a random identifier.
        hello.process = Default::default();
        federation.transcript.push(format!("{hello:?}"));
    };
    connect(&mut federation, before);
    let mut federation = federation.accepted();
    let facts = federation.agree_keys(1);
    let mut progress = CertifiedProgress::initial(&federation);
    progress.run_until(&mut federation, &facts, |done| done.state.completed == 3);
    if source == Source::File {
        *federation.versions[0].lock().unwrap() = Ok("v2".into());
    }
    connect(&mut federation, after);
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

/// Returns the distinct transcripts of tables that gain a record in the refresh, lose one, or do neither.
fn distinct_transcripts(data: &str, version: u32, source: Source) -> BTreeSet<Vec<String>> {
    let job = JOB.replace("[data]", &format!("[data]\n{data}")).replace("rounds = 3", "rounds = 2");
    let job = format!("{job}\n[evaluation]\nholdout = 0.5\nbins = 4\nevery = 1\n");
    let run = |before: &str, after: &str| transcript(&job, version, source, [before, after]);
    let mut all = BTreeSet::new();
    for after in REFRESHED {
        all.extend([run(ROWS, after), run(ROWS, &format!("{}{after}", RECORDS[0]))]);
    }
    for record in RECORDS {
        let larger = format!("{record}{ROWS}");
        all.extend([run(ROWS, &larger), run(&larger, ROWS)]);
    }
    all
}

#[test]
fn neighbouring_tables_differ_in_nothing_that_is_sent_without_noise() {
    for (data, version) in [
        ("key_column = \"id\"", MANIFEST_VERSION),
        ("refreshable = true", MANIFEST_VERSION),
        ("", 15),
    ] {
        for source in [Source::File, Source::Database] {
            let distinct = distinct_transcripts(data, version, source);
            assert_eq!(distinct.len(), 1, "{data} {source:?}: {distinct:#?}");
        }
    }
}

#[test]
fn a_fingerprint_of_the_rows_would_reveal_one_record() {
    assert!(distinct_transcripts("", 15, Source::FingerprintedDatabase).len() > 1);
}

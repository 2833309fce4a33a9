//! A deleted record reaches no command but `predict`, and a withdrawal leaves no trace of its dataset. The commands come from
//! the command tree, so a new one fails these tests until it is listed.

use std::ops::Range;

use tributary_tests::call::expect_words;
use tributary_tests::contents;

use super::commands::{Group, expect_all_listed};
use crate::identity::setup::SetupFixture;

/// The class that only one record has.
const CLASS: &str = "zebrafish";

const RECORD: &str = "gone,1,U,zebrafish bite,90,f,yes,zebrafish\n";
const DELETION: &str = "gone,2,D,,,,,\n";

/// Two other rows that jobs do not get, so that the counts of unused rows are equal with and without the deleted record.
/// `FIRST` stands for each table's first stay.
const OTHER_ROWS: &str = "FIRST,0,U,,,,,\nanother,1,D,,,,,\n";

const CODEBOOK: &str = "key = 'stay'\n[columns]\nnote.about = 'Free text.'\nage.number = { min = 0, max = 99 }\n\
    sex.category.values = ['f', 'm']\nback.category.values = ['yes', 'no']\nfinding.category.values = ['flu', 'cut', 'burn']\n";

const DELETIONS: &str = "rows = \"change != 'D'\"\n";
const VERSIONS: &str = "key = { column = 'stay', repeats = 'versions', order = 'revision' }\n";

const SETUP: &str = "--codebook visits.card.toml --accept-mapping --contact data@agency.example --permission GRU \
    --no-person --preset trial --min-survivors 3 --confirm-key --repeats versions --order revision --mapping deletions.toml";

const JOB: &str = "description = 'd'\nagencies = ['a', 'b', 'c']\ndataset = 'visits'\n\
    data.label = { column = 'back', positive = 'yes', negative = 'no' }\n\
    data.features = [{ kind = 'category', column = 'sex', values = ['f', 'm'] }, \
    { kind = 'numeric', column = 'age', min = 0, max = 99 }, { kind = 'words', column = 'note', buckets = 64, max_words = 8 }]\n\
    model = { family = 'mlp', hidden = [] }\ntraining = { rounds = 10, learning_rate = 1.0 }\nevaluation.holdout = 0.4\n\
    privacy = { mode = 'record', epsilon = 2.0, delta = 1e-6, sampling_rate = 0.5 }\n\
    secure_aggregation = { min_survivors = 3, dropout_fraction = 0.0 }\n";

/// Makes a job fail its fairness gate, as `fairness records` requires.
const FAIRNESS: &str = "data.groups = [{ column = 'sex', values = ['f', 'm'] }]\n\
    fairness = { attribution = true, gate = [{ metric = 'selection_rate', by = 'sex', ratio = 0.95 }] }\n";

/// The commands that read records, with their arguments. `copy.csv` and `recent.csv` are extracts that also have the record.
const READERS: &[(&str, &str)] = &[
    ("node model adapt", "coder --target finding --out out"),
    ("node model adapt", "coder copy.csv --target finding --out out"),
    ("node model compare", "coder"),
    ("node model compare", "coder --test recent.csv"),
    ("node model compare", "coder release --test recent.csv"),
    ("node fairness records", "gap --by finding --top 2"),
    ("node dataset check", "visits"),
    ("node dataset check", "visits --job coder.toml --codes"),
    ("node dataset map", "visits --propose"),
    ("node dataset card", "visits --set card.toml"),
    ("node dataset card", "visits --codebook visits.card.toml --accept-mapping"),
    ("node dataset key", "visits"),
    ("node study show", "JOB --record"),
    ("node doctor", ""),
    ("model adapt", "release copy.csv --mapping mapping.toml --target finding --out out"),
    ("model compare", "release copy.csv --test recent.csv --mapping mapping.toml"),
    ("run", "scenario.toml --out out"),
];

/// The commands that are not compared, although they concern records or models.
const OTHERS: &[Group] = &[
    // The one exception: it answers for every row that it is given.
    ("", "predict"),
    ("node model", "predict"),
    // They register a table, count its rows or compare its identifiers, and show values only as `dataset card` does.
    ("node", "setup lineage"),
    ("node dataset", "add relocate unit period declare withdraw share-budget separate-budget list"),
    // They show what `doctor` and `study show` find.
    ("node", "status desk"),
    ("node study", "approve"),
    // The daemon loads selected records for the jobs that these commands request. Their noise rules out a comparison.
    ("node", "serve"),
    ("", "evaluate portal"),
    ("job", "new submit continue"),
    // They read a scenario's tables as `run` does.
    ("", "sweep check-config report privacy"),
    ("privacy", "audit"),
    // They read local files, for which no versions can be stated.
    ("", "demo new query regress contrast survival rates table1 synthesize convert"),
    ("catalogue", "tables"),
    ("node dataset", "convert"),
    // The rest read no records.
    ("model", "list recall waive lineage verify pin export release promote generate tokenizer"),
    ("model fairness", "show repair"),
    ("node model", "list fetch download try trust forget export generate"),
];

/// Parts of the lines that differ between any two runs.
const VOLATILE: [&str; 4] = ["current version", "peak memory", " is published", "whole run took"];

/// Returns two versions of each stay, followed by `last_rows`. Men come back far more often than women.
fn table(stays: Range<usize>, last_rows: &str) -> String {
    let last_rows = last_rows.replace("FIRST", &format!("s{}", stays.start));
    let mut text = "stay,revision,change,note,age,sex,back,finding\n".to_owned();
    for (stay, revision) in stays.flat_map(|stay| [(stay, 1), (stay, 2)]) {
        let (word, finding) =
            [("fever", "flu"), ("knife", "cut"), ("scald", "burn")][(stay + revision) % 3];
        let (sex, tenths_back) = [("f", 1), ("m", 9)][stay % 2];
        let back = if stay / 2 % 10 < tenths_back { "yes" } else { "no" };
        let (day, age) = (stay % 20, 20 + stay % 61);
        text += &format!("s{stay},{revision},U,{word} on day {day},{age},{sex},{back},{finding}\n");
    }
    text + &last_rows
}

fn export(fixture: &SetupFixture, last_rows: &str) {
    fixture.write("visits.csv", &table(0..1500, last_rows));
    fixture.write("copy.csv", &table(0..1500, last_rows));
    fixture.write("recent.csv", &table(2000..2300, last_rows));
}

/// Returns what each of [`READERS`] prints.
fn read_all(fixture: &SetupFixture, job: &str) -> Vec<String> {
    let read = |(command, arguments): &(&str, &str)| {
        let node = if command.starts_with("node ") { "--data-dir a" } else { "" };
        let arguments = arguments.replace("JOB", job);
        let line = format!("rm -rf out && tributary {command} {arguments} {node} 2>&1");
        let printed = fixture.run(&line).ok();
        let is_stable = |line: &&str| !VOLATILE.iter().any(|part| line.contains(part));
        Vec::from_iter(printed.lines().filter(is_stable)).join("\n")
    };
    READERS.iter().map(read).collect()
}

/// Returns the files of the node `a` that have the class.
fn find_class(fixture: &SetupFixture) -> Vec<std::path::PathBuf> {
    let mut files = contents(&fixture.path().join("a"));
    files.insert("a.log".into(), fixture.read("a.log").into_bytes());
    files.retain(|_, content| String::from_utf8_lossy(content).contains(CLASS));
    files.into_keys().collect()
}

#[test]
fn every_command_is_tried_after_a_deletion_or_shows_no_records() {
    expect_all_listed(READERS.iter().map(|(command, _)| *command), OTHERS);
}

#[test]
fn a_deleted_record_changes_no_result_and_a_withdrawal_leaves_no_trace() {
    let fixture = SetupFixture::new();
    export(&fixture, RECORD);
    fixture.write("visits.card.toml", CODEBOOK);
    fixture.write("deletions.toml", DELETIONS);
    fixture.write("mapping.toml", &format!("{DELETIONS}{VERSIONS}"));
    fixture.write("coder.toml", &format!("name = 'coder'\n{JOB}"));
    fixture.write("gap.toml", &format!("name = 'gap'\n{JOB}{FAIRNESS}"));
    let scenario = "job = 'coder.toml'\nseed = 1\npartition = { table = 'visits.csv', by = 'iid' }";
    fixture.write("scenario.toml", &format!("{scenario}\n[tables]\n{DELETIONS}{VERSIONS}"));

    let _aggregator = fixture.serve();
    for agency in ["a", "b", "c"] {
        fixture.setup(agency, agency, SETUP).ok();
    }
    let roster = fixture.run("tributary aggregator roster --data-dir central").last_line();
    let _nodes = ["a", "b", "c"].map(|agency| {
        fixture.run(&format!("tributary node peers pin {roster} --data-dir {agency}")).ok();
        let policy = format!("{agency}/policy.toml");
        fixture
            .write(&policy, &fixture.read(&policy).replace("required = true", "required = false"));
        let serve = format!("tributary node serve --data-dir {agency} --trainer reference");
        fixture.spawn(agency, &serve)
    });
    fixture.run("tributary aggregator doctor --data-dir central --wait").ok();
    let [_, job] = ["gap", "coder"].map(|name| {
        fixture
            .run(&format!("tributary job submit {name}.toml --data-dir central --wait"))
            .last_line()
    });
    let node = |command: &str| fixture.run(&format!("tributary node {command} --data-dir a"));
    node("model export coder --out release/ --wait").ok();
    fixture.write("card.toml", &node("dataset card visits --show").ok());
    node("model adapt coder --target finding").ok();
    expect_words("check", &node("dataset check visits --job coder.toml").ok(), &["1501 rows"]);

    export(&fixture, &format!("{RECORD}{DELETION}"));
    let after_deletion = read_all(&fixture, &job);
    let predicted = node("model predict coder+adapted --out -");
    expect_words("predict", &predicted.stderr, &["predates"]);
    assert!(predicted.ok().contains(CLASS), "the earlier adaptation has learned the class");
    fixture.write("earlier.csv", &table(0..1500, RECORD));
    let from_earlier = node("model adapt coder earlier.csv --target finding --out earlier");
    expect_words("adapt", &from_earlier.stderr, &["deleted or replaced are left out: 1"]);
    assert!(!node("model predict earlier --out -").ok().contains(CLASS));
    export(&fixture, OTHER_ROWS);
    let without_record = read_all(&fixture, &job);
    for ((deleted, absent), command) in after_deletion.iter().zip(&without_record).zip(READERS) {
        assert_eq!(deleted, absent, "{command:?}");
    }

    export(&fixture, &format!("{RECORD}{DELETION}"));
    assert!(!find_class(&fixture).is_empty());
    node("dataset withdraw visits --reason ended --yes").ok();
    assert_eq!(find_class(&fixture), [] as [std::path::PathBuf; 0]);
    let unchecked = node("model adapt coder earlier.csv --target finding --out unchecked");
    expect_words("adapt", &unchecked.stderr, &["cannot be checked: visits has been withdrawn"]);
}

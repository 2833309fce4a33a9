//! Tests the way of a key from the codebook, through each agency's confirmation, to a job's `data.key_column`.

use tributary_job::spec::DataSpec;
use tributary_job::{JobSpec, WrittenJob};
use tributary_scenario_loader::scenario::Scenario;
use tributary_tests::call::expect_words;
use tributary_tests::{SHORT_TIMEOUT, eventually};

use super::setup::SetupFixture;

const CODEBOOK: &str = "key = 'stay'\ncolumns.x.number = { min = 0, max = 9 }\ncolumns.y.category.values = ['yes', 'no']\n";

const PUBLISH: &str =
    "--codebook visits.card.toml --accept-mapping --contact data@agency.example --permission GRU";

const JOB: &str = "name = 'keyed'\ndescription = 'd'\nagencies = ['a', 'b', 'c']\ndataset = 'visits'\n\
    data.label = { column = 'y', positive = 'yes', negative = 'no' }\n\
    data.features = [{ kind = 'numeric', column = 'x', min = 0.0, max = 9.0 }]\n\
    model = { family = 'mlp', hidden = [] }\ntraining.rounds = 2\nevaluation.holdout = 0.2\n\
    privacy = { mode = 'record', epsilon = 1.0, delta = 1e-6 }\n\
    secure_aggregation = { min_survivors = 3, corrupt_fraction = 0.0, dropout_fraction = 0.0 }\n";

const STUDY: &str = "title = 't'\npurpose = 'p'\ndataset = 'visits'\nresearch = 'general'\ncommercial = false\n\
    operations = ['statistics', 'training', 'evaluation']\nepsilon = 3.0\ncolumns = ['x', 'y']\n";

/// Returns a fixture whose table has one missing and two repeated keys in the column `key`.
fn fixture_with(key: &str) -> SetupFixture {
    let fixture = SetupFixture::new();
    let rows: String = (0..300)
        .map(|row| format!("{},{row},{},{}\n", 7 * row + 1, row % 9, ["yes", "no"][row % 2]))
        .collect();
    fixture.write(
        "visits.csv",
        &format!("{key},line,x,y\n{rows},300,1,no\n8,301,2,no\n8,302,3,yes\n"),
    );
    fixture.write("visits.card.toml", CODEBOOK);
    fixture.write("job.toml", JOB);
    fixture
}

#[test]
fn a_job_gets_only_a_key_that_all_agencies_share_and_that_keeps_its_split() {
    let choose = |keys: [&str; 3], change: &dyn Fn(&mut WrittenJob)| {
        let mut job = WrittenJob::from_toml(JOB).unwrap();
        change(&mut job);
        let lacking =
            job.choose_key(|agency| Some(keys["abc".find(agency)?]).filter(|key| !key.is_empty()));
        format!("{}/{}", job.data.key_column.unwrap_or_default(), lacking.concat())
    };
    assert_eq!(choose(["id"; 3], &|_| ()), "id/");
    assert_eq!(choose(["id", "", "id"], &|_| ()), "/b");
    assert_eq!(choose(["other", "id", "id"], &|_| ()), "/a");
    assert_eq!(choose(["X"; 3], &|_| ()), "/", "a feature is no key");
    assert_eq!(
        choose(["id"; 3], &|job| *job = JobSpec { evaluation: None, ..job.outline() }.into()),
        "/"
    );
    assert_eq!(choose(["id"; 3], &|job| job.data.key_column = Some("own".into())), "own/abc");
    for (person, expected) in [("id", "id/"), ("who", "/abc")] {
        assert_eq!(
            choose(["id"; 3], &|job| job.data.person_column = Some(person.into())),
            expected
        );
    }
    for (key, expected) in [(None, "/"), (Some("id"), "id/"), (Some("old"), "/abc")] {
        let earlier = DataSpec { key_column: key.map(str::to_owned), ..DataSpec::default() };
        assert_eq!(choose(["id"; 3], &|job| job.inherit_split_from(Some(&earlier))), expected);
    }
}

#[test]
fn a_job_has_a_key_only_while_every_agency_confirms_it() {
    let fixture = fixture_with("StayID");
    let _aggregator = fixture.serve();
    for (agency, option) in [("a", "--confirm-key"), ("b", "--confirm-key"), ("c", "")] {
        fixture
            .setup(
                agency,
                agency,
                &format!("{PUBLISH} --preset trial --min-survivors 3 --no-person --repeats separate {option}"),
            )
            .ok();
    }
    let dataset = |command: &str| {
        fixture.run(&format!("tributary node dataset {command} visits --data-dir c"))
    };
    // A card file confirms nothing.
    let card = dataset("card --show").ok();
    fixture.write("plain.toml", &card);
    fixture.write("keyed.toml", &format!("key = 'stay'\n{card}"));
    dataset("card --set keyed.toml").ok();
    assert!(!dataset("card --show").ok().contains("key ="));

    let roster = fixture.run("tributary aggregator roster --data-dir central").last_line();
    let serve = |agency| {
        fixture
            .spawn(agency, &format!("tributary node serve --data-dir {agency} --trainer reference"))
    };
    let [_a, _b, c] = ["a", "b", "c"].map(|agency| {
        fixture.run(&format!("tributary node peers pin {roster} --data-dir {agency}")).ok();
        serve(agency)
    });
    let job = |command: &str| {
        fixture.run(&format!("tributary aggregator job {command} --data-dir central"))
    };
    let wait_for = |command: &str, is_expected: &dyn Fn(&str) -> bool| {
        eventually(command, SHORT_TIMEOUT, || {
            let outcome = job(command);
            let text = outcome.stdout + &outcome.stderr;
            is_expected(&text).then_some(()).ok_or(text)
        });
    };
    let plan = "submit job.toml --plan";
    wait_for(plan, &|text| text.contains("dataset key`): c\n"));
    fixture.write("forced.toml", &format!("{JOB}data.key_column = 'stay'\n"));
    let refusal = "not a key that this agency has confirmed";
    let forced = job("submit forced.toml").last_line();
    wait_for(&format!("status {forced}"), &|text| text.contains(refusal));

    dataset("key --confirm").ok();
    wait_for(plan, &|text| !text.contains("dataset key"));
    // The study covers the jobs, although the key is hidden and not among its columns.
    fixture.write("study.toml", STUDY);
    fixture.run("date -d '+30 days' +\"until = '%F'\" >> study.toml").ok();
    let study =
        fixture.run("tributary aggregator study request study.toml --data-dir central").last_line();
    for agency in ["a", "b", "c"] {
        fixture
            .run(&format!(
                "tributary node study approve {study} --data-dir {agency} --key {agency}.key --wait"
            ))
            .ok();
    }
    fixture.write("job.toml", &format!("{JOB}study = '{study}'\n"));
    let done = job("submit job.toml --wait").ok();
    job(&format!("export {} --out run", done.lines().next().unwrap())).ok();
    assert!(fixture.read("run/manifest.json").contains("\"key_column\":\"stay\""));
    let status = job(&format!("status {} --json", done.lines().next().unwrap())).ok();
    expect_words("status", &status, &["\"split\":{\"key_column\":\"stay\"}"]);

    // A comparison follows the key into another extract, but only under the job's own confirmation.
    let done = done.lines().next().unwrap();
    let at_a = |command: &str| fixture.run(&format!("tributary node {command} --data-dir a"));
    at_a(&format!("model export {done} --wait --out release/")).ok();
    fixture.write("extract.csv", &fixture.read("visits.csv").replace(",8,no", ",7,no"));
    let compare = format!("model compare {done} extract.csv");
    expect_words("comparison", &at_a(&compare).ok(), &["jobs held out"]);

    // A running job outlasts a new card and a restart, but never gets its key from another column.
    let running = job("submit job.toml --rounds 200").last_line();
    let status = format!("status {running} --json");
    wait_for(&status, &|text| text.contains("\"round\":") && !text.contains("\"round\":0"));
    job(&format!("hold {running}")).ok();
    dataset("card --set plain.toml").ok();
    c.terminate(SHORT_TIMEOUT);
    let mut c = fixture.spawn("again", "tributary node serve --data-dir c --trainer reference");
    c.wait_for_log("session with the aggregator is open", SHORT_TIMEOUT);
    fixture.write("lines.toml", "columns.stay.from = 'line'");
    dataset("map --mapping lines.toml").refused(&["confirmed key stay", "--revoke"]);
    c.terminate(SHORT_TIMEOUT);
    dataset("key --revoke").ok();
    dataset("map --mapping lines.toml").ok();
    dataset("key --confirm").refused(&["relies on an earlier confirmation"]);
    let mut c = fixture.spawn("last", "tributary node serve --data-dir c --trainer reference");
    c.wait_for_log("has ended: stopped by this node: the job's data.key_column", SHORT_TIMEOUT);

    at_a("dataset key visits --revoke").ok();
    at_a(&compare).refused(&["confirmation of the key stay", "--test"]);
    eventually("a new confirmation", SHORT_TIMEOUT, || {
        let outcome = at_a("dataset key visits --confirm");
        outcome.stdout.contains("the key stay is confirmed").then_some(()).ok_or(outcome.stderr)
    });
    at_a(&compare).refused(&["confirmation of the key stay", "--test"]);
}

#[test]
fn persons_and_files_are_confirmed_like_keys_and_nothing_else_is_guessed() {
    let fixture = fixture_with("stay");
    let _aggregator = fixture.serve();
    let key = |node: &str, options: &str| {
        fixture.run(&format!("tributary node dataset key visits --data-dir {node} {options}"))
    };
    fixture
        .setup("a", "a", "--card card.toml --no-person --confirm-key")
        .refused(&["--column COLUMN"]);
    key("a", "--confirm --column absent").refused(&["cannot be the key"]);
    key("a", "--confirm --column x").refused(&["its values cannot be described"]);

    fixture.setup("b", "b", "--card card.toml --person stay").ok();
    expect_words("key", &key("b", "").ok(), &["no confirmed key"]);
    key("b", "--confirm --column line").refused(&["stay identifies the persons"]);
    expect_words("key", &key("b", "--confirm").ok(), &["the key stay is confirmed"]);

    fixture
        .run(
            "mkdir -p visits/yes visits/no && echo text | tee visits/yes/1.txt visits/no/{1,2}.txt",
        )
        .ok();
    fixture.write("visits.card.toml", "columns.text.about = 'A note.'");
    let options = "--no-person --path visits --preset models --epsilon-limit 8 --min-survivors 3 --confirm-key";
    let setup = fixture.setup("c", "c", &format!("{PUBLISH} {options}")).ok();
    expect_words("setup", &setup, &["the key file_name is confirmed", "repeated_keys"]);
    key("c", "--repeats separate").ok();
    fixture.run("tributary node dataset check visits --data-dir c").ok();
}

#[test]
fn a_simulation_takes_its_key_from_the_card_and_never_as_a_feature() {
    let fixture = fixture_with("stay");
    // The test table needs no key.
    fixture.write("test.csv", "x,y\n1,yes\n2,no\n");
    fixture.write("scenario.toml", "job = 'job.toml'\nseed = 1\npartition = { table = 'visits.csv', by = 'iid', test = 'test.csv' }");
    fixture.run("tributary run scenario.toml --out run").ok();
    fixture.run("grep -rq '\"key_column\":\"stay\"' run --include manifest.json").ok();
    let key = || Scenario::load(&fixture.path().join("scenario.toml")).unwrap().job.data.key_column;
    fixture.write("visits.card.toml", "");
    assert_eq!(key(), None);
    fixture.write("visits.card.toml", "key = 'x'");
    fixture.run("tributary new visits.csv --target y --keep line --out draft").ok();
    assert!(!fixture.read("draft/job.toml").contains("column = \"x\""));
}

#[test]
fn a_local_run_warns_of_keys_that_count_as_one_record() {
    let fixture = fixture_with("stay");
    let rows: String =
        (0..300).map(|row| format!("s{row},{},{}\n", row % 9, ["yes", "no"][row % 2])).collect();
    fixture.write("visits.csv", &format!("stay,x,y\n{rows}S7,1,yes\n"));
    fixture.write(
        "scenario.toml",
        "job = 'job.toml'\nseed = 1\npartition = { table = 'visits.csv', by = 'iid' }\n\
         tables.key = { column = 'stay', repeats = 'versions' }",
    );
    let run = fixture.run("tributary run scenario.toml --out run");
    expect_words("run", &run.stderr, &["count as one record", "such records is 1."]);
    run.ok();
}

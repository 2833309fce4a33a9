//! Tests scripted set-ups for documents, conversations and pictures: the proposal, further datasets, the confirmation of
//! the roster through a folder, and the jobs that `doctor` tries.

use std::fs;

use tributary_tests::SHORT_TIMEOUT;
use tributary_tests::call::expect_words;

use super::setup::SetupFixture;

const OPTIONS: &str =
    "--no-serve --contact 'Data office <data@agency.example>' --permission GRU --no-passphrase";

/// A 16-bit PNG with one pixel, whose value is the largest of 12 bits.
const SCAN: &str = "89504e470d0a1a0a0000000d49484452000000010000000110000000006aee47160000\
    000b49444154789c63e0ff0f000120010f7f5488230000000049454e44ae426082";

/// Returns a fixture whose invitations carry the codebooks of `reports`, `chats` and `scans`, with these datasets.
fn fixture() -> SetupFixture {
    let fixture = SetupFixture::new();
    fixture.write("reports.card.toml", "columns.text.about = 'A report.'");
    fixture.write("chats.card.toml", "columns.messages.messages = true");
    fixture.write(
        "scans.card.toml",
        "columns.p0.picture = { height = 4, width = 6 }\ncolumns.label.category.values = ['no', 'yes']",
    );
    fixture.run("mkdir -p reports scans/no scans/yes").ok();
    for label in ["no", "yes"] {
        fixture.write(&format!("reports/{label}.txt"), &format!("The answer was {label}."));
        fs::write(fixture.path().join(format!("scans/{label}/a.png")), hex::decode(SCAN).unwrap())
            .unwrap();
    }
    let chat = r#"{"messages": [{"role": "user", "content": "Why?"}, {"role": "assistant", "content": "So."}]}"#;
    fixture.write("chats.jsonl", &format!("{chat}\n").repeat(3));
    let codebooks =
        ["reports", "chats", "scans"].map(|name| format!("--codebook {name}.card.toml"));
    fixture
        .run(&format!(
            "tributary aggregator invite --data-dir central --out . a b c {}",
            codebooks.join(" ")
        ))
        .ok();
    fixture
}

fn first_setup(agency: &str, options: &str) -> String {
    let unit = if options.contains("person") { "" } else { "--no-person" };
    format!(
        "tributary node setup {agency}.invitation --data-dir {agency} --steward jane --steward-key {agency}.key {OPTIONS} \
         {unit} {options}"
    )
}

/// Makes a node independent of the trainer programs that this machine has.
fn disable_trainers(fixture: &SetupFixture, agency: &str) {
    let file = format!("{agency}/node.toml");
    let settings = fixture.read(&file);
    let others: Vec<&str> = settings.lines().filter(|line| !line.starts_with("trainer ")).collect();
    fixture.write(&file, &format!("trainer = 'reference'\n{}\n", others.join("\n")));
}

fn doctor(fixture: &SetupFixture, agency: &str) -> String {
    fixture.run(&format!("tributary node doctor --data-dir {agency}")).stdout
}

#[test]
fn three_agencies_set_up_two_datasets_at_once_and_add_a_third() {
    let fixture = fixture();
    let _aggregator = fixture.serve();
    fixture.run(&first_setup("a", "--path reports")).refused(&[
        "nothing was changed",
        "--preset models --epsilon-limit 14",
        "times in 100",
    ]);
    fixture
        .run(&first_setup("a", "--path reports --preset models"))
        .refused(&["give --epsilon-limit", "--epsilon-limit 14 --min-survivors 3"]);
    let options = "--path reports --path chats.jsonl --preset models --epsilon-limit 14 --min-survivors 3 \
                   --new-records --declared-records 10000 --roster-folder confirmed";
    fixture.run(&first_setup("a", options)).refused(&["together with --roster-agencies"]);
    let options = &format!("{options} --roster-agencies a,b,c");
    // A confirmation of another roster does not count.
    fixture.run("mkdir confirmed").ok();
    fixture.write("confirmed/c.roster", &format!("3:{}", ["0000"; 16].join("-")));
    let mut first = fixture.spawn("a", &first_setup("a", options));
    fixture.run("tributary node enrol --data-dir c --token-file c.invitation --aggregator $(grep ^https c.invitation)").ok();
    let mut second = fixture.spawn("b", &first_setup("b", options));
    first.wait_for_log("waiting for c to confirm", SHORT_TIMEOUT);
    expect_words(
        "setup",
        &fixture.run(&first_setup("c", options)).ok(),
        &["a, b, c have confirmed", "is pinned"],
    );
    first.wait_for_log("next: tributary node serve", SHORT_TIMEOUT);
    second.wait_for_log("is pinned", SHORT_TIMEOUT);
    // The confirmation of an agency that the operator does not expect does not count.
    fixture
        .run(&first_setup("b", &options.replace("a,b,c", "a,b")))
        .refused(&["--roster-agencies does not name: c"]);
    disable_trainers(&fixture, "a");

    let add = format!(
        "tributary node setup --data-dir a {OPTIONS} --no-person --new-records --dataset scans --epsilon-limit 10"
    );
    // The codebook alone changes no policy.
    let policy = fixture.read("a/policy.toml");
    fixture.run(&format!("{add} --path scans")).refused(&["--preset models"]);
    assert_eq!(fixture.read("a/policy.toml"), policy);
    let add = format!("{add} --preset models");
    fixture
        .run(&format!("{add} --path reports"))
        .refused(&["folder of texts", "was not registered"]);
    let added = fixture.run(&format!("{add} --path scans"));
    expect_words("setup", &added.stderr, &["at most 12 bits"]);
    assert!(!added.ok().contains("wider policy"));
    let report = doctor(&fixture, "a");
    assert!(!report.contains("jane: `tributary node study show"), "{report}");
    expect_words(
        "doctor",
        &report,
        &[
            "reports: a tuning job (a small language model, epsilon 8) waits for a data steward: awaiting approval by jane",
            "chats: a tuning job (a small language model, epsilon 8) waits for a data steward: awaiting approval by jane",
            "scans: a classifier (a pretrained encoder, epsilon 8) waits for a data steward: awaiting approval by jane",
            "chats: a default query is accepted",
            "problem [trainer:scans]",
        ],
    );
    let checked = fixture.run("tributary node dataset check scans --data-dir a");
    expect_words("check", &checked.stderr, &["at most 12 bits"]);
}

#[test]
fn a_codebook_of_texts_widens_no_policy_without_the_agencys_agreement() {
    let fixture = fixture();
    let _aggregator = fixture.serve();
    let first = fixture.run(&first_setup("a", "--path chats.jsonl --preset standard"));
    expect_words("setup", &first.stderr, &["chats holds texts", "--preset models"]);
    expect_words("setup", &first.ok(), &["budget epsilon 4", "policy allow --pretrained-models"]);
    let before = fixture.read("a/policy.toml");
    assert!(!before.contains("pretrained") && before.contains("min_survivors = 5"), "{before}");
    disable_trainers(&fixture, "a");

    let add = format!(
        "tributary node setup --data-dir a {OPTIONS} --no-person --new-records --path reports --preset models --epsilon-limit 14"
    );
    fixture.run(&add).refused(&[
        "`max_epsilon_per_job` is 8",
        "also apply to jobs on chats",
        "--widen-policy",
    ]);
    assert_eq!(fixture.read("a/policy.toml"), before);
    assert!(!fixture.run("tributary node dataset list --data-dir a").ok().contains("reports"));
    fixture.run(&format!("{add} --widen-policy")).ok();
    let after = fixture.read("a/policy.toml");
    expect_words(
        "policy",
        &after,
        &["fetch_bases = true", "max_epsilon_per_job = 8.0", "min_survivors = 5"],
    );
    let allowed = fixture
        .run("tributary node policy allow --pretrained-models --fetch-bases --data-dir a")
        .ok();
    expect_words("allow", &allowed, &["already allows this"]);

    // Repeating the command keeps a limit that the agency has lowered since.
    let lowered = after.replace("max_epsilon_per_job = 8.0", "max_epsilon_per_job = 3.0");
    fixture.write("a/policy.toml", &lowered);
    fixture.run(&add).ok();
    assert_eq!(fixture.read("a/policy.toml"), lowered);

    // A later invitation brings a codebook that the card does not follow.
    fixture.write("a/codebooks/reports.card.toml", "columns.text.about = 'A whole report.'");
    expect_words("doctor", &doctor(&fixture, "a"), &["[codebook:reports]"]);
}

#[test]
fn a_folder_of_documents_is_converted_and_its_texts_are_registered() {
    let Some(python) = tributary_tests::python::interpreter() else { return };
    let fixture = fixture();
    let _aggregator = fixture.serve();
    fixture.write("reports/page.html", "<p>Seen<p hidden>Unseen");
    let setup = first_setup("a", "--path reports --preset standard");
    let setup = format!("TRIBUTARY_PYTHON='{}' {setup}", python.display());
    expect_words("setup", &fixture.run(&setup).ok(), &["3 new", "hidden or covered words: 1"]);
    assert_eq!(fixture.run("cat a/documents/*/reports/page.html.txt").ok().trim(), "Seen");
    fixture.run("rm reports/page.html").ok();
    expect_words("setup", &fixture.run(&setup).ok(), &["1 removed", "the dataset reports is kept"]);
    // Without the conversion, a page is not a record.
    fixture.write("reports/page.html", "<p>Seen");
    let added = fixture.run(
        "tributary node dataset add raw --no-person --new-records --path reports --data-dir a",
    );
    expect_words("add", &(added.stdout + &added.stderr), &["page.html", "tributary convert"]);
}

#[test]
fn changed_documents_fail_the_checks_until_they_are_converted() {
    let Some(python) = tributary_tests::python::interpreter() else { return };
    let fixture = fixture();
    let _aggregator = fixture.serve();
    let run_with_python = |command: &str| {
        fixture.run(&format!("TRIBUTARY_PYTHON='{}' {command}", python.display())).ok()
    };
    fixture.run("echo '<p>Seen' | tee reports/{a,b,c,d}.html").ok();
    run_with_python(&first_setup("a", "--path reports --preset standard --pattern '*.{html,txt}'"));
    let check = "tributary node dataset check reports --data-dir a";
    fixture.run(&format!("touch reports/d.html && {check}")).ok();

    fixture.run("rm reports/{a,b}.html && echo '<p>Read' | tee reports/{c,e,f,g}.html").ok();
    let counts = "3 new, 1 changed, 2 deleted";
    fixture.run(check).refused(&[counts]);
    disable_trainers(&fixture, "a");
    expect_words("doctor", &doctor(&fixture, "a"), &["[documents:reports]", counts]);
    let refusal = fixture.run(check).stderr;
    run_with_python(refusal.rsplit('`').nth(1).unwrap());
    fixture.run(check).ok();

    let texts = refusal.rsplit('`').nth(1).unwrap().rsplit_once("--out ").unwrap().1;
    fixture.run(&format!("echo Redacted > {texts}/g.html.txt && rm reports/g.html")).ok();
    run_with_python(refusal.rsplit('`').nth(1).unwrap());
    fixture.run(check).refused(&["have no document (1)"]);

    let unmounted = fixture.run(&format!("mv reports elsewhere && {check} 2>&1")).ok();
    expect_words("check", &unmounted, &["may be out of date"]);
    let withdraw = "tributary node dataset withdraw reports --reason ended --yes --data-dir a";
    expect_words("withdraw", &fixture.run(withdraw).ok(), &["converted texts remain in"]);
}

#[test]
fn a_pattern_names_the_persons_and_refused_documents_fail_the_checks() {
    let Some(python) = tributary_tests::python::interpreter() else { return };
    let fixture = fixture();
    let _aggregator = fixture.serve();
    fixture.run("mkdir reports/1 reports/2 && echo '<p>Seen' | tee reports/{1,2}/a.html && touch reports/2/b.pdf").ok();
    let setup = first_setup(
        "a",
        "--path reports --preset standard --pattern '{person}/*.{html,pdf} !*.txt'",
    );
    let setup = format!("TRIBUTARY_PYTHON='{}' {setup}", python.display());
    let refused = fixture.run(&setup);
    expect_words("setup", &refused.stdout, &["2 used, 1 unusable, 2 excluded; persons: 2"]);
    refused.refused(&["1 of the folder's 3 entries", "--accept-misfit unusable_files"]);
    fixture.run(&format!("{setup} --accept-misfit unusable_files")).ok();
    let card = fixture.run("tributary node dataset card reports --show --data-dir a").ok();
    expect_words("card", &card, &["person = \"person\""]);
    let check = "tributary node dataset check reports --data-dir a";
    fixture.run(check).refused(&["1 of the folder's 3 entries"]);
    disable_trainers(&fixture, "a");
    expect_words(
        "doctor",
        &doctor(&fixture, "a"),
        &["[rows:reports]", "1 of the folder's 3 entries"],
    );
    fixture.run(&format!("rm reports/2/b.pdf && {setup}")).ok();
    fixture.run(check).ok();
}

//! Breaks a node or an aggregator in each way that `doctor` knows, runs the remedy that `doctor` prints, and checks that
//! the problem is gone. Also compares `doctor`'s outcomes with what real requests then meet.

use serde_json::Value;
use tributary_tests::call::expect_words;
use tributary_tests::{Process, SHORT_TIMEOUT, eventually};

use super::setup::{SetupFixture, free_port};

/// The agencies a, b and c, which accept sums over three agencies, and the researcher ada.
pub(crate) struct ThreeAgencies {
    pub(crate) fixture: SetupFixture,
    aggregator: Option<Process>,
}

impl ThreeAgencies {
    /// Sets the nodes up without starting them. `options` are further options for the set-up of a.
    pub(crate) fn new(options: &str) -> Self {
        let fixture = SetupFixture::new();
        let aggregator = Some(fixture.serve());
        for (agency, options) in [("a", options), ("b", ""), ("c", "")] {
            fixture.setup(agency, agency, &format!("--card card.toml {options}")).ok();
        }
        fixture
            .run(
                "set -e; roster=$(tributary node peers roster --data-dir a | tail -n 1); for agency in a b c; do \
                 tributary node peers pin $roster --data-dir $agency; \
                 tributary node policy allow --min-survivors 3 --data-dir $agency; done; \
                 tributary aggregator invite --data-dir central --out . --researcher ada; \
                 tributary connect --invitation ada.invitation --identity ada",
            )
            .ok();
        Self { fixture, aggregator }
    }

    /// Starts a node, and waits for its session and its card.
    pub(crate) fn start(&self, agency: &str) -> Process {
        let serve = format!("tributary node serve --data-dir {agency} --trainer reference");
        let node = self.fixture.spawn(agency, &serve);
        self.wait_until(&format!(
            "tributary node health --data-dir {agency} && tributary catalogue show --identity ada {agency}/visits | grep -q n@"
        ));
        node
    }

    /// Repeats a shell line until it succeeds.
    pub(crate) fn wait_until(&self, line: &str) {
        eventually(line, SHORT_TIMEOUT, || {
            let outcome = self.fixture.run(line);
            (outcome.code == Some(0)).then_some(()).ok_or(outcome.stderr)
        });
    }

    /// Returns the report of the node a.
    pub(crate) fn doctor(&self) -> Value {
        serde_json::from_str(&self.fixture.run("tributary node doctor --data-dir a --json").stdout)
            .unwrap()
    }

    /// Returns the outcomes of the default query and the default job at a.
    fn outcomes(&self) -> [String; 2] {
        let report = self.doctor();
        [0, 1].map(|i| report["outcomes"][i]["outcome"].as_str().unwrap_or_default().to_owned())
    }

    /// Runs the remedy for a problem, with values for its placeholders, and checks that the problem is gone.
    pub(crate) fn follow_remedy(
        &self,
        party: &str,
        folder: &str,
        check: &str,
        values: &[(&str, &str)],
    ) {
        let problems = self.fixture.problems(party, folder);
        let found = problems.iter().find(|(name, _)| name == check);
        let (_, fix) = found.unwrap_or_else(|| panic!("no problem {check}: {problems:?}"));
        let fix = values.iter().fold(fix.clone(), |fix, (name, value)| fix.replace(name, value));
        self.fixture.run(&format!("EDITOR='cp edited'; {fix}")).ok();
        let problems = self.fixture.problems(party, folder);
        assert!(!problems.iter().any(|(name, _)| name == check), "after `{fix}`: {problems:?}");
    }
}

#[test]
fn each_remedy_of_a_nodes_doctor_cures_its_problem() {
    let federation = ThreeAgencies::new("");
    let run = |line: &str| federation.fixture.run(line);
    let node = |line: &str| run(&format!("tributary node {line} --data-dir a"));
    run("cp -a a old").ok();
    node("budget tighten visits --epsilon-limit 3.9").ok();
    node("backup create --out backup.tar").ok();
    node("budget export --out book.jsonl").ok();
    let budget: Value = serde_json::from_str(&node("budget show --json").ok()).unwrap();
    let successor = run("tributary node steward key joe --key joe.key --no-passphrase").last_line();
    let values = [
        ("BACKUP", "backup.tar"),
        ("OPTIONS", "--book book.jsonl"),
        ("NEWEST-EXPORT", "book.jsonl"),
        ("NEW-EXPORT", "saved.csv"),
        ("NEW-FOLDER", "new-copy"),
        ("LENGTH:HASH", budget["_book"]["head"].as_str().unwrap()),
        ("SAVED-KEY", "saved/signing-key.hex"),
        ("REASON", "test"),
        ("NAME", "joe"),
        ("HEX", &successor),
    ];
    run("cp -a a saved; cp visits.csv saved.csv").ok();
    let edit = |file: &str, change: &str| format!("cp a/{file} edited; sed -i '{change}' a/{file}");
    let leave = "tributary node steward remove jane --data-dir a";
    let copy = "tributary node budget copy copy --data-dir a";
    for (check, mishap) in [
        ("state", "rm a/node.db*".to_owned()),
        ("state", "truncate -s 0 a/node.db".to_owned()),
        ("state", "rm a/node.db*; seq 3000 > a/node.db".to_owned()),
        (
            "restore",
            "echo '`backup restore` did not finish: run it again' > a/restore.pending".to_owned(),
        ),
        ("budget-book", "rm a/node.db*; cp old/node.db* a".to_owned()),
        ("budget-book", format!("{copy}; rm a/node.db*; cp old/node.db* a")),
        ("budget-book", "rm a/book.head".to_owned()),
        ("budget-book", "echo damaged > a/book.head".to_owned()),
        ("audit", "rm a/audit.head".to_owned()),
        ("signing-key", "rm a/signing-key.hex".to_owned()),
        ("ledger-copy", format!("{copy}; rm -r copy")),
        ("ledger-copy", format!("{copy}; truncate -s 90 copy/newest.jsonl")),
        // The whole directory was rolled back, and then also written to.
        ("ledger-copy", format!("{copy}; cp a/node.toml old; rm -r a; cp -a old a")),
        (
            "ledger-copy",
            format!(
                "{copy}; rm -r a; cp -a old a; tributary node budget tighten visits --epsilon-limit 3 --data-dir a"
            ),
        ),
        ("table", "rm visits.csv".to_owned()),
        ("rows", "echo x > visits.csv".to_owned()),
        ("steward", leave.to_owned()),
        (
            "steward",
            format!("{leave}; tributary node steward add joe --public {successor} --data-dir a"),
        ),
        ("settings", edit("node.toml", "s/^agency/agncy/")),
        ("policy", edit("policy.toml", "s/^datasets/dataset/")),
        ("mode", edit("policy.toml", "s/^modes = .*/modes = []/")),
        ("admission", edit("policy.toml", "s/^max_epsilon_per_job.*/max_epsilon_per_job = 0.01/")),
        ("budget", edit("policy.toml", "s/^max_epsilon_per_year.*/max_epsilon_per_year = 0.2/")),
        (
            "budget",
            "tributary node budget tighten visits --epsilon-limit 0.2 --data-dir a".to_owned(),
        ),
    ] {
        println!("{check}: {mishap}");
        run(&format!("set -e; rm -rf a copy; cp -a saved a; cp saved.csv visits.csv; {mishap}"))
            .ok();
        federation.follow_remedy("node", "a", check, &values);
    }
}

#[test]
fn each_remedy_for_an_incomplete_set_up_or_membership_cures_its_problem() {
    let federation = ThreeAgencies::new("");
    let run = |line: &str| federation.fixture.run(line);
    let answers = "--no-serve --no-person --file setup.toml --steward-key";
    let key_of_b = "b $(tributary node fingerprint --data-dir b | awk '$1 == \"b\" { print $2 }')";
    let values = [
        ("NAME --path FILE --person COLUMN", "new --path new.csv --no-person --new-records"),
        ("--no-serve", &format!("{answers} a.key")),
        ("AGENCY FINGERPRINT", key_of_b),
        ("CONFIRMED-FINGERPRINT", "$(tributary node peers roster --data-dir b | tail -n 1)"),
        ("NEW-INVITATION", "a.invitation"),
        ("INVITATION", &format!("d.invitation {answers} d.key")),
        ("e.invitation", &format!("e.invitation {answers} e.key --data-dir e")),
        ("HOST", "localhost"),
    ];
    let invite = "tributary aggregator invite --data-dir central --out . --again";
    let at_a = |line: &str| format!("tributary node {line} --data-dir a");
    let hide = "sed 's/^number.*/hidden = true/' card.toml > hidden.toml; cp card.toml edited";
    run("cp -a a saved; printf 'x\\n3\\n' > new.csv").ok();
    for (check, mishap) in [
        ("dataset", at_a("dataset retire visits")),
        ("policy", "rm a/policy.toml".to_owned()),
        ("unit", "sed -i 's/^modes = .*/modes = [\"person\"]/' a/policy.toml".to_owned()),
        ("card", format!("{hide}; {}", at_a("dataset card visits --set hidden.toml"))),
        (
            "connection",
            format!(
                "cp a/node.toml edited; sed -i '/^aggregator =/s/:[0-9]\\+/:{}/' a/node.toml",
                free_port()
            ),
        ),
        // Without its certificate, the node cannot fetch the roster.
        ("unpinned-keys", format!("{}; rm a/chain.pem", at_a("peers remove b"))),
        (
            "changed-key",
            format!("{invite} c; tributary node setup c.invitation --data-dir c2 {answers} c2.key"),
        ),
        ("certificate", format!("rm a/chain.pem; {invite} a")),
        ("enrolment", format!("rm -r a; {invite} d")),
    ] {
        println!("{check}: {mishap}");
        run(&format!("set -e; rm -rf a; cp -a saved a; {mishap}")).ok();
        federation.follow_remedy("node", "a", check, &values);
    }
    run(&format!("{invite} e")).ok();
    federation.follow_remedy("aggregator", "central", "invitation", &values);
    federation.follow_remedy("aggregator", "second", "directory", &values);
    run("cp second/aggregator.toml edited; echo x >> second/aggregator.toml").ok();
    federation.follow_remedy("aggregator", "second", "settings", &values);
}

#[test]
fn commands_that_read_create_no_database() {
    let federation = ThreeAgencies::new("");
    let fixture = &federation.fixture;
    fixture.run("tributary node budget export --out book.jsonl --data-dir a; rm a/node.db*").ok();
    let export = fixture.read("book.jsonl");
    for command in [
        "budget export",
        "budget export --out book.jsonl",
        "budget show",
        "budget verify",
        "status",
        "check-config",
        "dataset list",
        "study list",
        "peers list",
        "steward list",
        "audit export",
        "clock show",
        "backup create --out backup.tar",
        "budget recover --write-off",
        "serve",
    ] {
        fixture
            .run(&format!("tributary node {command} --data-dir a"))
            .refused(&["node.db is missing", "backup restore"]);
        assert!(!fixture.path().join("a/node.db").exists(), "{command}");
    }
    assert_eq!(fixture.failed_checks("node", "a"), "state daemon");
    assert!(fixture.read("book.jsonl") == export && !fixture.path().join("a/node.db").exists());
}

#[test]
fn each_remedy_for_an_aggregators_state_cures_its_problem_and_a_restore_is_audited() {
    let mut federation = ThreeAgencies::new("");
    drop(federation.aggregator.take());
    let run = |line: &str| federation.fixture.run(line);
    run("tributary aggregator backup create --out backup.tar --data-dir central; cp -a central saved").ok();
    let values = [("BACKUP", "backup.tar"), ("SAVED-KEY", "saved/signing-key.hex")];
    for (check, mishap) in [
        ("signing-key", "rm central/signing-key.hex"),
        ("state", "rm central/aggregator.db*; seq 3000 > central/aggregator.db"),
        ("state", "truncate -s 0 central/aggregator.db"),
        ("state", "rm central/aggregator.db*"),
        // A restore was killed when all of its files were in place.
        ("restore", "touch central/restore.pending"),
    ] {
        run(&format!("set -e; rm -rf central; cp -a saved central; {mishap}")).ok();
        if check != "signing-key" {
            run("tributary aggregator audit export --data-dir central")
                .refused(&["backup restore"]);
            run("tributary aggregator serve --data-dir central").refused(&["backup restore"]);
        }
        federation.follow_remedy("aggregator", "central", check, &values);
        let log = run("tributary aggregator audit export --data-dir central").ok();
        assert_eq!(log.contains("backup-restored"), check != "signing-key", "{mishap}");
    }
}

#[test]
fn an_aggregators_restore_waits_for_the_service_and_for_another_restore() {
    let mut federation = ThreeAgencies::new("");
    let service = federation.aggregator.take();
    let run = |line: &str| federation.fixture.run(line);
    let restore = "tributary aggregator backup restore backup.tar --data-dir central";
    run("tributary aggregator invite --researcher bob --data-dir central").ok();
    run("tributary aggregator backup create --out backup.tar --data-dir central").ok();
    run(&format!("rm central/aggregator.db*; {restore}")).refused(&["stop it first"]);
    drop(service);
    run(&format!("rm -f central/aggregator.db*; flock central/restore.lock {restore}"))
        .refused(&["another `backup restore`"]);
    assert!(run(restore).ok().contains("researcher/bob are valid again"));
}

#[test]
fn the_doctors_outcomes_are_what_requests_meet() {
    let federation = ThreeAgencies::new("");
    let run = |line: &str| federation.fixture.run(line);
    let _nodes = ["a", "b", "c"].map(|agency| federation.start(agency));
    let ask = |limit: u32| {
        run(&format!(
            "tributary query --identity ada 'SELECT COUNT(*) FROM visits WHERE x < {limit}'"
        ))
    };
    assert_eq!(federation.outcomes(), ["accepted", "waits"]);
    ask(3).ok();
    // The finished query's page states its cost, in the measure of every other output.
    let show = "tributary node study show $(tributary node study list --all --data-dir a | head -c 12) --data-dir a";
    federation.wait_until(&format!(
        "{show} | grep -q 'has ended, and cost 0.4 % of the budget; 99.6 % is left'"
    ));
    for command in ["budget show", "status"] {
        let output = run(&format!("tributary node {command} --data-dir a")).ok();
        expect_words(command, &output, &["0.4 % of the budget is spent, and 99.6 % is left"]);
    }
    let budget = run("tributary node budget show --data-dir a").ok();
    expect_words(
        "budget show",
        &budget,
        &["so far is epsilon 0.19", "within the limit", "unused retries"],
    );
    // The list of requests has headings, which scripts that read its standard output do not see.
    let list = run("tributary node study list --all --data-dir a");
    assert!(list.stderr.contains("request       state"), "{}", list.stderr);
    assert_eq!(list.stdout.split_whitespace().nth(2), Some("job"), "{}", list.stdout);

    // A renamed column stops only the requests that read it.
    run("cp visits.csv saved.csv; sed -i 1s/x/y/ visits.csv").ok();
    assert_eq!(federation.fixture.failed_checks("node", "a"), "table");
    assert_eq!(federation.outcomes(), ["accepted", "refused"]);
    run("tributary query --identity ada --noise 200 'SELECT COUNT(*) FROM visits'").ok();
    run("rm visits.csv").ok();
    assert_eq!(federation.outcomes(), ["refused", "refused"]);
    run("cp saved.csv visits.csv").ok();

    // Some budget remains, but too little for a query.
    run("tributary node budget tighten visits --epsilon-limit 0.3 --data-dir a").ok();
    assert_eq!(federation.outcomes(), ["refused", "refused"]);
    assert_eq!(federation.fixture.failed_checks("node", "a"), "budget");
    ask(4).refused(&["budget"]);
}

#[test]
fn setup_says_that_restricted_terms_make_every_query_wait() {
    let fixture = SetupFixture::new();
    let _aggregator = fixture.serve();
    fixture.write("health.toml", &fixture.read("card.toml").replace("GRU", "HMB"));
    let warning = "every query on visits will wait for a data steward";
    expect_words(
        "setup",
        &fixture.setup("a", "a", "--card health.toml").ok(),
        &[warning, "pays for about 270 queries", "budget copy FOLDER"],
    );
    assert!(!fixture.setup("b", "b", "--card card.toml").ok().contains(warning));
}

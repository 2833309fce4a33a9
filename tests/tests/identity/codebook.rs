//! Tests a federation's codebook and the privacy unit with scripted set-ups: publication, the mapping, refreshed tables,
//! and queries that protect persons.

use tributary_tests::call::expect_words;
use tributary_tests::{SHORT_TIMEOUT, eventually};

use super::setup::SetupFixture;

const CODEBOOK: &str = "columns.sex.category.values = ['female', 'male']\ncolumns.age.number = { min = 0, max = 120 }\n";

const PUBLISH: &str = "--contact 'Data office <data@agency.example>' --permission GRU";

/// Returns the fixes of `doctor` for the problems of a table.
fn table_fixes(fixture: &SetupFixture, node: &str) -> Vec<String> {
    let problems = fixture.problems("node", node).into_iter();
    let problems =
        problems.filter(|(check, _)| ["table", "values", "rows"].contains(&check.as_str()));
    problems.map(|(_, fix)| fix).collect()
}

#[test]
fn a_script_is_told_the_mapping_and_doctor_follows_each_refresh() {
    let fixture = SetupFixture::new();
    fixture.write("visits.card.toml", "columns.sex.category.values = []");
    let invite = "tributary aggregator invite --data-dir central --out .";
    fixture
        .run(&format!("{invite} a --codebook visits.card.toml"))
        .refused(&["columns.sex.category"]);
    fixture.write("visits.card.toml", CODEBOOK);
    let invited = fixture.run(&format!("{invite} a --codebook visits.card.toml")).ok();
    expect_words("invite", &invited, &["a.invitation keeps its token"]);
    // Later invitations of agencies carry the codebook too.
    fixture.run(&format!("{invite} d --researcher ada")).ok();
    let carries =
        |name: &str| fixture.read(&format!("{name}.invitation")).contains("#codebook visits");
    assert_eq!(["a", "b", "d", "ada"].map(carries), [true, false, true, false]);
    let _aggregator = fixture.serve();

    fixture.write("visits.csv", "sex,age_years\nF,30\nM,41\n");
    let setup = fixture.setup("a", "a", &format!("{PUBLISH} --no-person"));
    setup.refused(&[
        "\"F\" = \"female\"",
        "--accept-mapping",
        "sex: 2 (100 %)",
        "no card was published",
    ]);
    let shown = fixture.run("tributary node dataset card visits --show --data-dir a");
    expect_words("card", &(shown.stdout + &shown.stderr), &["visits has no card"]);
    fixture.setup("a", "a", &format!("{PUBLISH} --accept-mapping")).ok();
    let check = "tributary node dataset check visits --data-dir a";
    expect_words("check", &fixture.run(check).ok(), &["age ", "sex ", "fits its card: 2 rows"]);

    // In a script, the codebook does not fill the agency's own card.
    let fields = fixture.read("card.toml").split("[columns.x]").next().unwrap().to_owned();
    fixture.write("own.toml", &format!("person = 'age_years'\n{fields}"));
    let own = fixture.setup("d", "d", "--card own.toml");
    expect_words("setup", &own.stderr, &["your card omits", "age, sex"]);
    let card = fixture.run("tributary node dataset card visits --show --data-dir d").ok();
    assert!(card.contains("person = \"age_years\"") && !card.contains("columns"), "{card}");

    // An agency that enrolled without the codebook adopts it later.
    fixture.write(
        "card.toml",
        &fixture
            .read("card.toml")
            .replace("[columns.x]", "[columns.age_years]")
            .replace("max = 9", "max = 99"),
    );
    fixture.setup("b", "b", "--card card.toml --no-person").ok();
    fixture.run("tributary aggregator codebook visits --data-dir central > sent.toml").ok();
    let adopt = "tributary node dataset card visits --codebook sent.toml --data-dir b";
    fixture.run(adopt).refused(&["nothing was changed", "--accept-mapping"]);
    fixture.run(&format!("{adopt} --accept-mapping")).ok();
    fixture.run("tributary node dataset check visits --data-dir b").ok();

    // The card's person column takes precedence over the codebook's.
    fixture.write("other.toml", &format!("person = 'sex'\n{CODEBOOK}"));
    fixture.setup("c", "c", "--card own.toml --codebook other.toml --accept-misfit sex").ok();
    assert!(fixture.read("c/policy.toml").contains("visits = \"age_years\""));

    fixture.write("good.csv", "Gender,age_years\nF,30\nM,41\n");
    for refreshed in [
        Some("sex,age_years\nWoman,30\nM,41\n"),
        Some("Gender,age_years\nF,30\nM,41\n"),
        Some("Gender,age_years\n"),
        None,
    ] {
        match refreshed {
            Some(table) => fixture.write("visits.csv", table),
            None => drop(fixture.run("rm visits.csv").ok()),
        }
        let [fix] = &table_fixes(&fixture, "a")[..] else { panic!("{refreshed:?}") };
        assert!(!fixture.run("tributary node doctor --data-dir a").stdout.contains("Woman"));
        fixture
            .run(
                &fix.replace("--propose", "--propose --accept-mapping")
                    .replace("NEW-EXPORT", "good.csv"),
            )
            .ok();
        assert_eq!(table_fixes(&fixture, "a"), [""; 0], "{refreshed:?}");
    }

    // Editing the mapping as `doctor` says keeps the accepted rules. Only the operator can tell what a code means.
    fixture.write("visits.csv", "Gender,age_years\nF,old\nM,41\n");
    let [fix] = &table_fixes(&fixture, "a")[..] else { panic!("expected one problem") };
    fixture.write("edit", "sed -i 's/^from = .age_years./&\\nmissing = [\"old\"]/' $1");
    fixture.run(&format!("EDITOR='sh edit'; {fix}")).ok();
    fixture.run(check).ok();
    fixture.write("visits.csv", "Gender,age_years\n1,30\n2,41\n");
    let asked = fixture.run("tributary node dataset map visits --propose --data-dir a").ok();
    expect_words("propose", &asked, &["sex: which of its values", "\"1\" (50.0 %)"]);
}

#[test]
fn every_way_to_protect_persons_answers_a_query_whatever_the_table_holds() {
    let fixture = SetupFixture::new();
    fixture.write(
        "visits.card.toml",
        &format!("person = 'patient'\nmax_records_per_person = 2\n{CODEBOOK}"),
    );
    fixture.run("tributary aggregator invite --data-dir central --out . a b c d --researcher ada --codebook visits.card.toml")
        .ok();
    let _aggregator = fixture.serve();
    // Each agency has 500 women with two rows each.
    let rows: String =
        (0..2000).map(|row| format!("p{},{},40\n", row / 2, ["F", "M"][row / 2 % 2])).collect();
    for (agency, person) in [("a", "PatientID"), ("b", "mrn"), ("c", "patient"), ("d", "patient")] {
        fixture.write(&format!("{agency}.csv"), &format!("{person},sex,age\n{rows}"));
    }
    let setup = |agency: &str, options: &str| {
        fixture.setup(
            agency,
            agency,
            &format!("--path {agency}.csv --preset trial --accept-mapping {PUBLISH} {options}"),
        )
    };
    setup("a", "").ok();
    setup("b", "").refused(&["--person COLUMN"]);
    // Repeating the set-up changes nothing.
    for _ in 0..2 {
        setup("b", "--person mrn").ok();
    }
    fixture.run("tributary node enrol --data-dir c --token-file c.invitation --aggregator $(grep ^https c.invitation)").ok();
    fixture.run("tributary node dataset add visits --data-dir c --path c.csv --unit person").ok();
    setup("c", "").ok();
    setup("d", "--no-person").ok();
    let roster = fixture.run("tributary aggregator roster --data-dir central").last_line();
    let _nodes = ["a", "b", "c", "d"].map(|agency| {
        fixture.run(&format!("tributary node peers pin {roster} --data-dir {agency}")).ok();
        fixture
            .spawn(agency, &format!("tributary node serve --data-dir {agency} --trainer reference"))
    });
    let wait_until_ready = |agency: &str| {
        eventually("`doctor` reports no problem", SHORT_TIMEOUT, || {
            let checks = fixture.failed_checks("node", agency);
            checks.is_empty().then_some(()).ok_or(checks)
        });
    };
    ["a", "b", "c", "d"].into_iter().for_each(wait_until_ready);
    fixture.run("tributary node dataset unit visits person --person patient --data-dir d").ok();
    fixture.run("tributary connect --invitation ada.invitation --identity ada").ok();
    let count = |options: &str| {
        let query = format!("tributary query --identity ada --format csv {options}");
        // The first attempts may precede the arrival of the changed card.
        eventually("the query is answered", SHORT_TIMEOUT, || {
            let answer = fixture.run(&query);
            let count =
                answer.stdout.lines().find_map(|line| line.split(',').next()?.parse::<f64>().ok());
            count.ok_or(answer.stderr)
        })
    };
    // The noise has a standard deviation of about 25 for each row of a person.
    let women = "\"SELECT COUNT(*) FROM visits WHERE sex = 'female'\"";
    assert!((count(&format!("--records-per-person 1 {women}")) - 2000.0).abs() < 200.0);
    fixture
        .run("tributary node dataset unit visits record --data-dir d")
        .refused(&["can no longer change"]);

    // Neither an empty table nor one without a listed value makes a node refuse.
    fixture.write("c.csv", "patient,sex,age\n");
    fixture.write("d.csv", "patient,sex,age\np1,?,old\n");
    assert!((count(&format!("--records-per-person 2 {women}")) - 2000.0).abs() < 400.0);
}

#[test]
fn a_script_maps_no_column_by_its_values_until_the_agency_states_the_rule() {
    let fixture = SetupFixture::new();
    let _aggregator = fixture.serve();
    fixture.write("visits.card.toml", CODEBOOK);
    fixture.write("visits.csv", "group,age\nfemale,30\nfemale,35\nmale,41\n");
    let options = "--codebook visits.card.toml --accept-mapping";
    let rule = "[columns.sex]\nfrom = \"group\"";
    let setup = fixture.setup("a", "a", &format!("{options} {PUBLISH} --no-person"));
    expect_words("setup", &setup.stderr, &["read from the records", "NOT applied", rule]);
    let card = "tributary node dataset card visits --data-dir a";
    let lists_sex = || fixture.run(&format!("{card} --show")).ok().contains("columns.sex");
    assert!(!lists_sex());
    fixture.write("mapping.toml", rule);
    fixture.run("tributary node dataset map visits --mapping mapping.toml --data-dir a").ok();
    fixture.run(&format!("{card} {options}")).ok();
    assert!(lists_sex());
}

#[test]
fn the_set_up_follows_the_calendar_once_declared_and_keeps_the_agencys_rules() {
    let fixture = SetupFixture::new();
    let calendar = "first_entry = 'entered'\ncalendar = { first = '..2025', then = 'years' }";
    fixture.write("visits.card.toml", &format!("{calendar}\n{CODEBOOK}"));
    let invite = "tributary aggregator invite --data-dir central --out . a";
    fixture.run(&format!("{invite} --codebook visits.card.toml")).ok();
    let _aggregator = fixture.serve();
    fixture.write("visits.csv", "sex,age,entered\nfemale,99,2024-03-01\nmale,41,2026-01-01\n");
    let node = |command: &str| fixture.run(&format!("tributary node {command} --data-dir a")).ok();
    let undeclared = fixture.setup("a", "a", PUBLISH);
    expect_words("setup", &undeclared.stdout, &["dated by the column entered", "..2025: 1"]);
    expect_words("setup", &undeclared.stderr, &["no periods yet", "--open-due --confirm"]);
    expect_words("list", &node("dataset list"), &["100 % is left\n"]);

    let card = node("dataset card visits --show");
    let own = "[columns.age]\nmissing = ['99']\n[columns.age.number]";
    fixture.write("own.toml", &card.replace("[columns.age.number]", own));
    node("dataset card visits --set own.toml");
    fixture.write("visits.card.toml", &format!("{calendar}\n{}", CODEBOOK.replace("120", "110")));
    fixture.setup("a", "a", "--codebook visits.card.toml --confirm-date").ok();
    expect_words("card", &node("dataset card visits --show"), &["110", "missing = [\"99\"]"]);
    expect_words("list", &node("dataset list"), &["100 % is left in each", "..2025"]);
}

#[test]
fn two_spellings_of_an_identifier_are_reported_with_and_without_a_card() {
    let fixture = SetupFixture::new();
    let _aggregator = fixture.serve();
    fixture.write("good.csv", "patient,x\nkq7,1\nkq7,2\nkq8,3\n");
    let warning = "patient: 1 (33.3 %) of the identifiers differ from another only in spelling";
    for (node, card) in [("a", ""), ("b", "--card card.toml")] {
        fixture.write("visits.csv", "patient,x\nkq7,1\nKQ7,2\nkq8,3\n");
        let setup = fixture.setup(node, node, &format!("--person patient {card}"));
        expect_words("setup", &setup.stderr, &[warning]);
        fixture
            .run(&format!("tributary node dataset check visits --data-dir {node}"))
            .refused(&[warning]);
        let [fix] = &table_fixes(&fixture, node)[..] else { panic!("expected one problem") };
        fixture.run(&fix.replace("NEW-EXPORT", "good.csv")).ok();
        assert_eq!(table_fixes(&fixture, node), [""; 0]);
    }
}

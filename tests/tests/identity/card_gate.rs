//! Tests that a scripted set-up publishes a card only if the table fits it.

use tributary_tests::call::expect_words;
use tributary_tests::python;

use super::setup::SetupFixture;

const OPTIONS: &str = "--codebook visits.card.toml --contact data@agency.example --permission GRU";

const AGE: &str = "columns.age.number = { min = 0, max = 90 }\n";

fn fixture_with(codebook: &str, header: &str, row: impl Fn(usize) -> String) -> SetupFixture {
    let fixture = SetupFixture::new();
    fixture.write("visits.card.toml", codebook);
    let rows: String = (0..300).map(|at| row(at) + "\n").collect();
    fixture.write("visits.csv", &format!("{header}\n{rows}"));
    fixture
}

fn dataset(fixture: &SetupFixture, command: &str, agency: &str) -> tributary_tests::Outcome {
    fixture.run(&format!("tributary node dataset {command} visits --data-dir {agency}"))
}

#[test]
fn a_misfit_needs_its_name_and_an_empty_column_is_left_off() {
    let codebook = format!("{AGE}columns.died.category.values = ['no', 'yes']");
    let fixture = fixture_with(&codebook, "age,died", |row| format!("{},", 60 + row % 60));
    let _aggregator = fixture.serve();
    fixture.setup("a", "a", OPTIONS).refused(&["no card was published", "--accept-misfit age"]);
    let setup = fixture.setup("a", "a", &format!("{OPTIONS} --accept-misfit age"));
    expect_words("setup", &setup.stderr, &["died has no value"]);
    let card = dataset(&fixture, "card --show", "a").ok();
    assert!(card.contains("columns.age") && !card.contains("died"), "{card}");
    dataset(&fixture, "check", "a").ok();

    // The acceptance covers no other bounds, but the terms of use can change.
    for (old, new, is_published) in [("max = 90", "max = 70", false), ("GRU", "NRES", true)] {
        fixture.write("edited.toml", &card.replace(old, new));
        let outcome = dataset(&fixture, "card --set edited.toml", "a");
        assert_eq!(outcome.code == Some(0), is_published, "{}", outcome.stderr);
    }
}

#[test]
fn a_later_card_cannot_name_a_key_that_repeats() {
    let fixture = fixture_with(AGE, "stay,age", |row| format!("s{},40", row % 100));
    let _aggregator = fixture.serve();
    fixture.setup("a", "a", OPTIONS).refused(&["no card describes: stay", "--no-person"]);
    fixture.setup("a", "a", &format!("{OPTIONS} --no-person")).ok();
    let card = dataset(&fixture, "card --show", "a").ok();
    fixture.write("keyed.toml", &format!("key = 'stay'\n{card}"));
    dataset(&fixture, "card --set keyed.toml", "a").refused(&["repeated_keys"]);
}

#[test]
fn repeated_keys_must_be_explained_and_cannot_be_accepted() {
    let fixture = fixture_with(&format!("key = 'stay'\n{AGE}"), "stay,age", |row| {
        format!("s{},40", row % 100)
    });
    let _aggregator = fixture.serve();
    for options in ["", "--accept-misfit repeated_keys"] {
        fixture
            .setup("a", "a", &format!("{OPTIONS} {options}"))
            .refused(&["200 rows repeat", "--repeats"]);
    }
    fixture.setup("a", "a", &format!("{OPTIONS} --repeats versions")).refused(&["--confirm-key"]);
    fixture.setup("a", "a", &format!("{OPTIONS} --repeats versions --confirm-key")).ok();
    expect_words("check", &dataset(&fixture, "check", "a").ok(), &["100 rows"]);
}

#[test]
fn among_several_tables_separate_repeats_apply_only_where_a_statement_is_missing() {
    let fixture = fixture_with(&format!("key = 'stay'\n{AGE}"), "stay,age", |row| {
        format!("s{},40", row % 100)
    });
    fixture.write("ages.card.toml", AGE);
    fixture.write("ages.csv", &format!("age\n{}", "40\n".repeat(300)));
    let codebooks = "--codebook visits.card.toml --codebook ages.card.toml";
    fixture
        .run(&format!("tributary aggregator invite --data-dir central --out . {codebooks} d"))
        .ok();
    let _aggregator = fixture.serve();
    let options = "--path visits.csv --path ages.csv --new-records --contact data@agency.example --permission GRU";
    fixture.setup("d", "d", options).refused(&["give --repeats separate"]);
    let output = fixture.setup("d", "d", &format!("{options} --repeats separate")).ok();
    expect_words(
        "setup",
        &output,
        &["rows with one stay are separate records", "ages: card 1 is published"],
    );

    fixture.run("tributary node dataset key visits --data-dir d --confirm --repeats versions").ok();
    let output = fixture.setup("d", "d", &format!("{options} --repeats separate")).ok();
    expect_words("setup", &output, &["rows with one stay are versions"]);
}

#[test]
fn a_limit_on_rows_per_person_is_published_only_if_it_holds() {
    let codebook = format!("person = 'patient'\nmax_records_per_person = 2\n{AGE}");
    let fixture = fixture_with(&codebook, "patient,age", |row| format!("p{},40", row.max(2)));
    let _aggregator = fixture.serve();
    fixture.setup("a", "a", OPTIONS).refused(&["a person has 3 rows"]);
    fixture.setup("a", "a", &format!("{OPTIONS} --accept-misfit rows_per_person")).ok();
    let card = dataset(&fixture, "card --show", "a").ok();
    assert!(card.contains("patient") && !card.contains("max_records_per_person"), "{card}");
}

#[test]
fn time_spans_are_read_in_the_unit_of_the_card() {
    let Some(python) = python::interpreter() else { return };
    let fixture = SetupFixture::new();
    let _aggregator = fixture.serve();
    fixture.write(
        "export.py",
        "import pandas\npandas.DataFrame({'stay': pandas.to_timedelta([2, 3] * 50, 'D')}).to_parquet('visits.parquet')",
    );
    fixture.run(&format!("'{}' export.py", python.display())).ok();
    let options = format!("{OPTIONS} --path visits.parquet");
    // Only hours lie within these bounds.
    fixture
        .write("visits.card.toml", "columns.stay.number = { min = 40, max = 80, unit = 'hours' }");
    fixture.setup("a", "a", &options).ok();
    dataset(&fixture, "check", "a").ok();
    fixture.write("visits.card.toml", "columns.stay.number = { min = 0, max = 1e18 }");
    let accepted = format!("{options} --accept-misfit stay --accept-misfit open_time_unit");
    fixture.setup("b", "b", &accepted).refused(&["time spans", "timedeltas"]);
}

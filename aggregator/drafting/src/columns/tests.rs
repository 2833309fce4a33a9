//! Tests of merging codebooks, and of the warnings where they disagree.

use tributary_catalogue::ColumnCard;
use tributary_sql::Kind;

use super::*;

/// Merges descriptions of the column `x` at the agencies `a`, `b` and so on.
fn merge(cards: &[&str]) -> Columns {
    let parse = |card: &&str| Codebook::from_toml(&format!("[columns.x]\n{card}")).unwrap();
    let codebooks: Vec<Codebook> = cards.iter().map(parse).collect();
    Columns::merge(["a", "b", "c", "d"].into_iter().zip(&codebooks))
}

fn merge_proposed(cards: &[&str]) -> Columns {
    let mut columns = merge(cards);
    columns.mark_proposed(&["x".to_owned()]);
    columns
}

fn category(values: &str) -> String {
    format!("category = {{ values = {:?} }}", values.split(' ').collect::<Vec<_>>())
}

fn subjects(columns: &Columns) -> Vec<Subject> {
    columns.disagreements(["X"]).iter().map(|disagreement| disagreement.subject).collect()
}

#[test]
fn the_merged_card_covers_all_cards_and_gives_the_same_schema_on_its_own() {
    for (cards, expected) in [
        (
            [
                "number = { min = 0, max = 5, whole = true, unit = 'kg' }",
                "number = { min = 1, max = 9, values = [1, 9] }",
            ],
            "number = { min = 0, max = 9, whole = true, unit = 'kg' }",
        ),
        (
            ["number = { min = 0, max = 5, whole = true }", "number = { min = 0, max = 5 }"],
            "number = { min = 0, max = 5 }",
        ),
        (
            [
                "number = { min = 0, max = 1, values = [0, 1] }",
                "category = { values = ['2', '1'] }",
            ],
            "number = { min = 0, max = 2, values = [0, 1, 2] }",
        ),
        (
            [
                "category = { values = ['mild', 'severe'] }",
                "category = { values = ['none', 'Mild', 'severe'] }",
            ],
            "category = { values = ['none', 'mild', 'severe'] }",
        ),
        (
            [
                "category = { values = ['died', 'lived'] }",
                "category = { values = ['Lived', 'Died'], codes = ['0', '1'] }\nevent = 'Died'",
            ],
            "category = { values = ['died', 'lived'], codes = ['1', '0'] }\nevent = 'died'",
        ),
        (
            [
                "date = { min = '2020-01-01', max = '2020-06-30', time = true }",
                "category = { values = ['2021-02-03'] }",
            ],
            "date = { min = '2020-01-01', max = '2021-02-03' }",
        ),
    ] {
        let merged = merge(&cards);
        assert_eq!(
            merged.find("x").unwrap().shared_card(),
            Ok(&toml::from_str::<ColumnCard>(expected).unwrap())
        );
        let codebook = merged.codebook();
        codebook.check().unwrap();
        assert_eq!(
            Columns::merge([("a", &codebook)]).sql_schema().columns(),
            merged.sql_schema().columns()
        );
    }
}

#[test]
fn codes_that_are_not_plain_numbers_stay_text() {
    for values in ["038.9 250", "345.10 345.1", "007 12"] {
        let listed = Some(values.split(' ').map(str::to_owned).collect());
        assert_eq!(merge(&[&category(values)]).sql_schema().columns()[0].1, Kind::texts(listed));
    }
}

#[test]
fn a_column_that_some_agency_cannot_read_is_not_shared() {
    let number = "number = { min = 0, max = 1 }";
    for (other, reason) in [
        ("hidden = true", "hidden by c"),
        ("about = 'x'", "the card of c has neither bounds nor values"),
        ("category = { values = ['a'] }", "its type at c differs from that at other agencies"),
        ("[columns.y]", "the card of c has neither bounds nor values"),
    ] {
        assert_eq!(
            merge(&[number, number, other]).find("x").unwrap().shared_card().unwrap_err(),
            reason
        );
    }
    let columns = merge(&[number, number, "[columns.y]"]);
    assert_eq!(columns.find("y").unwrap().shared_card().unwrap_err(), "not on the card of a, b");
    assert!(merge(&["hidden = true"]).sql_schema().columns().is_empty());
}

#[test]
fn other_values_are_named_with_their_agency() {
    let (words, letters) = (category("female male"), category("F M"));
    let warning = &merge(&[&words, &words, &letters]).disagreements(["x"])[0].text;
    assert!(
        warning.contains(r#"cards: "F", "M" only at c; "female", "male" not at c."#),
        "{warning}"
    );
}

#[test]
fn each_kind_of_disagreement_is_found() {
    let coded = |codes: &str| format!("category = {{ values = ['f', 'm'], codes = {codes} }}");
    let event = |event: &str| format!("{}\nevent = '{event}'", category("p q"));
    let number = |keys: &str| format!("number = {{ min = 0, max = 99, {keys} }}");
    let bounds = |min: u8| format!("number = {{ min = {min}, max = {} }}", min + 1);
    for (first, second, expected) in [
        (category("p q"), category("p q r"), &[Subject::Values][..]),
        (bounds(0), bounds(1), &[Subject::Spellings]),
        (category("f m"), category("female male"), &[Subject::Spellings]),
        (number("unit = 'd'"), number("unit = 'Days'"), &[]),
        (category("p q"), bounds(0), &[Subject::Type]),
        (coded("['1', '2']"), coded("['2', '1']"), &[Subject::Codes]),
        (event("p"), event("q"), &[Subject::Event]),
        (category("p q"), category("q p"), &[Subject::Reference]),
        (number("unit = 'kg'"), number("unit = 'lb'"), &[Subject::Unit]),
        (
            number("coded = { '90+' = 90 }"),
            number("coded = { '90+' = 95 }"),
            &[Subject::CodedNumbers],
        ),
        (category("male female"), category("Male FEMALE"), &[]),
        (category("no yes"), category("FALSE TRUE"), &[]),
        (category("0 1"), bounds(0), &[]),
        (event("p"), category("p q"), &[]),
    ] {
        assert_eq!(subjects(&merge(&[&first, &first, &second])), expected, "{first} and {second}");
    }
    assert_eq!(merge(&[&event("p"), &event("q")]).find("x").unwrap().card().event, None);
    let codebooks = ["id", "ID", "patient"]
        .map(|name| Codebook { person: Some(name.to_owned()), ..Codebook::default() });
    assert_eq!(Columns::merge(["a", "b"].into_iter().zip(&codebooks)).person(), Some("id"));
    let columns = Columns::merge(["a", "b", "c"].into_iter().zip(&codebooks));
    assert_eq!((columns.person(), subjects(&columns)), (None, vec![Subject::Person]));
}

#[test]
fn proposals_disagree_only_if_they_look_like_other_spellings() {
    for (first, second, is_warned) in [
        ("female male", "F M", true),
        ("female male unknown", "F M unknown", true),
        ("0 1", "1 2", true),
        ("bone heart lung", "heart lung", false),
        ("north", "south", false),
        ("2019 2020", "2021 2022", false),
    ] {
        let columns = merge_proposed(&[&category(first), &category(second)]);
        assert_eq!(!subjects(&columns).is_empty(), is_warned, "{first} and {second}");
    }
    for (lists, is_warned) in [
        (["female male", "female male", "man other woman"], true),
        (["female male", "man woman", "hombre mujer"], true),
        (["female male unknown", "F M", "male"], true),
        (["Black White", "Black White", "Black Caucasian"], true),
        (["east north", "south west", "west"], false),
    ] {
        let cards = lists.map(category);
        let columns = merge_proposed(&cards.each_ref().map(String::as_str));
        assert_eq!(!subjects(&columns).is_empty(), is_warned, "{lists:?}");
    }
    let columns = merge_proposed(&[&category("b c"), &category("a c")]);
    assert_eq!(columns.codebook().columns["x"].category.as_ref().unwrap().values, ["a", "b", "c"]);
}

#[test]
fn proposed_columns_follow_the_described_ones_in_the_order_of_the_header() {
    let mut columns = merge(&["[columns.b]\n[columns.a]"]);
    columns.mark_proposed(&["B".to_owned(), "a".to_owned()]);
    assert_eq!(columns.iter().map(MergedColumn::name).collect::<Vec<_>>(), ["x", "b", "a"]);
}

#[test]
fn the_agency_whose_card_removes_the_time_of_day_is_named() {
    let dates = "date = { min = '2020-01-01', max = '2020-06-30' }";
    let timestamps = "date = { min = '2020-01-01', max = '2020-06-30', time = true }";
    let columns = merge(&[timestamps, timestamps, dates]);
    assert_eq!(subjects(&columns), [Subject::TimeOfDay]);
    let warning = &columns.disagreements(["x"])[0].text;
    assert!(warning.contains("x holds dates at c; timestamps at a, b."), "{warning}");
    let longer = timestamps.replace("06-30", "12-31");
    assert!(subjects(&merge(&[timestamps, longer.as_str()])).is_empty());
}

//! Tests that all mistakes in a dataset card are reported together and that published cards round-trip.

use super::*;

const CARD: &str = r#"
title = "Departures of 2013"
description = "On-time records of departures from three airports."
contact = { name = "Data office", email = "data@nih.example" }
keywords = ["aviation", "delay"]
period = ["2013-01-01", "2013-12-31"]
collected = "Reported by carriers every month."
changed = "Cancelled flights removed; times in local time."
limits = "One city; small carriers are missing."
marking = "CUI//SP-PRVCY"

[terms]
permission = "GRU"
modifiers = ["NCU", "IRB", "TS:12"]

[columns.dep_delay]
about = "Minutes late at departure"
number = { min = -30, max = 180, unit = "min" }

[columns.origin]
category = { values = ["EWR", "JFK", "LGA"] }

[columns.tail_number]
hidden = true
"#;

fn facts() -> RegistrationFacts {
    RegistrationFacts {
        agency: "nih".into(),
        dataset: "flights".into(),
        records: 26_000,
        unit: "record".into(),
        version: 3,
        date: "2026-12-01".into(),
    }
}

fn mistakes(text: &str) -> Vec<String> {
    let error = DatasetCard::from_toml(text, facts()).unwrap_err();
    error.mistakes.iter().map(ToString::to_string).collect()
}

fn edited_card(changes: &[(&str, &str)]) -> String {
    changes.iter().fold(CARD.to_owned(), |text, (from, to)| {
        assert!(text.contains(from), "{from}");
        text.replacen(from, to, 1)
    })
}

#[test]
fn card_round_trips_through_canonical_json_and_toml() {
    let card = DatasetCard::from_toml(CARD, facts()).unwrap();
    let delay = card.columns.get("dep_delay").unwrap();
    let bounds = NumberCard { unit: "min".into(), ..NumberCard::from_bounds(-30.0, 180.0) };
    assert_eq!(delay.number, Some(bounds));
    // Here `min` is the unit, minutes.
    assert_eq!(delay.describe_range(), "min, -30 to 180");
    assert_eq!(card.columns["origin"].describe_range(), "EWR, JFK, LGA");
    assert!(card.columns["tail_number"].hidden);
    let text = card.to_canonical().unwrap();
    assert_eq!(DatasetCard::from_canonical(&text).unwrap(), card);
    // The card round-trips through TOML, and a new version number changes its hash.
    let reparsed = DatasetCard::from_toml(&card.to_toml().unwrap(), facts()).unwrap();
    assert_eq!(reparsed, card);
    let next_version =
        DatasetCard::from_toml(CARD, RegistrationFacts { version: 4, ..facts() }).unwrap();
    let digest = |card: &DatasetCard| card_digest(card.to_canonical().unwrap().as_bytes());
    assert_ne!(digest(&next_version), digest(&card));
    // Domain separation: the same bytes have a different hash as a job manifest.
    assert_ne!(digest(&card), tributary_secagg::hash("tributary/job/v1", &[text.as_bytes()]));
}

#[test]
fn all_card_mistakes_are_reported_together() {
    let text = edited_card(&[
        ("title = \"Departures of 2013\"", "titel = \" \""),
        ("data@nih.example", "data at nih"),
        ("2013-12-31", "2013-02-29"),
        ("\"GRU\"", "\"GRV\""),
        ("\"IRB\"", "\"TS\""),
        ("max = 180", "max = -31"),
        ("\"JFK\"", "\"EWR\""),
        ("hidden = true", "hidden = true\ncategory = { values = [\"a\"] }"),
    ]);
    let expected = [
        "titel: unknown field `titel`, did you mean `title`?",
        "title: is empty",
        "period: must give the first and the last date, in this order, as in [\"2013-01-01\", \"2013-12-31\"]; omit \
         the last date if records are still being added",
        "contact.email: must be an email address such as data@nih.example",
        "terms.permission: unknown code \"GRV\"; did you mean GRU?",
        "terms.modifiers: TS needs a number of months, as in TS:12",
        "terms.modifiers: codes must be distinct",
        "columns.dep_delay.number: min must be less than max, both finite",
        "columns.origin.category.values: values must be distinct",
        "columns.tail_number: set at most one of number, date, category, codes, messages, array, vector, picture and hidden",
    ];
    assert_eq!(mistakes(&text), expected);
}

#[test]
fn missing_field_hides_no_other_error_and_a_card_file_may_not_set_facts() {
    let contact = "contact = { name = \"Data office\", email = \"data@nih.example\" }\n";
    let text = edited_card(&[(contact, ""), ("\"GRU\"", "\"NCU\"")]);
    let found = mistakes(&text);
    assert!(found.iter().any(|line| line == "contact: missing field `contact`"), "{found:#?}");
    assert!(found.iter().any(|line| line.starts_with("terms.permission: ")), "{found:#?}");
    let facts = "[facts]\nagency = \"va\"\ndataset = \"x\"\nrecords = 1\nunit = \"record\"\nversion = 1\n\
                 date = \"2020-01-01\"\n";
    assert_eq!(
        mistakes(&format!("{CARD}{facts}")),
        ["facts: is set automatically: remove it from the file"]
    );
}

#[test]
fn control_and_bidi_characters_are_rejected() {
    for bad in ["a\\u001b[31mb", "a\\nb", "a\\u202eb"] {
        let found = mistakes(&edited_card(&[("three airports", bad)]));
        assert!(found[0].starts_with("description: must be at most 2000 printable"), "{found:?}");
        let found =
            mistakes(&edited_card(&[("[columns.origin]", &format!("[columns.\"{bad}\"]"))]));
        assert!(found[0].starts_with("columns: must be at most 256 printable"), "{found:?}");
    }
}

#[test]
fn received_cards_are_validated_like_card_files() {
    let card = DatasetCard::from_toml(CARD, facts()).unwrap();
    let text = card.to_canonical().unwrap();
    let error_message = |text: &str| DatasetCard::from_canonical(text).unwrap_err().to_string();
    assert!(error_message(&text.replacen(':', ": ", 1)).contains("canonical"));
    assert!(
        error_message(&text.replace("\"version\":3", "\"version\":0")).contains("facts.version")
    );
    assert!(error_message(&text.replace("\"EWR\"", "\"E\\u0007R\"")).contains("columns.origin"));
    assert!(error_message(&text.replace("\"title\"", "\"titel\"")).contains("titel"));
    let facts_range = text.find(",\"facts\"").unwrap()..text.find(",\"keywords\"").unwrap();
    let mut without_facts = text.clone();
    without_facts.replace_range(facts_range, "");
    assert!(error_message(&without_facts).contains("facts.agency"));
}

#[test]
fn oversized_cards_are_rejected() {
    let values: Vec<String> = (0..1000).map(|i| format!("\"{i:0200}\"")).collect();
    let values = format!("[{}]", values.join(","));
    let found = mistakes(&CARD.replace("[\"EWR\", \"JFK\", \"LGA\"]", &values));
    assert!(found.len() == 1 && found[0].contains("at most 131072"), "{found:?}");
    let columns: String = (0..=MAX_COLUMNS).map(|i| format!("[columns.c{i}]\n")).collect();
    assert_eq!(mistakes(&format!("{CARD}{columns}")), ["columns: at most 500 columns are allowed"]);
}

#[test]
fn data_use_ontology_codes_are_described_and_invalid_ones_rejected() {
    let terms = |permission: &str, modifiers: &[&str]| Terms {
        permission: permission.into(),
        modifiers: modifiers.iter().map(|code| (*code).to_owned()).collect(),
    };
    let valid = terms("DS:MONDO:0005148", &["NCU", "TS:12", "GS:US", "COL"]);
    // "together with the agency" describes `COL`: users of the data must collaborate with the agency.
    let words = "research on one disease (MONDO:0005148); no commercial use; for 12 months; only in certain \
                 places (US); together with the agency";
    assert_eq!(valid.describe(), words);
    assert_eq!(valid.uses()[1].term, "DUO:0000046");
    let error_message = |terms: &Terms| {
        let mut found = ErrorCollector::default();
        terms.collect_mistakes(&mut found);
        CardError::ensure_none("card", found).err().map(|error| error.to_string())
    };
    assert_eq!(error_message(&valid), None);
    assert_eq!(error_message(&terms("NRES", &[])), None);
    for bad in [
        terms("NRES", &["NCU"]),
        terms("DS", &[]),
        terms("DS:diabetes", &[]),
        terms("GRU:x", &[]),
        terms("GRU", &["GRU"]),
        terms("GRU", &["TS:soon"]),
        terms("GRU", &["GS:"]),
        terms("GRU", &["NCU", "NCU"]),
        terms("", &[]),
    ] {
        assert!(error_message(&bad).is_some(), "{bad:?}");
    }
}

/// An extension that no release knows.
const UNKNOWN: &str = "extensions.later = { bounds = [0.1, 2], name = 'x' }\n";

/// Marks that extension as critical in a document's canonical JSON.
fn mark_critical(canonical: &str) -> String {
    let mut value: serde_json::Value = serde_json::from_str(canonical).unwrap();
    value["critical"] = serde_json::json!(["later"]);
    tributary_job::canonical_json(&value).unwrap()
}

#[test]
fn card_preserves_extensions_and_has_a_plain_form_unless_one_is_critical() {
    use tributary_job::extensions::plain_form;
    let card =
        DatasetCard::from_toml(&format!("key = 'tail_number'\n{UNKNOWN}{CARD}"), facts()).unwrap();
    let text = card.to_canonical().unwrap();
    assert!(
        text.contains(r#""extensions":{"key":"tail_number","later":{"bounds":[0.1,2],"#),
        "{text}"
    );
    assert_eq!(DatasetCard::from_canonical(&text).unwrap(), card);
    assert_eq!(DatasetCard::from_toml(&card.to_toml().unwrap(), facts()).unwrap(), card);
    let plain = DatasetCard::from_toml(CARD, facts()).unwrap().to_canonical().unwrap();
    assert_eq!(plain_form(&text), plain);

    let critical = mark_critical(&text);
    assert_eq!(plain_form(&critical), critical);
    DatasetCard::from_canonical(&critical.replace(r#"["later"]"#, r#"["key"]"#)).unwrap();
    for (bad, expected) in [
        (critical, "critical extension \"later\""),
        (text.replace(r#""key":"tail_number""#, r#""key":3"#), "\"key\" is malformed"),
        (text.replace("\"x\"", "\"\u{202e}\""), "\"later\" is malformed"),
    ] {
        let error = DatasetCard::from_canonical(&bad).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn published_codebook_hides_its_extensions_from_older_parsers() {
    let file = format!("key = 'tail_number'\n{UNKNOWN}extensions.lines = \"a\\nb\"\n{CARD}");
    assert!(SharedCodebook::from_toml(&file).unwrap_err().to_string().contains("malformed"));
    let file = format!("key = 'tail_number'\n{UNKNOWN}{CARD}");
    let shared = SharedCodebook::from_toml(&file).unwrap();
    let published = shared.to_published().unwrap();
    let visible: toml::Table = published.parse().unwrap();
    assert!(!visible.contains_key("key") && !visible.contains_key("extensions"), "{published}");
    for text in [published, shared.to_toml().unwrap()] {
        assert!(text.contains("later"));
        assert_eq!(SharedCodebook::from_toml(&text).unwrap(), shared);
    }
    let error = SharedCodebook::from_toml(&format!("critical = ['later']\n{file}")).unwrap_err();
    assert!(error.to_string().contains("critical extension"), "{error}");
}

#[test]
fn study_preserves_extensions_unless_one_is_critical() {
    let file = format!(
        "title = 't'\npurpose = 'p'\ndataset = 'd'\nepsilon = 1.0\nuntil = '2030-01-01'\n{UNKNOWN}"
    );
    let asked = StudyRequester { by: "local".into(), on: "2026-01-01".into() };
    let text = Study::from_toml(&file, asked).unwrap().to_canonical().unwrap();
    assert!(!Study::from_canonical(&text).unwrap().extensions.is_empty());
    let error = Study::from_canonical(&mark_critical(&text)).unwrap_err().to_string();
    assert!(error.contains("critical extension"), "{error}");
}

#[test]
fn the_length_of_texts_is_published_where_older_releases_ignore_it() {
    let without = format!("{CARD}[columns.\"the note\"]\n");
    let with = format!("{without}characters = 12000\n");
    let card = DatasetCard::from_toml(&with, facts()).unwrap();
    assert_eq!(card.columns["the note"].describe_range(), "texts of up to 12,000 characters");
    let published = card.to_canonical().unwrap();
    assert_eq!(DatasetCard::from_canonical(&published).unwrap(), card);
    let older = DatasetCard::from_toml(&without, facts()).unwrap().to_canonical().unwrap();
    assert_eq!(tributary_job::extensions::plain_form(&published), older);
    assert!(
        DatasetCard::from_canonical(&published.replace("note\":12000", "other\":12000")).is_err()
    );

    let shared = SharedCodebook::from_toml(&with).unwrap();
    let published = shared.to_published().unwrap();
    assert_eq!(SharedCodebook::from_toml(&published).unwrap(), shared);
    let older = SharedCodebook::from_toml(&without).unwrap().to_published().unwrap();
    assert_eq!(published.split_once('\n').unwrap().1, older);

    assert!(mistakes(&with.replace("12000", "0"))[0].contains("at least 1"));
    assert!(mistakes(&format!("{with}category.values = ['a']"))[0].contains("only to texts"));
}

#[test]
fn lists_of_codes_are_published_where_older_releases_ignore_them() {
    let without = format!("{CARD}[columns.dx]\nmissing = ['not coded']\n");
    for codes in ["{}", r"{ values = ['R21'], pattern = 'R\d+', dots_matter = true }"] {
        let with = format!("{without}codes = {codes}\n");
        let card = DatasetCard::from_toml(&with, facts()).unwrap();
        let published = card.to_canonical().unwrap();
        assert!(card.columns["dx"].codes.is_some());
        assert_eq!(DatasetCard::from_canonical(&published).unwrap(), card);
        let older = DatasetCard::from_toml(&without, facts()).unwrap().to_canonical().unwrap();
        assert_eq!(tributary_job::extensions::plain_form(&published), older);

        let shared = SharedCodebook::from_toml(&with).unwrap();
        let published = shared.to_published().unwrap();
        assert_eq!(SharedCodebook::from_toml(&published).unwrap(), shared);
        assert_eq!(SharedCodebook::from_toml(&shared.to_toml().unwrap()).unwrap(), shared);
        let older = SharedCodebook::from_toml(&without).unwrap().to_published().unwrap();
        assert_eq!(published.split_once('\n').unwrap().1, older);
    }
}

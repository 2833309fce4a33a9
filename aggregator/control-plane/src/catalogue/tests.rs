//! Tests of catalogue search, display and export with sample cards. In the expected output, `min` is the unit of the
//! column `dep_delay`: minutes.

use serde_json::Value;
use tributary_secagg::Identity;
use tributary_store::{ConnectedAgency, Offer, SignedCard};

use super::*;
use crate::fixtures::catalogue::*;
use crate::fixtures::studies::approved;
use crate::studies::{StudyStatus, catalogue_text as text};

/// Creates a catalogue entry with a signed dataset card parsed from `text`, or without a card.
fn entry(agency: &str, dataset: &str, text: Option<&str>) -> Entry {
    let key = Identity::generate().unwrap();
    Entry::from_report(CatalogueEntry {
        manifest_version: MANIFEST_VERSION,
        agency: agency.parse().unwrap(),
        dataset: dataset.parse().unwrap(),
        declared_records: 26_000,
        signing_key: key.verifying_key().0,
        card: text.map(|text| sign_card(&key, &parse_card(text, agency, dataset))),
        away: false,
        untrusted: Vec::new(),
        limits: None,
    })
}

#[test]
fn dataset_search_matches_only_that_agency_and_dataset() {
    let entry = entry("cdc", "flights", None);
    let search_for = |name: &str| CatalogueSearch::parse_dataset(name).unwrap();
    assert!(entry.matches(&search_for("cdc/flights")));
    assert!(!entry.matches(&search_for("va/flights")) && !entry.matches(&search_for("cdc/trains")));
}

fn names(entries: Vec<Entry>) -> Vec<String> {
    entries.iter().map(Entry::name).collect()
}

#[test]
fn search_ranks_title_above_keyword_column_and_description() {
    let card = |title: &str, keyword: &str, column: &str, text: &str| {
        format!(
            "title = \"{title}\"\ndescription = \"{text}\"\nkeywords = [\"{keyword}\"]\n\
             contact = {{ name = \"x\", email = \"a@b.example\" }}\nterms = {{ permission = \"GRU\" }}\n\
             [columns.{column}]\n"
        )
    };
    // Each agency is named after the field of its dataset card that contains "delay".
    let entries = || {
        vec![
            entry("text", "d", Some(&card("a", "b", "c", "Delays of trains"))),
            entry("column", "d", Some(&card("a", "b", "dep_delay", "Trains"))),
            entry("keyword", "d", Some(&card("a", "delay", "c", "x"))),
            entry("title", "d", Some(&card("Delays", "b", "c", "trains"))),
            entry("none", "d", None),
        ]
    };
    let found = |words: &str| names(search::rank_entries(entries(), words));
    assert_eq!(found("delay"), ["title/d", "keyword/d", "column/d", "text/d"]);
    assert_eq!(
        found("DELAY train"),
        ["title/d", "column/d", "text/d"],
        "an entry must match all search terms"
    );
    assert_eq!(found("elay"), [""; 0], "a search term must match the beginning of a word");
    assert_eq!(found("none"), ["none/d"], "a dataset without a card is found by name");
    assert_eq!(found(" ").len(), 5, "a blank search returns all entries");
}

#[test]
fn listing_and_card_show_agencies_terms_and_columns() {
    let entries = [entry("cdc", "flights", Some(CARD)), entry("va", "flights", None)];
    let output = tributary_render::format_sections(&text::search_sections(&entries, "delay", &[]));
    for line in [
        "flights  2 agencies, 52,000 declared records: Departures of 2013\n",
        "  agencies  cdc, va\n",
        "  terms     general research use; no commercial use (cdc)\n",
        "  columns   dep_delay (min, -30 to 180)\n",
    ] {
        assert!(output.contains(line), "{line}{output}");
    }
    // One agency's dataset is never shown under another agency's title.
    let other = CARD.replace("Departures of 2013", "Flights of Virginia");
    let differing_entries =
        [entry("cdc", "flights", Some(CARD)), entry("va", "flights", Some(&other))];
    let output =
        tributary_render::format_sections(&text::search_sections(&differing_entries, "", &[]));
    for line in [
        "flights  2 agencies, 52,000 declared records\n",
        "  title     Departures of 2013 (cdc)\n",
        "  title     Flights of Virginia (va)\n",
    ] {
        assert!(output.contains(line), "{line}{output}");
    }
    assert!(
        text::no_results_message(" ").contains("offers a dataset yet")
            && text::no_results_message("a").contains("fewer words")
    );
    let output = text::card_section(&entries[0]).to_string();
    for line in [
        "cdc/flights: Departures of 2013\n",
        "  period     2013-01-01 to 2013-12-31\n",
        "  terms      GRU NCU: general research use; no commercial use\n",
        "  dep_delay         min, -30 to 180  Minutes late at departure\n",
        "version 3 of 2026-12-01, signed with ",
    ] {
        assert!(output.contains(line), "{line}{output}");
    }
    assert!(
        text::card_section(&entries[1])
            .to_string()
            .contains("26,000 records declared; the agency has published no card")
    );
}

#[test]
fn a_reader_sees_own_studies_beside_the_datasets() {
    // The fixture's study has a third agency, which refused. The other two agencies' approvals expire in 2096, and the
    // study ends in 2999.
    let (entry, own_studies) = (entry("cdc", "flights", Some(CARD)), [approved(&["cdc", "va"])]);
    let access = |own_studies: &[StudyStatus]| text::describe_access(&entry, own_studies);
    assert!(
        access(&[]).unwrap().starts_with("no study yet"),
        "the terms of use have a condition, so a study is needed"
    );
    assert_eq!(
        access(&own_studies).unwrap(),
        "study 777777777777: approved until 2096-10-02 07:06 UTC"
    );
    let output = tributary_render::format_sections(&text::search_sections(
        std::slice::from_ref(&entry),
        "",
        &own_studies,
    ));
    let line = "  access    study 777777777777: approved by 2 of 3; ends 2999-01-01\n";
    assert!(output.contains(line), "{output}");
}

#[test]
fn card_is_valid_only_with_its_agencys_signature() {
    let (key, other) = (Identity::generate().unwrap(), Identity::generate().unwrap());
    let (text, signature) = published_card(&key, "nih", "flights");
    let (dataset_id, public_key) = (("nih", "flights"), key.verifying_key());
    assert!(verify_card(dataset_id, &public_key, &text, &signature).is_ok());
    assert!(verify_card(dataset_id, &other.verifying_key(), &text, &signature).is_err());
    assert!(
        verify_card(("va", "flights"), &public_key, &text, &signature)
            .unwrap_err()
            .contains("nih/flights")
    );
    let changed = String::from_utf8(text).unwrap().replace("2013", "2014").into_bytes();
    assert!(verify_card(dataset_id, &public_key, &changed, &signature).is_err());
    let mut report = entry("nih", "flights", Some(CARD)).report;
    report.card = Some((changed, signature));
    let forged = Entry::from_report(report);
    assert!(forged.is_forged() && forged.card.is_none());
}

#[tokio::test]
async fn search_finds_only_offered_datasets() {
    let key = Identity::generate().unwrap();
    let (_dir, store) = store_with_agency(&key).await;
    let (text, signature) = published_card(&key, "nih", "flights");
    let hash = card_digest(&text).0;
    let offer = |dataset: &str, card| Offer { dataset: dataset.into(), records: 300, card };
    let offers = [offer("flights", Some(hash)), offer("toys", None)];
    store.put_offers("nih", &offers).await.unwrap();
    let card = SignedCard { text: String::from_utf8(text).unwrap(), signature };
    assert!(store.put_card("nih", "flights", &hash, &card).await.unwrap());
    let words = |words: &str| CatalogueSearch::Words(tributary_wire::Text::clipped(words));
    assert_eq!(
        names(find(&View::unrestricted(&store), &words("")).await.unwrap()),
        ["nih/flights", "nih/toys"]
    );
    assert_eq!(
        names(find(&View::unrestricted(&store), &words("airports")).await.unwrap()),
        ["nih/flights"]
    );
    let toys =
        find(&View::unrestricted(&store), &CatalogueSearch::parse_dataset("nih/toys").unwrap())
            .await
            .unwrap();
    // `away` means that the agency's node is disconnected.
    assert!(toys.len() == 1 && toys[0].card.is_none() && toys[0].report.away);
    let session = ConnectedAgency { agency: "nih".into(), since: 1, software: "0.1.0".into() };
    store.change_connected("", &[session], None).await.unwrap();
    assert!(!find(&View::unrestricted(&store), &words("toys")).await.unwrap()[0].report.away);
    let unknown =
        find(&View::unrestricted(&store), &CatalogueSearch::parse_dataset("va/toys").unwrap())
            .await
            .unwrap_err();
    assert!(
        matches!(&unknown, OperationError::Unknown(_, text) if text.contains("va does not offer a dataset"))
    );
}

#[test]
fn dcat_and_croissant_exports_have_the_required_fields() {
    let entries = [entry("nih", "flights", Some(CARD)), entry("va", "flights", None)];
    let catalog = dcat::catalog(&entries, "https://aggregator.example:7443");
    let datasets = catalog["dataset"].as_array().unwrap();
    assert_eq!(
        datasets.len(),
        1,
        "a dataset without a card is omitted, because DCAT requires a contact"
    );
    let dcat_dataset = &datasets[0];
    assert_eq!(dcat_dataset["contactPoint"]["hasEmail"], "mailto:data@nih.example");
    assert_eq!(dcat_dataset["identifier"]["notation"], "nih/flights");
    assert_eq!(dcat_dataset["temporal"][0]["endDate"], "2013-12-31");
    let distribution = &dcat_dataset["distribution"][0];
    assert_eq!(distribution["cuiRestriction"]["cuiBannerMarking"], "CUI//SP-PRVCY");
    let commercial = &distribution["useRestriction"][1]["specificRestriction"];
    assert_eq!(commercial["notation"][0], "DUO:0000046");
    assert!(distribution["accessService"][0]["endpointURL"].is_array());

    let card = entries[0].card.as_ref().unwrap();
    let croissant = croissant::dataset(&entries[0], card);
    assert_eq!(croissant["conformsTo"], "http://mlcommons.org/croissant/1.1");
    assert_eq!(croissant["rai:dataLimitations"], "One city.");
    let fields = croissant["recordSet"][0]["field"].as_array().unwrap();
    let ids: Vec<&Value> = fields.iter().map(|field| &field["@id"]).collect();
    assert_eq!(ids, ["records/dep_delay", "records/origin~20~2F~20airport"]);
    assert_eq!(fields[1]["source"]["extract"]["column"], "origin / airport");
    // `CARD` marks this column as hidden.
    assert!(!croissant.to_string().contains("tail_number"));
}

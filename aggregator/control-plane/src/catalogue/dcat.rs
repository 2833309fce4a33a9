//! Exports the catalogue as JSON in DCAT-US 3.0, the metadata standard for the datasets of United States agencies.
//!
//! Each dataset of an agency is a `Dataset` of its own. Access restrictions are part of its `Distribution`, in the
//! National Archives' vocabulary. Datasets without a dataset card are left out, because DCAT-US requires a contact and
//! only the card has one.

use serde_json::{Value, json};
use tributary_catalogue::DatasetCard;

use super::Entry;

/// The National Archives' term for partly restricted material.
const PARTLY_RESTRICTED: &str = "Restricted - Partly";

const ACCESS_NOTE: &str = "The records stay at the agency. Jobs over them run there if the agency allows them, and only \
                      sums over several agencies leave.";

/// A catalogue of all datasets that have a card. `service` is the aggregator's address.
pub fn catalog(entries: &[Entry], service: &str) -> Value {
    let describe_entry = |entry: &Entry| Some(dataset(entry, entry.card.as_ref()?, service));
    json!({
        "@type": "Catalog",
        "title": "Datasets of a Tributary federation",
        "description": ACCESS_NOTE,
        "conformsTo": {"@type": "Standard", "title": "DCAT-US 3.0"},
        "dataset": entries.iter().filter_map(describe_entry).collect::<Vec<_>>(),
    })
}

/// Returns the DCAT-US description of a dataset.
pub fn dataset(entry: &Entry, card: &DatasetCard, service: &str) -> Value {
    let (agency, name, facts) = (entry.report.agency.as_str(), entry.name(), &card.facts);
    let contact = json!({
        "@type": "Kind",
        "fn": card.contact.name,
        "hasEmail": format!("mailto:{}", card.contact.email),
    });
    let identifier = json!({"@type": "Identifier", "notation": name, "schemaAgency": agency});
    // This sentence gives the version number and the date of the dataset card. The sentence is part of the exported
    // JSON, so its wording must not change.
    let version = format!("The description is number {} of {}.", facts.version, facts.date);
    let mut out = json!({
        "@type": "Dataset",
        "@id": format!("node://{name}"),
        "identifier": identifier,
        "title": card.title,
        "description": card.description,
        "contactPoint": contact,
        "publisher": {"@type": "Organization", "name": agency},
        "accessRights": ACCESS_NOTE,
        "rights": [card.terms.describe()],
        "versionNotes": version,
        "distribution": [distribution(entry, card, &contact, service)],
    });
    let history = [&card.collected, &card.changed];
    let history: Vec<&String> = history.into_iter().filter(|text| !text.is_empty()).collect();
    for (field, value, is_present) in [
        ("keyword", json!(card.keywords), !card.keywords.is_empty()),
        ("temporal", json!([period(&card.period)]), !card.period.is_empty()),
        ("provenance", json!(history), !history.is_empty()),
        ("scopeNote", json!(card.limits), !card.limits.is_empty()),
    ] {
        if is_present && let Some(fields) = out.as_object_mut() {
            fields.insert(field.to_owned(), value);
        }
    }
    out
}

/// Converts a dataset card's period, which is a first day and optionally a last day.
fn period(days: &[String]) -> Value {
    let mut period = json!({"@type": "PeriodOfTime", "startDate": days.first()});
    if let (Some(last), Some(fields)) = (days.get(1), period.as_object_mut()) {
        fields.insert("endDate".to_owned(), json!(last));
    }
    period
}

fn distribution(entry: &Entry, card: &DatasetCard, contact: &Value, service: &str) -> Value {
    let agency = entry.report.agency.as_str();
    // `NRES` is the Data Use Ontology's code for "no restriction".
    let uses = card.terms.uses().into_iter().map(|data_use| {
        json!({
            "@type": "UseRestriction",
            "restrictionStatus": if data_use.code == "NRES" { "Unrestricted" } else { PARTLY_RESTRICTED },
            "specificRestriction": {
                "@type": "Concept",
                "prefLabel": data_use.words,
                "notation": [data_use.term],
                "inScheme": {"@type": "ConceptScheme", "title": "GA4GH Data Use Ontology"},
            },
        })
    });
    let mut out = json!({
        "@type": "Distribution",
        "title": "Jobs over the records",
        "description": format!("{} records, as the agency declares them.", entry.report.declared_records),
        "accessURL": service,
        "accessRestriction": [{
            "@type": "AccessRestriction",
            "restrictionStatus": PARTLY_RESTRICTED,
            "restrictionNote": ACCESS_NOTE,
        }],
        "useRestriction": uses.collect::<Vec<_>>(),
        "accessService": [{
            "@type": "DataService",
            "title": "Aggregator of the federation",
            "endpointURL": [service],
            "contactPoint": [contact],
            "publisher": {"@type": "Agent", "name": agency},
        }],
    });
    // CUI is Controlled Unclassified Information, and POC is the point of contact.
    if card.marking.starts_with("CUI")
        && let Some(fields) = out.as_object_mut()
    {
        let marking = json!({
            "@type": "CUIRestriction",
            "cuiBannerMarking": card.marking,
            "designationIndicator": format!("Controlled by: {agency}; POC: {}", card.contact.email),
        });
        fields.insert("cuiRestriction".to_owned(), marking);
    }
    out
}

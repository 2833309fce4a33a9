//! Describes a dataset as JSON-LD in Croissant 1.1, the metadata format for machine learning datasets.
//!
//! The URL that the description gives for the data file (`node://...`) cannot be opened, because the records stay at
//! the agency. The dataset is therefore marked as live (`isLiveDataset`), for which Croissant requires no content hash.

use serde_json::{Map, Value, json};
use tributary_catalogue::{ColumnCard, DatasetCard};

use super::Entry;

/// Terms that the JSON-LD context maps to the same name in the `cr:` namespace.
const CONTEXT_TERMS: [&str; 29] = [
    "arrayShape",
    "citeAs",
    "column",
    "containedIn",
    "equivalentProperty",
    "extract",
    "field",
    "fileObject",
    "fileProperty",
    "fileSet",
    "format",
    "includes",
    "isArray",
    "isLiveDataset",
    "jsonPath",
    "key",
    "md5",
    "parentField",
    "path",
    "recordSet",
    "references",
    "regex",
    "repeated",
    "replace",
    "samplingRate",
    "separator",
    "source",
    "subField",
    "transform",
];

/// Returns the Croissant description of a dataset.
pub fn dataset(entry: &Entry, card: &DatasetCard) -> Value {
    let (agency, name, facts) = (entry.report.agency.as_str(), entry.name(), &card.facts);
    let address = format!("node://{name}");
    let table_description =
        format!("{} records, which stay at the agency.", entry.report.declared_records);
    let mut out = Map::new();
    let mut put = |field: &str, value: Value| out.insert(field.to_owned(), value);
    put("@context", context());
    put("@type", json!("sc:Dataset"));
    put("conformsTo", json!("http://mlcommons.org/croissant/1.1"));
    put("name", json!(card.title));
    put("description", json!(card.description));
    put("url", json!(address));
    put("creator", json!({"@type": "sc:Organization", "name": agency}));
    put("datePublished", json!(facts.date));
    put("version", json!(format!("{}.0.0", facts.version)));
    put("license", json!(card.terms.describe()));
    // The citation ends with the version number and the date of the dataset card. The citation is part of the exported
    // JSON, so its wording must not change.
    let cite = format!(
        "{agency}: {}. Dataset {name}, card {} of {}.",
        card.title, facts.version, facts.date
    );
    put("citeAs", json!(cite));
    put("isLiveDataset", json!(true));
    put(
        "distribution",
        json!([{
            "@type": "cr:FileObject",
            "@id": "table",
            "name": "table",
            "description": table_description,
            "contentUrl": address,
            // The format is always given as CSV, because jobs see a table regardless of the agency's storage format.
            "encodingFormat": "text/csv",
        }]),
    );
    if !card.keywords.is_empty() {
        put("keywords", json!(card.keywords));
    }
    if let Some(first) = card.period.first() {
        // In an ISO 8601 interval, `..` marks an open end.
        let last = card.period.get(1).map_or("..", String::as_str);
        put("temporalCoverage", json!(format!("{first}/{last}")));
    }
    for (field, text) in [
        ("rai:dataCollection", &card.collected),
        ("rai:dataPreprocessingProtocol", &card.changed),
        ("rai:dataLimitations", &card.limits),
    ] {
        if !text.is_empty() {
            put(field, json!(text));
        }
    }
    let columns = card.columns.iter().filter(|(_, column)| !column.hidden);
    let fields: Vec<Value> = columns.map(|(name, column)| field(name, column)).collect();
    if !fields.is_empty() {
        let records = json!([{
            "@type": "cr:RecordSet", "@id": "records", "name": "records", "field": fields,
        }]);
        put("recordSet", records);
    }
    Value::Object(out)
}

fn field(name: &str, column: &ColumnCard) -> Value {
    let description_parts = [column.about.clone(), column.describe_range()];
    let description_parts: Vec<String> =
        description_parts.into_iter().filter(|text| !text.is_empty()).collect();
    let kind = match (&column.number, &column.date) {
        (Some(_), _) => "sc:Float",
        (None, Some(date)) if date.time => "sc:DateTime",
        (None, Some(_)) => "sc:Date",
        (None, None) => "sc:Text",
    };
    json!({
        "@type": "cr:Field",
        "@id": format!("records/{}", escaped(name)),
        "name": name,
        "description": if description_parts.is_empty() { name.to_owned() } else { description_parts.join("; ") },
        "dataType": kind,
        "source": {"fileObject": {"@id": "table"}, "extract": {"column": name}},
    })
}

/// Escapes a name for use in an identifier. Croissant readers fail on percent-encoding such as `%20`.
fn escaped(name: &str) -> String {
    let escape_byte = |byte: u8| match byte {
        b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' | b'-' | b'.' | b'_' => {
            char::from(byte).to_string()
        }
        other => format!("~{other:02X}"),
    };
    name.bytes().map(escape_byte).collect()
}

fn context() -> Value {
    let namespace_terms =
        CONTEXT_TERMS.iter().map(|term| ((*term).to_owned(), json!(format!("cr:{term}"))));
    let mut context: Map<String, Value> = namespace_terms.collect();
    for (term, value) in [
        ("@language", json!("en")),
        ("@vocab", json!("https://schema.org/")),
        ("sc", json!("https://schema.org/")),
        ("cr", json!("http://mlcommons.org/croissant/")),
        ("rai", json!("http://mlcommons.org/croissant/RAI/")),
        ("dct", json!("http://purl.org/dc/terms/")),
        ("conformsTo", json!("dct:conformsTo")),
        ("data", json!({"@id": "cr:data", "@type": "@json"})),
        ("examples", json!({"@id": "cr:examples", "@type": "@json"})),
        ("dataType", json!({"@id": "cr:dataType", "@type": "@vocab"})),
        ("name", json!({"@container": "@language"})),
        ("description", json!({"@container": "@language"})),
    ] {
        context.insert(term.to_owned(), value);
    }
    Value::Object(context)
}

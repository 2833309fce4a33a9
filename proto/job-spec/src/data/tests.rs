//! Tests of labels, features and persons: TOML and JSON parsing, validation errors, and unchanged serialisation of
//! older jobs.

use super::*;
use tributary_ledger::canonical_json;

const BASIC_DATA: &str = r#"
label = { column = "y", positive = "1", negative = "0" }
features = [
    { kind = "numeric", column = "x", min = 0.0, max = 10.0 },
    { kind = "category", column = "k", values = ["p", "q"] },
]
"#;

fn parse(text: &str) -> Result<DataSpec, String> {
    let spec: DataSpec = toml::from_str(text).map_err(|e| e.to_string())?;
    spec.validate().map_err(|e| e.to_string())?;
    let json = canonical_json(&spec).unwrap();
    assert_eq!(serde_json::from_str::<DataSpec>(&json).unwrap(), spec, "{json}");
    Ok(spec)
}

/// An incomplete label gets an error that shows what to write.
#[test]
fn numeric_count_and_weighted_labels_parse_or_explain_the_error() {
    let labelled = |label: &str| {
        let text = format!("label = {{ column = \"y\"{label} }}\nfeatures = []");
        toml::from_str::<DataSpec>(&text).map_err(|error| error.to_string())
    };
    for (label, wanted) in [
        (", min = 0, max = 250", LabelSpec::number("y", 0.0, 250.0)),
        (", counts = true, max = 40", LabelSpec::count("y", 40.0)),
        (
            ", counts = true, max = 40, exposure = \"days\"",
            LabelSpec { exposure: Some("days".into()), ..LabelSpec::count("y", 40.0) },
        ),
        (
            ", positive = \"1\", class_weights = { 1 = 3 }",
            LabelSpec {
                class_weights: [("1".to_owned(), 3.0)].into(),
                ..LabelSpec::one_versus_rest("y", "1")
            },
        ),
    ] {
        let spec = labelled(label).unwrap();
        assert_eq!((&spec.label, spec.output_width()), (&wanted, 1));
        assert_eq!(spec.numeric_count(), spec.label.standardised().count());
        let json = serde_json::to_string(&spec.label).unwrap();
        assert_eq!(serde_json::from_str::<LabelSpec>(&json).unwrap(), wanted);
    }
    for (label, message) in [
        ("", "Numeric: label = { column = \"y\", min = 0, max = 250 }"),
        (", max = 4", "a numeric label needs both of its public bounds"),
        (", counts = true", "needs a maximum per record"),
        (", counts = true, min = 2, max = 4", "a count label starts at 0"),
        (", min = 0, max = 4, exposure = \"days\"", "needs counts = true"),
        (", positive = \"1\", max = 4", "needs either positive"),
    ] {
        let error = labelled(label).unwrap_err();
        assert!(error.contains(message), "{error}");
    }
    for (label, field) in [
        (LabelSpec::number("y", 4.0, 4.0), "data.label"),
        (LabelSpec::number("y", 0.0, f64::INFINITY), "data.label"),
        (LabelSpec::count("y", 0.0), "data.label.max"),
        (LabelSpec::count("y", 4.5), "data.label.max"),
        (
            LabelSpec { exposure: Some("y".into()), ..LabelSpec::count("y", 4.0) },
            "data.label.exposure",
        ),
    ] {
        assert_eq!(label.validate().unwrap_err().field, field, "{label:?}");
    }
}

#[test]
fn older_data_section_keeps_its_canonical_json() {
    let json = canonical_json(&parse(BASIC_DATA).unwrap()).unwrap();
    assert_eq!(
        json,
        r#"{"features":[{"column":"x","kind":"numeric","max":10.0,"min":0.0,"transform":"identity"},{"column":"k","kind":"category","values":["p","q"]}],"label":{"column":"y","negative":"0","positive":"1"}}"#
    );
}

#[test]
fn label_without_negative_is_one_versus_rest() {
    let text = BASIC_DATA.replace(", negative = \"0\"", "");
    assert_ne!(text, BASIC_DATA);
    let spec = parse(&text).unwrap();
    assert_eq!((&spec.label, spec.output_width()), (&LabelSpec::one_versus_rest("y", "1"), 1));
    assert!(canonical_json(&spec).unwrap().ends_with(r#""label":{"column":"y","positive":"1"}}"#));
    let timed = text.replace("positive = \"1\"", "positive = \"1\", duration = \"months\"");
    assert!(parse(&timed).is_ok());
}

#[test]
fn digits_are_a_block_with_ten_classes_and_no_statistics() {
    let spec = parse(
        r#"
label = { column = "label", classes = ["0","1","2","3","4","5","6","7","8","9"] }
features = [{ kind = "block", prefix = "p", count = 784, min = 0.0, max = 255.0 }]
person_column = "writer"
max_records_per_person = 200
"#,
    )
    .unwrap();
    assert_eq!((spec.input_width(), spec.output_width(), spec.numeric_count()), (784, 10, 0));
    assert_eq!(spec.records_per_person(), 200);
    let columns: Vec<_> = spec.features[0].columns().collect();
    assert_eq!((columns.len(), &*columns[0], &*columns[783]), (784, "p0", "p783"));
}

#[test]
fn only_standardised_features_need_statistics() {
    let text = BASIC_DATA.replace("max = 10.0 }", "max = 10.0, scaling = \"unit\" }");
    let spec = parse(&text).unwrap();
    assert_eq!((spec.input_width(), spec.output_width(), spec.numeric_count()), (3, 1, 0));
    assert_eq!(parse(BASIC_DATA).unwrap().numeric_count(), 1);
    let standard = parse(&text.replace("unit", "standard")).unwrap();
    assert_eq!(
        standard,
        parse(BASIC_DATA).unwrap(),
        "an explicit default must equal an omitted one"
    );
    assert_eq!(
        parse(&format!("person_column = \"who\"\n{BASIC_DATA}")).unwrap().records_per_person(),
        16
    );
}

#[test]
fn invalid_labels_features_and_person_settings_are_rejected() {
    let label = r#"label = { column = "y", positive = "1", negative = "0" }"#;
    let x = r#"{ kind = "numeric", column = "x", min = 0.0, max = 10.0 }"#;
    let many: Vec<String> = (0..5001).map(|i| format!("\"{i}\"")).collect();
    let many = format!(r#"label = {{ column = "y", classes = [{}] }}"#, many.join(","));
    for (from, to, expected) in [
        (label, r#"label = { column = "y" }"#, "specify the label type of column \"y\""),
        (label, r#"label = { column = "y", negative = "1" }"#, "either"),
        (label, r#"label = { column = "y", positive = " " }"#, "is empty"),
        (
            label,
            r#"label = { column = "y", positive = "1", negative = "0", classes = ["a", "b"] }"#,
            "either",
        ),
        (label, r#"label = { column = "y", positive = "1", classes = ["a", "b"] }"#, "either"),
        (label, r#"label = { column = "y", classes = ["a", "b"], other = 1 }"#, "other"),
        (label, r#"label = { column = "y", classes = ["a"] }"#, "between 2"),
        (label, r#"label = { column = "y", classes = ["a", " a"] }"#, "distinct"),
        (label, &many, "5000"),
        (label, r#"label = { column = "y", positive = "1", negative = "1" }"#, "differ"),
        (
            x,
            r#"{ kind = "block", prefix = "p", count = 0, min = 0.0, max = 1.0 }"#,
            "p: needs a count",
        ),
        (
            x,
            r#"{ kind = "block", prefix = "p", count = 3, min = 1.0, max = 1.0 }"#,
            "p: needs finite",
        ),
        (
            x,
            r#"{ kind = "block", prefix = "p", count = 4000000000, min = 0.0, max = 1.0 }"#,
            "160,000",
        ),
        (
            x,
            r#"{ kind = "block", prefix = "p", count = 3, min = 0.0, max = 1.0 }, { kind = "category", column = "p2", values = ["a"] }"#,
            "p2 is listed twice",
        ),
        (
            x,
            r#"{ kind = "block", prefix = "y", count = 1, min = 0.0, max = 1.0 }, { kind = "category", column = "y0", values = ["a"] }"#,
            "y0 is listed twice",
        ),
        (
            x,
            r#"{ kind = "numeric", column = "x", min = 0.0, max = 1.0, scaling = "other" }"#,
            "other",
        ),
        (label, &format!("max_records_per_person = 3\n{label}"), "person_column"),
        (label, &format!("person_column = \"y\"\n{label}"), "cannot be a label or a feature"),
        (label, &format!("person_column = \"k\"\n{label}"), "cannot be a label or a feature"),
        (
            label,
            &format!("person_column = \"w\"\nmax_records_per_person = 0\n{label}"),
            "1 and 256",
        ),
        (
            label,
            &format!("person_column = \"w\"\nmax_records_per_person = 257\n{label}"),
            "1 and 256",
        ),
    ] {
        let text = BASIC_DATA.replace(from, to);
        assert_ne!(text, BASIC_DATA, "{from}");
        let error = parse(&text).unwrap_err();
        assert!(error.contains(expected), "{to}: {error}");
    }
}

/// Expanding a feature block with a long prefix into many column names would exhaust the memory of any party that
/// validates the job.
#[test]
fn long_or_padded_names_are_rejected_before_blocks_are_expanded() {
    let block = |prefix: &str| FeatureSpec::Block {
        prefix: prefix.into(),
        count: 100_000,
        min: 0.0,
        max: 1.0,
    };
    let label = LabelSpec::binary("y", "1", "0");
    let validate_prefix =
        |prefix: &str| DataSpec::new(label.clone(), vec![block(prefix)]).validate();
    assert!(validate_prefix("px").is_ok());
    assert!(validate_prefix(&"a".repeat(3_000_000)).unwrap_err().problem.contains("at most 256"));
    for bad in [" px", "px ", "px\u{a0}"] {
        assert!(validate_prefix(bad).unwrap_err().problem.contains("whitespace"), "{bad:?}");
    }
    let mut spec = DataSpec::new(label.clone(), vec![block("p")]);
    spec.person_column = Some("who ".into());
    assert!(spec.validate().unwrap_err().problem.contains("whitespace"));
    let long = "v".repeat(257);
    let values = FeatureSpec::Category { column: "c".into(), values: vec![long.clone()] };
    assert!(DataSpec::new(label, vec![values]).validate().is_err());
    let classes = LabelSpec::classes("y", ["a".to_owned(), long]);
    assert!(DataSpec::new(classes, vec![block("p")]).validate().is_err());
}

/// The model family decides whether a label is required; see the tests of `family/graph`.
#[test]
fn tabular_data_may_omit_the_label() {
    let label = "label = { column = \"y\", positive = \"1\", negative = \"0\" }\n";
    let spec = parse(&BASIC_DATA.replace(label, "")).unwrap();
    assert!(spec.targets_are_features() && !spec.is_language_model());
    assert_eq!((spec.input_width(), spec.output_width(), spec.numeric_count()), (3, 0, 1));
    assert!(!canonical_json(&spec).unwrap().contains("label"));
    assert!(!parse(BASIC_DATA).unwrap().targets_are_features());
    let job = crate::fixtures::JOB;
    let (before, after) = job.split_once("label = ").unwrap();
    let without = format!("{before}{}", after.split_once('\n').unwrap().1);
    let error = crate::JobSpec::from_toml(&without).unwrap_err().to_string();
    assert_eq!(error, "job specification: data.label: is missing: specify the column to predict");
}

#[test]
fn text_has_a_context_a_tokenizer_and_no_columns() {
    let spec = parse("text = { column = \"t\", context = 64, tokenizer = { kind = \"bytes\" } }");
    let spec = spec.unwrap();
    assert!(spec.is_language_model());
    // The inputs are 64 context tokens and the next token. There is one logit per byte value.
    assert_eq!((spec.input_width(), spec.output_width(), spec.numeric_count()), (65, 256, 0));
    let listed = r#"text = { column = "t", context = 8, tokenizer = { kind = "characters", characters = "ab\n" } }"#;
    assert_eq!(parse(listed).unwrap().output_width(), 4);
    for (text, message) in [
        (listed.replace("ab\\n", "ab"), "must include a line feed"),
        (listed.replace("ab\\n", "aab\\n"), "characters must be distinct"),
        (listed.replace("context = 8", "context = 7"), "between 8 and"),
        (listed.replace("context = 8", "context = 9000"), "between 8 and"),
        (format!("{listed}\nperson_column = \"t\""), "identifies persons"),
        (
            format!(
                "features = [{{ kind = \"block\", prefix = \"p\", count = 1, min = 0.0, max = 1.0 }}]\n{listed}"
            ),
            "remove data.features",
        ),
        (String::new(), "data.label: is missing"),
        ("features = []".into(), "data.label: is missing"),
    ] {
        let error = parse(&text).unwrap_err();
        assert!(error.contains(message), "{text}: {error}");
    }
    let persons = format!("{listed}\nperson_column = \"who\"\nmax_records_per_person = 9");
    assert_eq!(parse(&persons).unwrap().records_per_person(), 9);
}

#[test]
fn time_to_event_label_needs_a_separate_duration_column() {
    let label = r#"{ column = "y", positive = "1", negative = "0", duration = "months" }"#;
    let text = BASIC_DATA.replace(r#"{ column = "y", positive = "1", negative = "0" }"#, label);
    let spec = parse(&text).unwrap();
    assert_eq!(spec.label, LabelSpec::time_to_event("y", "1", "0", "months"));
    assert_eq!(spec.output_width(), 1);
    for (from, to, message) in [
        ("\"months\"", "\"y\"", "already the label column"),
        ("\"months\"", "\"x\"", "x is the duration"),
        ("\"months\"", "\" months\"", "leading or trailing whitespace"),
        ("positive = \"1\", negative = \"0\"", "classes = [\"a\", \"b\"]", "needs a binary label"),
    ] {
        let error = parse(&text.replace(from, to)).unwrap_err();
        assert!(error.contains(message), "{to}: {error}");
    }
    let error = parse(&format!("person_column = \"months\"\n{text}")).unwrap_err();
    assert!(error.contains("identifies persons"), "{error}");
}

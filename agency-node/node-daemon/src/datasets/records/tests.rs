//! Tests that a registered table is read through its mapping. Jobs skip malformed rows, while the checks that the
//! agency's operator runs report them.

use tributary_job::spec::{FeatureSpec, LabelSpec};

use tributary_data::Assets;
use tributary_job::spec::DataSpec;

use super::*;
use crate::state::storage::Source;

const MAPPING: &str = "missing = [\"NA\"]\n[columns.x]\nfrom = \"Wert\"\nscale = 0.5\n\
                       [columns.y]\nfrom = \"krank\"\nvalues = { ja = \"1\", nein = \"0\" }\n";

fn spec() -> DataSpec {
    tributary_job::JobSpec::from_toml(crate::fixtures::JOB).unwrap().data
}

#[test]
fn a_registered_table_is_read_through_its_mapping() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("t.jsonl");
    // Rows 1 and 2 are usable. Row 3 has a label that the mapping lacks, and row 4 is not a JSON object.
    let text = "{\"Wert\":2,\"krank\":\"ja\"}\n{\"Wert\":\"NA\",\"krank\":\"nein\"}\n{\"Wert\":\"?\",\"krank\":\"weiß nicht\"}\n7\n";
    std::fs::write(&path, text).unwrap();
    let source =
        Source { kind: String::new(), mapping: Some(MAPPING.into()), ..Default::default() };
    let row = DatasetRow {
        name: "d".into(),
        path: path.to_str().unwrap().into(),
        declared_records: 10,
        content: None,
        source,
    };
    let records = row.records().unwrap();
    assert_eq!(records.description(), "jsonl, 2 mapped columns");
    let (data, skipped) = records.last_versions().unwrap().load(&spec(), &Assets::none()).unwrap();
    assert_eq!((data.len(), skipped.malformed, skipped.unknown_labels), (2, 1, 1));
    let report = records.last_versions().unwrap().report(&spec()).unwrap();
    assert_eq!((report.rows, report.used), (4, 2));
    assert!(records.check().unwrap_err().to_string().contains("line 4"));
    // The file cannot be read as CSV.
    let csv = Records::new(path, Kind::parse("csv").unwrap(), Some(MAPPING)).unwrap();
    let error = csv.check().unwrap_err().to_string();
    assert!(error.contains("--format jsonl"), "{error}");
}

#[test]
fn invalid_stored_kind_or_mapping_is_an_error() {
    let row = DatasetRow {
        name: "d".into(),
        path: "t.csv".into(),
        declared_records: 10,
        content: None,
        source: Source { kind: "tape".into(), mapping: None, ..Default::default() },
    };
    assert!(row.records().unwrap_err().contains("unknown kind of source \"tape\""));
    let mapping = Some("[columns.x]\nunit = \"ell -> m\"".to_owned());
    let row =
        DatasetRow { source: Source { kind: String::new(), mapping, ..Default::default() }, ..row };
    assert!(row.records().unwrap_err().contains("columns.x"));
}

/// A PNG of one grey pixel.
const PNG: &str = "\
    89504e470d0a1a0a0000000d49484452000000010000000108000000003a7e9b550000000a49444154789c6360070000\
    0900082023c38c0000000049454e44ae426082";

#[test]
fn an_image_that_cannot_be_read_is_named_with_its_cause() {
    let dir = tempfile::tempdir().unwrap();
    let png = hex::decode(PNG).unwrap();
    for (file, bytes) in [("a/1.png", &*png), ("b/2.png", &png), ("b/3.png", b"GIF89a")] {
        let path = dir.path().join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, bytes).unwrap();
    }
    let mapping = "[file]\npicture = { width = 1, height = 1 }";
    let kind = Kind::parse("pictures").unwrap();
    let records = Records::new(dir.path().to_owned(), kind, Some(mapping)).unwrap();
    let found = records.survey().unwrap();
    assert_eq!(
        Vec::from_iter(found.files.unusable.into_values()),
        [("b/3.png".to_owned(), "is neither PNG nor JPEG")]
    );
    assert_eq!(
        records.check_with_row_count(found.rows, 0).unwrap(),
        3,
        "one unreadable image must not fail the check"
    );
    let pixels = FeatureSpec::Block { prefix: "p".into(), count: 1, min: 0.0, max: 255.0 };
    let spec = DataSpec::new(LabelSpec::binary("label", "a", "b"), vec![pixels]);
    let report = records.last_versions().unwrap().report(&spec).unwrap();
    assert_eq!((report.rows, report.skipped.malformed, report.used), (3, 1, 2));
    let problem = report.first_problem.unwrap().to_string();
    assert_eq!(problem, "\"b/3.png\": is neither PNG nor JPEG");
}

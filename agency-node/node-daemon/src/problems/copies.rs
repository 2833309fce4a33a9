//! The problems of a folder that holds a record more than once, where no key shows it.

use tributary_data::mapping::identities::Repeats;
use tributary_data::source::CopiedPair;

use super::problem::{Effect, Problem};
use crate::datasets::records::Records;
use crate::state::storage::DatasetRow;

/// Maximum number of pairs of files that a problem names.
const MAX_NAMED_PAIRS: usize = 10;

/// Finds a transaction log, or else copies. With `has_identity`, the budget protects persons or the dataset has a key.
pub(super) fn find(row: &DatasetRow, records: &Records, has_identity: bool) -> Vec<Problem> {
    let (name, has_files) = (&row.name, records.has_file_per_record());
    let problem = |code, message, remedy| {
        vec![Problem::new(code, name, Effect::FalseEpsilon, message, remedy)]
    };
    if let Some(log) = records.transaction_log() {
        let remedy = format!(
            "{}. Then register that folder with `--shares-budget-with {name}` and withdraw {name}, or move the table away \
             and put the export at {}",
            log.export_advice(),
            row.path
        );
        return problem("transaction_log", log.problem(), remedy);
    }
    // A key that separate records share says nothing about copies.
    let rule = records.mapping().key_rule();
    let key = row.source.key.as_deref();
    let is_shared_key = rule.is_some_and(|rule| rule.repeats == Repeats::Separate);
    let has_identity = has_identity && !(key.is_some() && is_shared_key);
    if has_identity && !has_files {
        return Vec::new();
    }
    let identity = row.source.person.as_deref().or(key).or(records.person_of_pattern());
    // The pass reports a folder that cannot be read.
    let pairs = records.find_copies(identity.filter(|_| has_identity)).unwrap_or_default();
    if pairs.is_empty() {
        return Vec::new();
    }
    let (code, finding, removal) = if has_files {
        let removal = "Remove one file of each pair, and repeat any conversion, or exclude it in the folder's `pattern`";
        ("copied_files", "files have the same text or picture", removal.to_owned())
    } else {
        let removal = format!(
            "Remove the repeated parts, or export parts that do not overlap. If a column identifies the records, \
             `tributary node dataset key {name} --confirm --column COLUMN --repeats versions` counts each once"
        );
        ("shared_rows", "parts of the table share more rows than chance explains", removal)
    };
    let message = format!(
        "{finding}, so these records count more than once and their stated epsilon does not hold: {}",
        list_pairs(&pairs)
    );
    let remedy = format!(
        "{removal}. If they are separate records, set `equal_records_are_separate = true` under [file] of the mapping, which \
         `tributary node dataset map {name}` prints with --show and stores with --mapping FILE"
    );
    problem(code, message, remedy)
}

fn list_pairs(pairs: &[CopiedPair]) -> String {
    let named = pairs.iter().take(MAX_NAMED_PAIRS).map(|[a, b]| format!("{a:?} and {b:?}"));
    let others = pairs.len().saturating_sub(MAX_NAMED_PAIRS);
    let others = (others > 0).then(|| format!("and {others} more"));
    Vec::from_iter(named.chain(others)).join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::storage::Source;

    #[test]
    fn copies_and_a_later_log_are_problems_until_the_remedy_is_followed() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["b.csv", "b (1).csv"] {
            std::fs::write(dir.path().join(name), "age,back\n40,no\n51,yes\n").unwrap();
        }
        let find_with = |settings: &str, has_identity| {
            let mapping = Some(format!("[file]\npattern = '*.csv'\n{settings}"));
            let row = DatasetRow {
                name: "visits".into(),
                path: dir.path().to_str().unwrap().into(),
                declared_records: 10,
                content: None,
                source: Source { kind: "csv".into(), mapping, ..Source::default() },
            };
            find(&row, &row.records().unwrap(), has_identity)
        };
        let found = find_with("", false).remove(0);
        assert_eq!((found.code.as_str(), found.effect), ("shared_rows", Effect::FalseEpsilon));
        assert!(found.message.ends_with(r#""b (1).csv" and "b.csv""#), "{}", found.message);
        let setting = found.remedy.split('`').find(|text| text.contains(" = ")).unwrap();
        assert_eq!(find_with(setting, false), []);
        assert_eq!(find_with("", true), []);
        std::fs::remove_file(dir.path().join("b (1).csv")).unwrap();
        assert_eq!(find_with("", false), []);
        std::fs::create_dir(dir.path().join("_delta_log")).unwrap();
        assert_eq!(find_with(setting, true)[0].code, "transaction_log");
    }
}

//! Identifies what decides a record's side of the held-out split besides its key: the node's secret and, for a database, the parts
//! of the SQL statement that give the key. It depends on no row.

use std::path::Path;

use tributary_secagg::hash;

use super::records::{Kind, postgres};
use crate::engine::SplitOrigin;
use crate::state::storage::DatasetRow;

/// The folder with one empty file for each statement that the daemon has seen, named `ORIGIN-STATEMENT` after the hashes of the parts that
/// give the key and of the whole text. The charges of releases up to 0.7.0 name the latter.
const SEEN_STATEMENTS: &str = "split-origins";

/// Returns the origin of the split by `key`, a column as jobs name it.
pub fn find(data_dir: &Path, row: &DatasetRow, salt: &[u8], key: &str) -> SplitOrigin {
    let (whole, reduced) = hash_statement(row, salt, key);
    let Some(current) = reduced else {
        return SplitOrigin { current: whole, equivalent: Vec::new() };
    };
    let seen = data_dir.join(SEEN_STATEMENTS).read_dir().into_iter().flatten().flatten();
    let seen = seen.filter_map(|entry| {
        Some(entry.file_name().to_str()?.strip_prefix(&current)?.strip_prefix('-')?.to_owned())
    });
    SplitOrigin { equivalent: seen.chain([whole]).collect(), current }
}

/// Notes the present statement, so that charges which name its whole text survive an edit of other columns.
pub(super) fn remember(data_dir: &Path, row: &DatasetRow, salt: &[u8], key: &str) {
    let (whole, Some(reduced)) = hash_statement(row, salt, key) else { return };
    let folder = data_dir.join(SEEN_STATEMENTS);
    let file = folder.join(format!("{reduced}-{whole}"));
    if !file.exists()
        && let Err(error) =
            std::fs::create_dir_all(&folder).and_then(|()| std::fs::write(&file, ""))
    {
        tracing::warn!("cannot write {}: {error}", file.display());
    }
}

/// Hashes the whole statement, which is empty for a file, and the parts that give `key` if they can be told from the others.
fn hash_statement(row: &DatasetRow, salt: &[u8], key: &str) -> (String, Option<String>) {
    let is_database = Kind::parse(&row.source.kind) == Ok(Kind::Postgres);
    let config = is_database.then(|| postgres::Config::load(Path::new(&row.path)).ok()).flatten();
    let statement = config.as_ref().map_or("", |config| &config.query);
    let reduced = config.as_ref().and_then(|config| {
        let [column] = <[String; 1]>::try_from(row.records().ok()?.source_columns(key)).ok()?;
        let parts = postgres::key_source(&config.query, &column)?;
        Some(hash("tributary/split-origin/v2", &[salt, column.as_bytes(), parts.as_bytes()]))
    });
    let whole = hash("tributary/split-origin/v1", &[salt, statement.as_bytes()]);
    (whole.to_string(), reduced.map(|reduced| reduced.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::storage::Source;

    #[test]
    fn charges_of_all_releases_survive_an_added_column_but_not_another_key() {
        let dir = tempfile::tempdir().unwrap();
        let mapping = Some("columns.id.from = 'patient'".to_owned());
        let row = DatasetRow {
            name: "d".into(),
            path: dir.path().join("d.toml").to_str().unwrap().into(),
            declared_records: 10,
            content: None,
            source: Source { kind: "postgres".into(), mapping, ..Source::default() },
        };
        let origin = |query: &str, salt: &[u8]| {
            let config =
                format!("host = 'localhost'\ndatabase = 'd'\nuser = 'u'\nquery = '{query}'");
            std::fs::write(&row.path, config).unwrap();
            find(dir.path(), &row, salt, "id")
        };
        let (first, added) =
            ("SELECT patient, id FROM t", "SELECT age, patient FROM t ORDER BY patient, age");
        let released = hash("tributary/split-origin/v1", &[b"salt", first.as_bytes()]).to_string();
        assert!(!origin(added, b"salt").matches(&released), "the first statement is still unknown");
        let charged = origin(first, b"salt");
        assert!(charged.matches(&released));
        remember(dir.path(), &row, b"salt", "id");
        for named in [&charged.current, &released] {
            assert!(origin(added, b"salt").matches(named));
            assert!(!origin(first, b"other").matches(named));
            for edited in [
                "SELECT pseudonym AS patient, id FROM t",
                "SELECT patient, id FROM u",
                "SELECT patient, id FROM t LIMIT 5",
            ] {
                assert!(!origin(edited, b"salt").matches(named), "{edited}");
            }
        }
    }
}

//! Checks that PostgreSQL accepts every SQL statement in this crate, including those that no other test runs there.

use std::fs;
use std::path::Path;

use tributary_launcher::Postgres;

use crate::Store;
use crate::sql::query;
use crate::testing::{KEY, database};

/// Returns the SQL string literals outside tests, except format strings.
fn statements(folder: &Path) -> Vec<String> {
    let mut sql_statements = Vec::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let name = path.file_name().unwrap().to_str().unwrap();
        if name.contains("test") || ["conformance", "sql", "copy"].contains(&name) {
            continue;
        }
        if path.is_dir() {
            sql_statements.extend(statements(&path));
            continue;
        }
        let source = fs::read_to_string(&path).unwrap();
        let code = source.split("mod tests {").next().unwrap().replace("\\\n", " ");
        let keywords = ["SELECT ", "INSERT ", "UPDATE ", "DELETE ", "WITH "];
        let texts =
            code.split('"').filter(|text| keywords.iter().any(|word| text.starts_with(word)));
        sql_statements.extend(texts.filter(|text| !text.contains('{')).map(str::to_owned));
    }
    sql_statements
}

#[tokio::test]
async fn postgresql_accepts_every_statement() {
    let Some(postgres) = Postgres::shared().unwrap() else { return };
    let store = Store::create(&database(&postgres), Path::new("."), &KEY).await.unwrap();
    let mut sql_statements = statements(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
    assert!(sql_statements.len() > 100, "{}", sql_statements.len());
    // Add one statement that PostgreSQL must reject, to show that this test detects rejections.
    let sqlite_only_statement = "INSERT OR IGNORE INTO own_record VALUES (1, '')";
    sql_statements.push(sqlite_only_statement.to_owned());
    let mut refused = Vec::new();
    for (number, statement) in sql_statements.into_iter().enumerate() {
        let prepare = query(format!("PREPARE statement_{number} AS {statement}"));
        let Err(error) = prepare.execute(&store.pool).await else { continue };
        // Ignore the errors for ambiguous (42P08) or indeterminate (42P18) parameter types. Types come from bound
        // values, which this test lacks.
        if !["42P08", "42P18"].iter().any(|code| error.to_string().contains(code)) {
            refused.push((statement, error.to_string()));
        }
    }
    assert!(matches!(&refused[..], [(only, _)] if only == sqlite_only_statement), "{refused:#?}");
}

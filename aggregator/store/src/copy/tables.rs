//! Reads and writes table rows in batches. The tables are discovered from the schema, so that none can be missed.

use sqlx::sqlite::{SqliteConnectOptions, SqlitePoolOptions};

use crate::model::StoreError;
use crate::schema;
use crate::sql::{Pool, Transaction, Value, query, query_as, query_scalar};

/// Maximum rows per batch.
const MAX_BATCH_ROWS: usize = 64;

/// Maximum bytes per batch, unless a single row is larger.
const MAX_BATCH_BYTES: u64 = 1 << 20;

/// Tables that apply only to this particular database and object store. Copies and backups omit these tables.
pub(super) const LOCAL_TABLES: [&str; 5] =
    ["moved", "outage", "unnamed_object", "object_folder", "object_store"];

/// Tables that describe how large values (round sums and model states) are split into pieces. A copy rebuilds them.
const PIECE_TABLES: [&str; 3] = ["piece", "object", "lost_object"];

/// Columns that hold the first piece of a large value. Those values are copied separately.
const FIRST_PIECES: [(&str, &str); 2] = [("published_sum", "lanes"), ("state", "bytes")];

/// Tables whose rows must keep their insertion order (`rowid`) in a copy.
const ROWID_ORDERED_TABLES: [&str; 2] = ["job", "study"];

/// A table's definition. The table and column names come from the schema, never from external input.
#[derive(Debug)]
pub(super) struct Table {
    pub(super) name: String,
    /// Each column's name and typed NULL, with key columns first.
    pub(super) columns: Vec<(String, Value)>,
    /// Number of leading columns that form the key by which rows are read in order: the primary key, or `rowid`.
    key_column_count: usize,
    /// The column that holds a large value's first piece. It is inserted empty, because large values are copied
    /// separately.
    pub(super) first_piece: Option<&'static str>,
}

/// An SQL condition that selects rows.
#[derive(Debug)]
pub(super) struct Filter {
    pub(super) condition: &'static str,
    /// The values of its placeholders.
    pub(super) values: Vec<Value>,
}

/// Returns the tables to copy, without their large values, with each table after those that its foreign keys reference.
pub(super) async fn without_pieces() -> Result<Vec<Table>, StoreError> {
    from_schema(false).await
}

/// Returns the tables to copy, including the stored pieces of large values.
pub(super) async fn including_pieces() -> Result<Vec<Table>, StoreError> {
    from_schema(true).await
}

async fn from_schema(with_pieces: bool) -> Result<Vec<Table>, StoreError> {
    let memory_database = SqlitePoolOptions::new().max_connections(1);
    let memory_database =
        memory_database.connect_with(SqliteConnectOptions::new().in_memory(true)).await?;
    schema::sqlite_migrator().run(&memory_database).await?;
    let (memory_database, mut tables) = (Pool::Sqlite(memory_database), Vec::new());
    // The pattern excludes the internal tables `sqlite_*` and `_sqlx_migrations`.
    let names = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT GLOB '*sql*_*' ORDER BY rowid";
    for name in query_scalar::<String>(names).fetch_all(&memory_database).await? {
        if LOCAL_TABLES.contains(&name.as_str())
            || (!with_pieces && PIECE_TABLES.contains(&name.as_str()))
        {
            continue;
        }
        let select = "SELECT name, type, pk FROM pragma_table_info($1) ORDER BY pk = 0, pk, cid";
        let column_info = query_as::<(String, String, i64)>(select)
            .bind(&name)
            .fetch_all(&memory_database)
            .await?;
        tables.push(Table::new(name, column_info, with_pieces)?);
    }
    memory_database.close().await;
    Ok(tables)
}

impl Table {
    /// Creates a table's definition from each column's name, type and 1-based position in the primary key (0 for a
    /// column outside the key).
    fn new(
        name: String,
        column_info: Vec<(String, String, i64)>,
        with_pieces: bool,
    ) -> Result<Self, StoreError> {
        let first_piece = FIRST_PIECES
            .iter()
            .find(|(table, _)| *table == name && !with_pieces)
            .map(|(_, column)| *column);
        let (mut columns, mut key_column_count) =
            (Vec::new(), column_info.iter().filter(|column| column.2 > 0).count());
        if ROWID_ORDERED_TABLES.contains(&name.as_str()) {
            (columns, key_column_count) = (vec![("rowid".to_owned(), Value::Integer(None))], 1);
        }
        for (column, kind, _) in column_info {
            let null = match kind.as_str() {
                "TEXT" => Value::Text(None),
                "BLOB" => Value::Bytes(None),
                _ => Value::Integer(None),
            };
            if first_piece != Some(column.as_str()) {
                columns.push((column, null));
            }
        }
        match key_column_count {
            0 => Err(StoreError::Corrupt("the schema: a table has no primary key")),
            _ => Ok(Self { name, columns, key_column_count, first_piece }),
        }
    }

    /// Returns the batch after the key `after`, or the first batch if the key is empty. An empty batch marks the end.
    pub(super) async fn rows(
        &self,
        from: &mut Transaction,
        after: &[Value],
        filter: Option<&Filter>,
    ) -> Result<Vec<Vec<Value>>, StoreError> {
        let (name, key) = (&self.name, self.column_list(self.key_column_count));
        let (condition, values) =
            filter.map_or(("1 = 1", &[][..]), |filter| (filter.condition, &filter.values));
        let after_key = match after.len() {
            0 => String::new(),
            count => format!("AND ({key}) > ({})", placeholders(values.len(), count)),
        };
        let select = |select_list: &str, limit: usize| {
            let select = query(format!(
                "SELECT {select_list} FROM {name} WHERE {condition} {after_key} ORDER BY {key} LIMIT {limit}"
            ));
            select.bind_all([values, after].concat())
        };
        // Read the rows' sizes first, to find how many fit into `MAX_BATCH_BYTES`. The first row is always included.
        let (mut batch_rows, mut bytes) = (0, 0);
        for row in select(&self.row_size_sql(), MAX_BATCH_ROWS).fetch_all(&mut *from).await? {
            bytes += row.try_get::<u64, _>(0)?;
            batch_rows += usize::from(batch_rows == 0 || bytes <= MAX_BATCH_BYTES);
        }
        let mut rows = Vec::new();
        if batch_rows == 0 {
            return Ok(rows);
        }
        for row in select(&self.column_list(self.columns.len()), batch_rows).fetch_all(from).await?
        {
            let mut values = Vec::new();
            for (number, (_, null)) in self.columns.iter().enumerate() {
                let value = row.value(number)?;
                values.push(if value.is_null() { null.clone() } else { value });
            }
            rows.push(values);
        }
        Ok(rows)
    }

    /// Returns a row's key, for [`Table::rows`].
    pub(super) fn key_of(&self, row: &[Value]) -> Vec<Value> {
        row.iter().take(self.key_column_count).cloned().collect()
    }

    pub(super) async fn insert(
        &self,
        to: &mut Transaction,
        rows: Vec<Vec<Value>>,
    ) -> Result<(), StoreError> {
        let first_piece_column =
            self.first_piece.map_or_else(String::new, |column| format!(", {column}"));
        let (mut tuples, mut values) = (Vec::new(), Vec::new());
        for mut row in rows {
            row.extend(self.first_piece.map(|_| Value::Bytes(Some(Vec::new()))));
            tuples.push(format!("({})", placeholders(values.len(), row.len())));
            values.extend(row);
        }
        let (name, columns, tuples) =
            (&self.name, self.column_list(self.columns.len()), tuples.join(", "));
        let insert =
            query(format!("INSERT INTO {name} ({columns}{first_piece_column}) VALUES {tuples}"));
        insert.bind_all(values).execute(to).await.map(drop)
    }

    /// Returns the first `count` column names, separated by commas.
    fn column_list(&self, count: usize) -> String {
        let names: Vec<_> =
            self.columns.iter().take(count).map(|(name, _)| name.as_str()).collect();
        names.join(", ")
    }

    /// Returns an SQL expression for the total size in bytes of a row's text and blob columns.
    fn row_size_sql(&self) -> String {
        let variable_length_columns =
            self.columns.iter().filter(|(_, null)| *null != Value::Integer(None));
        variable_length_columns.fold("0".to_owned(), |sum, (name, _)| {
            format!("{sum} + coalesce(octet_length({name}), 0)")
        })
    }
}

/// Returns `count` placeholders `$n`, numbered from `before + 1`.
fn placeholders(before: usize, count: usize) -> String {
    let numbered: Vec<_> =
        (before + 1..=before + count).map(|number| format!("${number}")).collect();
    numbered.join(", ")
}

//! Stores the list that keeps each person or record in its first period. It is in the state database, so that backups have it
//! and it cannot be lost apart from the budget ledger.
//!
//! Tables are read outside the async runtime, so the list has its own connections. Nothing here leaves the agency.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::{Connection, OpenFlags, Params};
use sqlx::sqlite::SqliteConnection;
use tributary_data::DataError;
use tributary_data::identifier::IdentifierRule;
use tributary_data::mapping::identities::{FirstMonths, Identifier, Settlement};
use tributary_data::periods::Budget;
use tributary_ledger::Entry;

use super::{FILE, StorageError};
use crate::budget_ledger::{BudgetEntry, budget_of};

/// The file whose lock keeps two writers from giving one identifier different months. A database transaction of that length
/// would hold up the budget ledger.
const LOCK_FILE: &str = "first-months.lock";

const BUSY_TIMEOUT: Duration = Duration::from_secs(20);

/// Selects the blocks that bind a dataset (`?1`), given the names of its budget (`?2`).
const SELECT_BLOCKS: &str = "SELECT id, dataset = ?1 AS is_own, dataset, scope FROM first_month WHERE dataset = ?1 \
    OR budget IN (SELECT value FROM json_each(?2)) AND (?1, dataset) NOT IN unrelated_identifiers \
    ORDER BY is_own DESC, id";

/// The list of one dataset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstMonthList {
    data_dir: PathBuf,
    dataset: String,
    is_storing: bool,
}

/// A stored block, without its entries.
struct Block {
    id: i64,
    is_own: bool,
    dataset: String,
    scope: String,
}

type Failure = Box<dyn std::error::Error>;

impl FirstMonthList {
    /// Returns the list as a preview sees it, which stores nothing.
    pub fn new(data_dir: &Path, dataset: &str) -> Self {
        Self { data_dir: data_dir.to_owned(), dataset: dataset.to_owned(), is_storing: false }
    }

    /// Makes each reading store its new identifiers before it returns a row.
    pub fn storing(self) -> Self {
        Self { is_storing: true, ..self }
    }

    /// Whether a job on any dataset of the `budget` may have read identifiers that the list lacks.
    pub(crate) fn has_gap(&self, budget: &Budget) -> Result<bool, DataError> {
        let select = "SELECT EXISTS (SELECT 1 FROM first_month_event WHERE is_gap AND name IN (SELECT value FROM json_each(?2)) \
                      AND id > (SELECT coalesce(max(id), 0) FROM first_month_event WHERE name = ?1 AND NOT is_gap))";
        self.ask(select, (&self.dataset, serde_json::json!(budget.names).to_string()))
    }

    /// Whether the list has no entry.
    pub fn is_empty(&self) -> Result<bool, DataError> {
        let select = "SELECT NOT EXISTS (SELECT 1 FROM first_month WHERE dataset = ?1 AND length(block) > 0)";
        self.ask(select, [&self.dataset])
    }

    /// Returns the identifiers under which the list has been stored.
    pub(crate) fn identifiers(&self) -> Result<Vec<Identifier>, DataError> {
        let blocks = self.with_database(|database| self.find_blocks(database, None))?;
        let scopes = BTreeSet::from_iter(blocks.into_iter().map(|block| block.scope));
        Ok(scopes.iter().filter_map(|scope| Identifier::from_scope(scope)).collect())
    }

    /// Returns why the dataset's identifiers cannot be compared by `rule`, if a list of its `budget` was stored under the other.
    pub fn find_conflict(
        &self,
        rule: IdentifierRule,
        budget: Option<&Budget>,
    ) -> Result<Option<String>, DataError> {
        let blocks = self.with_database(|database| self.find_blocks(database, budget))?;
        Ok(describe_conflict(&blocks, rule))
    }

    /// Whether the identifiers are stated to have nothing to do with those of another dataset.
    pub(crate) fn is_unrelated_to(&self, other: &str) -> Result<bool, DataError> {
        self.ask("SELECT (?1, ?2) IN unrelated_identifiers", (&self.dataset, other))
    }

    /// Records that the list is complete again.
    pub fn close_gap(&self) -> Result<(), DataError> {
        self.change("REPLACE INTO first_month_event (name, is_gap) VALUES (?1, 0)", [&self.dataset])
    }

    /// Records that the identifiers have nothing to do with those of another dataset.
    pub fn state_unrelated_to(&self, other: &str) -> Result<(), DataError> {
        let insert = "INSERT OR IGNORE INTO unrelated_identifiers (dataset, other) VALUES (?1, ?2), (?2, ?1)";
        self.change(insert, (&self.dataset, other))
    }

    /// Deletes all entries.
    pub fn forget(&self) -> Result<(), DataError> {
        self.change("DELETE FROM first_month WHERE dataset = ?1", [&self.dataset])
    }

    fn find_blocks(
        &self,
        database: &Connection,
        budget: Option<&Budget>,
    ) -> Result<Vec<Block>, Failure> {
        let names = serde_json::to_string(budget.map_or(&[][..], |budget| &budget.names))?;
        let mut select = database.prepare(SELECT_BLOCKS)?;
        let blocks = select.query_map((&self.dataset, names), |row| {
            Ok(Block {
                id: row.get(0)?,
                is_own: row.get(1)?,
                dataset: row.get(2)?,
                scope: row.get(3)?,
            })
        })?;
        Ok(blocks.collect::<Result<_, _>>()?)
    }

    fn ask(&self, select: &str, values: impl Params) -> Result<bool, DataError> {
        self.with_database(|database| Ok(database.query_row(select, values, |row| row.get(0))?))
    }

    fn change(&self, statement: &str, values: impl Params) -> Result<(), DataError> {
        self.with_database(|database| {
            let _lock = self.lock()?;
            Ok(database.execute(statement, values).map(drop)?)
        })
    }

    fn lock(&self) -> std::io::Result<std::fs::File> {
        let file = tributary_files::open_private(&self.data_dir.join(LOCK_FILE))?;
        file.lock().map(|()| file)
    }

    fn with_database<T>(
        &self,
        work: impl FnOnce(&mut Connection) -> Result<T, Failure>,
    ) -> Result<T, DataError> {
        let path = self.data_dir.join(FILE);
        let connect_and_work = || {
            let mut database =
                Connection::open_with_flags(&path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
            database.busy_timeout(BUSY_TIMEOUT)?;
            database.execute_batch("PRAGMA synchronous = FULL; PRAGMA secure_delete = ON")?;
            work(&mut database)
        };
        connect_and_work()
            .map_err(|error| DataError::FirstMonths(format!("{}: {error}", path.display())))
    }

    /// Appends a block. An empty one is written too, so that a reading's duration hardly shows whether an identifier is new.
    /// A scope always keeps a block, so no row decides whether it exists.
    fn append(
        &self,
        database: &mut Connection,
        budget: &str,
        scope: &str,
        block: &[u8],
    ) -> rusqlite::Result<()> {
        let transaction = database.transaction()?;
        let delete =
            "DELETE FROM first_month WHERE length(block) = 0 AND dataset = ?1 AND scope = ?2";
        transaction.execute(delete, (&self.dataset, scope))?;
        let insert =
            "INSERT INTO first_month (budget, dataset, scope, block) VALUES (?1, ?2, ?3, ?4)";
        transaction.execute(insert, (budget, &self.dataset, scope, block))?;
        transaction.commit()
    }
}

impl FirstMonths for FirstMonthList {
    fn secret(&self) -> Result<Vec<u8>, DataError> {
        self.with_database(|database| {
            Ok(database.query_row("SELECT bytes FROM salt", [], |row| row.get(0))?)
        })
    }

    fn is_storing(&self) -> bool {
        self.is_storing
    }

    fn settle(
        &self,
        scope: &str,
        budget: Option<&Budget>,
        settlement: &mut Settlement<'_>,
    ) -> Result<(), DataError> {
        self.with_database(|database| {
            let _lock = self.is_storing.then(|| self.lock()).transpose()?;
            let reading = database.transaction()?;
            let blocks = self.find_blocks(&reading, budget)?;
            if let Some(conflict) = describe_conflict(&blocks, rule_of(scope)) {
                return Err(conflict.into());
            }
            for Block { id, is_own, .. } in blocks.into_iter().filter(|block| block.scope == scope)
            {
                let select = "SELECT block FROM first_month WHERE id = ?1";
                let block: Vec<u8> = reading.query_row(select, [id], |row| row.get(0))?;
                settlement.recall(&block, is_own)?;
            }
            reading.finish()?;
            if self.is_storing {
                let budget =
                    budget.and_then(|budget| budget.names.first()).unwrap_or(&self.dataset);
                settlement
                    .new_blocks()
                    .try_for_each(|block| self.append(database, budget, scope, &block))?;
            }
            Ok(())
        })
    }
}

/// Explains why hashes by `rule` would not match those of a block. Empty blocks count, so that no row decides it.
fn describe_conflict(blocks: &[Block], rule: IdentifierRule) -> Option<String> {
    let Block { dataset, .. } = blocks.iter().find(|block| rule_of(&block.scope) != rule)?;
    let (stored, setting) = match rule {
        IdentifierRule::Exact => ("ignore case and leading zeros", false),
        IdentifierRule::Canonical => ("are those of exact identifiers", true),
    };
    Some(format!(
        "the node has stored the first period of each identifier of {dataset}, as hashes that {stored}. Under another rule it \
         would not recognise them, and would give them a second budget. The mapping needs `file.exact_identifiers = {setting}`"
    ))
}

fn rule_of(scope: &str) -> IdentifierRule {
    Identifier::from_scope(scope).map(|identifier| identifier.rule).unwrap_or_default()
}

/// Notes a gap if a ledger entry that a command appends stands for a job's reading. Only a restore or a recovery appends such
/// an entry, so the identifiers of that reading were stored in another database.
pub(super) async fn note_gap(
    connection: &mut SqliteConnection,
    entry: &Entry,
) -> Result<(), StorageError> {
    let query = match BudgetEntry::from_body(&entry.body) {
        Ok(
            BudgetEntry::Charged { dataset, .. }
            | BudgetEntry::Forfeited { dataset, .. }
            | BudgetEntry::Absorbed { dataset, .. },
        ) => sqlx::query("REPLACE INTO first_month_event (name, is_gap) VALUES (?, 1)")
            .bind(budget_of(&dataset).to_owned()),
        Ok(BudgetEntry::WrittenOff { .. }) => {
            sqlx::query("REPLACE INTO first_month_event (name, is_gap) SELECT name, 1 FROM dataset")
        }
        _ => return Ok(()),
    };
    query.execute(connection).await?;
    Ok(())
}

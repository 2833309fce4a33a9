//! Stores the paths, formats and mappings of registered datasets, without interpreting them.

use std::collections::BTreeSet;
use tributary_catalogue::DatasetCard;
use tributary_data::mapping::CardRules;
use tributary_files::Flush;
use tributary_ledger::Entry;

use super::ledger::insert_entry;
use super::{FirstMonthList, Storage, StorageError, to_sql_integer};

/// A registered dataset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatasetRow {
    /// The dataset's name.
    pub name: String,
    /// The absolute path of the dataset's file or folder, whose symbolic links are not resolved.
    pub path: String,
    /// The declared, public record count.
    pub declared_records: u64,
    /// Hash of the records' files at registration, hex; `None` if Tributary 0.1 registered the dataset. The hash never
    /// leaves the agency.
    pub content: Option<String>,
    /// How the dataset's records are read.
    pub source: Source,
}

/// A dataset's source kind, and the mapping that translates the dataset's columns to those that the federation uses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Source {
    /// The name of the source kind, such as `postgres`. Empty if the file name determines the format.
    pub kind: String,
    /// Text of the mapping.
    pub mapping: Option<String>,
    /// The rules by which the dataset's published card reads cells. They are stored with the card.
    pub card_rules: CardRules,
    /// The person column of that card.
    pub person: Option<String>,
    /// The key that the card confirms, unless it has a person column.
    pub key: Option<String>,
    /// What the node remembers of the persons or records, once the dataset is registered.
    pub first_months: Option<FirstMonthList>,
}

impl Storage {
    /// Returns the datasets of which the agency has never said whether a person can have several rows.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn unasked_units(&self) -> Result<BTreeSet<String>, StorageError> {
        let names = sqlx::query_scalar("SELECT dataset FROM unasked_unit").fetch_all(&self.pool);
        Ok(names.await?.into_iter().collect())
    }

    /// Records that the agency has stated a dataset's privacy unit.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn settle_unit(&self, dataset: &str) -> Result<(), StorageError> {
        let delete = sqlx::query("DELETE FROM unasked_unit WHERE dataset = ?").bind(dataset);
        delete.execute(&self.pool).await?;
        Ok(())
    }

    /// Registers a dataset atomically with its budget ledger entry. `entry` is `None` if the ledger already has the
    /// dataset's budget account.
    ///
    /// # Errors
    /// Fails if the name is taken, or on any other database error.
    pub async fn add_dataset(
        &self,
        row: &DatasetRow,
        entry: Option<&Entry>,
    ) -> Result<(), StorageError> {
        let declared = to_sql_integer(row.declared_records, "declared records")?;
        let mut transaction = self.pool.begin().await?;
        let insert = "INSERT INTO dataset (name, path, declared_records, content, source, mapping) \
                      VALUES (?, ?, ?, ?, ?, ?)";
        sqlx::query(insert)
            .bind(&row.name)
            .bind(&row.path)
            .bind(declared)
            .bind(&row.content)
            .bind(&row.source.kind)
            .bind(&row.source.mapping)
            .execute(&mut *transaction)
            .await?;
        if let Some(entry) = entry {
            insert_entry(&mut transaction, entry).await?;
        }
        transaction.commit().await?;
        self.advance_head(entry, Flush::Now).await
    }

    /// Returns the registered datasets, sorted by name.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn datasets(&self) -> Result<Vec<DatasetRow>, StorageError> {
        let select = "SELECT name, path, declared_records, content, source, mapping, card.text FROM dataset \
                      LEFT JOIN card ON card.dataset = name ORDER BY name";
        let rows = sqlx::query_as(select).fetch_all(&self.pool).await?;
        let dataset =
            |(name, path, declared, content, kind, mapping, card): (String, _, i64, _, _, _, _)| {
                let corrupt = |_| StorageError::Corrupt("declared records".into());
                let declared_records = u64::try_from(declared).map_err(corrupt)?;
                let first_months = Some(FirstMonthList::new(&self.data_dir, &name));
                let source = Source { kind, mapping, first_months, ..read_card(card) };
                Ok(DatasetRow { name, path, declared_records, content, source })
            };
        rows.into_iter().map(dataset).collect()
    }
}

/// Returns the parts of a source that a stored card decides. An unreadable card has none, and the engine refuses jobs on its
/// dataset.
fn read_card(text: Option<String>) -> Source {
    let Some(card) = text.and_then(|text| DatasetCard::from_canonical(&text).ok()) else {
        return Source::default();
    };
    let card_rules = CardRules::new(&card.codebook());
    let key = card.key.filter(|_| card.person.is_none());
    Source { card_rules, person: card.person, key, ..Source::default() }
}

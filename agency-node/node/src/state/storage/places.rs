//! Provides the audit log as the source of `[[follow]]` notifications, and stores each target's cursor.

use std::collections::BTreeMap;

use tributary_daemon::follow::{Meaning, Source};
use tributary_ledger::Entry;

use super::{Storage, StorageError, signed};
use crate::state::audit::meaning;

impl Source for Storage {
    async fn length(&self) -> anyhow::Result<u64> {
        let select = sqlx::query_scalar("SELECT coalesce(max(sequence), -1) + 1 FROM audit");
        Ok(select.fetch_one(&self.pool).await.map_err(StorageError::from)?)
    }

    async fn lines(&self, first: u64, most: u32) -> anyhow::Result<Vec<String>> {
        let part = self.audit_part(i64::try_from(first)?, most).await?;
        Ok(part.into_iter().map(|(_, line)| line).collect())
    }

    async fn places(&self) -> anyhow::Result<BTreeMap<String, u64>> {
        let select = sqlx::query_as::<_, (String, u64)>("SELECT target, place FROM follow_place");
        Ok(select.fetch_all(&self.pool).await.map_err(StorageError::from)?.into_iter().collect())
    }

    async fn keep(&self, target: &str, place: Option<u64>) -> anyhow::Result<()> {
        let set = match place {
            None => sqlx::query("DELETE FROM follow_place WHERE target = ?").bind(target),
            Some(place) => {
                let insert = "INSERT OR REPLACE INTO follow_place (target, place) VALUES (?, ?)";
                sqlx::query(insert).bind(target).bind(signed(place, "notification cursor")?)
            }
        };
        set.execute(&self.pool).await.map_err(StorageError::from)?;
        Ok(())
    }

    fn meaning(entry: &Entry) -> Meaning {
        meaning::of(entry)
    }
}

//! Provides the audit log as the source of `[[follow]]` notifications, and stores each notification target's cursor,
//! which is its position in the log.

use std::collections::BTreeMap;

use tributary_daemon::notifications::{EventSummary, Source};
use tributary_ledger::Entry;

use super::{Storage, StorageError, to_sql_integer};
use crate::state::audit::notification_kinds;

impl Source for Storage {
    async fn length(&self) -> anyhow::Result<u64> {
        let select = sqlx::query_scalar("SELECT coalesce(max(sequence), -1) + 1 FROM audit");
        Ok(select.fetch_one(&self.pool).await.map_err(StorageError::from)?)
    }

    async fn lines(&self, first: u64, limit: u32) -> anyhow::Result<Vec<String>> {
        let part = self.audit_range(i64::try_from(first)?, limit).await?;
        Ok(part.into_iter().map(|(_, line)| line).collect())
    }

    async fn cursors(&self) -> anyhow::Result<BTreeMap<String, u64>> {
        let select = sqlx::query_as::<_, (String, u64)>("SELECT target, place FROM follow_place");
        Ok(select.fetch_all(&self.pool).await.map_err(StorageError::from)?.into_iter().collect())
    }

    async fn save_cursor(&self, target: &str, cursor: Option<u64>) -> anyhow::Result<()> {
        let set = match cursor {
            None => sqlx::query("DELETE FROM follow_place WHERE target = ?").bind(target),
            Some(cursor) => {
                let insert = "INSERT OR REPLACE INTO follow_place (target, place) VALUES (?, ?)";
                sqlx::query(insert)
                    .bind(target)
                    .bind(to_sql_integer(cursor, "notification cursor")?)
            }
        };
        set.execute(&self.pool).await.map_err(StorageError::from)?;
        Ok(())
    }

    fn summarize(entry: &Entry) -> EventSummary {
        notification_kinds::classify(entry)
    }

    /// Names the job of a notification by its identifier, because audit events have only its hash.
    async fn complete(&self, entry: &Entry, summary: EventSummary) -> EventSummary {
        let hash = entry.body.get("job").and_then(|job| job.as_str());
        let Some(hash) = hash.filter(|_| summary.kind.is_some()) else { return summary };
        let Ok(Some(identifier)) = self.job_identifier(hash).await else { return summary };
        let short_hash = hash.get(..12).unwrap_or(hash);
        let (by_hash, by_both) =
            (format!("job {short_hash}"), format!("job {identifier} ({short_hash})"));
        EventSummary { text: summary.text.replacen(&by_hash, &by_both, 1), ..summary }
    }
}

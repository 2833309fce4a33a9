//! Keeps the agency's decisions with the ledger's copy, so that an older state of the node cannot undo a refusal.
//!
//! The copy holds the current decisions and the audit log's head. A database whose log lacks that head is older than the
//! copy, however it came back, and adopts the copy's restrictions before it may overwrite them.

mod policy;
mod tables;

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::time::{Duration, SystemTime};

use tributary_files::Flush;
use tributary_ledger::Head;
use tributary_messages::{say, warning};

use self::tables::TABLES;
use super::audit::{Appender, hash_at, log_head};
use super::{Change, Storage, StorageError, consent};
use crate::consent::{Consent, Decision};
use crate::policy::{Policy, RosterTrust};
use crate::state::audit::{Event, describe_account};
use crate::state::ledger_copy::{
    CopiedDecisions, CopyError, CopyProblem, DECISIONS, Decisions, LedgerCopy,
};

impl Storage {
    /// Copies the decisions after a change. The ledger's lock is not needed, so every command can do so.
    ///
    /// # Errors
    /// Fails on database errors. If the copy is unusable, the daemon fails and a command warns.
    pub async fn copy_decisions(&self) -> Result<(), StorageError> {
        let Some(copy) = self.copy() else { return Ok(()) };
        let copied = Box::pin(async {
            let header = copy.read_newest().await?.header;
            if header.is_closed || !self.is_own_key(&header.key.to_string()) {
                self.check_copy(copy, &header).await?;
            }
            self.sync_decisions(copy, false).await
        });
        self.tolerate_copy_error(copied.await)
    }

    /// Adopts any copied decisions that this database lacks, and then brings the copy's decisions up to date.
    ///
    /// # Errors
    /// Fails if the copy is unreachable, or if its decisions are damaged and `repairs` is false.
    pub async fn sync_decisions(
        &self,
        copy: &LedgerCopy,
        repairs: bool,
    ) -> Result<(), StorageError> {
        let identity = self.signer.as_ref().ok_or(StorageError::NoSigner)?;
        let _lock = self.lock_decisions().await.map_err(sqlx::Error::Io)?;
        let copied = match self.copied_decisions(copy).await {
            Err(StorageError::Copy(error @ CopyError { problem: CopyProblem::Damaged(_), .. }))
                if repairs =>
            {
                warning!(
                    "decisions_copy",
                    "{error}. If this node was restored, repeat the decisions since its backup"
                )
                .emit();
                None
            }
            copied => copied?,
        };
        if let Some(copied) = &copied {
            match self.adopt_decisions(copied).await {
                // The daemon does not run with such a log, and the command that recovers it returns here.
                Err(StorageError::AuditHead(_)) if !self.requires_copy => return Ok(()),
                adopted => adopted?,
            }
        }
        // The time precedes the reading and the head follows it, so that neither hides a concurrent change.
        let written = SystemTime::now();
        let mut decisions = self.current_decisions().await?;
        if let Some(copied) = copied {
            decisions.policy = decisions.policy.or_else(|| copied.decisions.policy.clone());
            if decisions == copied.decisions
                && self.is_own_key(&copied.key)
                && self.has_audit_head(&copied.audit).await?
            {
                return Ok(());
            }
            if decisions.policy != copied.decisions.policy {
                self.audit_policy_change().await?;
            }
        }
        let audit = log_head(&mut *self.pool.acquire().await?).await?;
        let at = self.latest_observed_time().await?.unwrap_or_default();
        let key = identity.verifying_key().to_string();
        Ok(copy
            .write_decisions(&CopiedDecisions { key, audit, at, written, decisions }, identity)
            .await?)
    }

    /// Returns a copy's decisions, if it has any. Those under a former signing key are accepted only if this database
    /// knows them already, so they are never adopted.
    ///
    /// # Errors
    /// Fails if they are unreachable, altered or another node's.
    pub async fn copied_decisions(
        &self,
        copy: &LedgerCopy,
    ) -> Result<Option<CopiedDecisions>, StorageError> {
        let Some(mut copied) = copy.read_decisions().await? else { return Ok(None) };
        if !self.is_own_key(&copied.key) {
            if copied.audit.length == 0 || !self.knows(&copied.audit).await? {
                let why = format!("another key has signed {DECISIONS}");
                return Err(copy.error(CopyProblem::Damaged(why)).into());
            }
            copied.decisions.policy = None;
        }
        Ok(Some(copied))
    }

    /// Puts the result of [`Storage::copied_decisions`] in force, unless this database knows it already.
    ///
    /// # Errors
    /// Fails if the database, the audit log or the policy file cannot be written.
    pub async fn adopt_decisions(&self, copied: &CopiedDecisions) -> Result<(), StorageError> {
        if self.knows(&copied.audit).await? {
            return Ok(());
        }
        let mut changes = Vec::from_iter(policy::adopt(self.dir(), copied)?);
        let policy = policy::read(self.dir()).and_then(|text| Policy::parse(&text).ok());
        let admits_unpinned = policy.is_some_and(|policy| policy.roster != RosterTrust::Pinned);
        let mut appender = Appender::lock(self).await?;
        let refusals = missing_refusals(self.consent().await?, copied);
        let mut transaction = self.pool.begin_with("BEGIN IMMEDIATE").await?;
        for table in TABLES {
            let Some(rows) = copied.decisions.tables.get(table.name) else { continue };
            let mut count = 0;
            for statement in table.adopt {
                let query =
                    sqlx::query(*statement).bind(rows).bind(&copied.at).bind(admits_unpinned);
                count += query.execute(&mut *transaction).await?.rows_affected();
            }
            changes.extend((count > 0).then(|| format!("{} ({count})", table.name)));
        }
        for (job, decision) in &refusals {
            consent::apply(&mut transaction, Change::Decide { job, decision }).await?;
        }
        changes.extend((!refusals.is_empty()).then(|| format!("refusal ({})", refusals.len())));
        let changes = if changes.is_empty() { "none".to_owned() } else { changes.join(", ") };
        let outcome = format!("{}; changes: {changes}", adoption_mark(&copied.audit));
        let event = copy_event(outcome);
        appender.append(&mut transaction, &crate::clock::timestamp(), &event).await?;
        transaction.commit().await?;
        say!(
            "the restrictions in the ledger's copy, dated {}, are in force; changes: {changes}",
            copied.at
        );
        appender.finish(Flush::Now)
    }

    /// Moves the audit log's head, which editing the policy file does not, so that an earlier snapshot counts as older.
    async fn audit_policy_change(&self) -> Result<(), StorageError> {
        let mut appender = match Appender::lock(self).await {
            Err(StorageError::AuditHead(_)) if !self.requires_copy => return Ok(()),
            appender => appender?,
        };
        let mut transaction = self.pool.begin_with("BEGIN IMMEDIATE").await?;
        let event = copy_event("the changed policy is copied".to_owned());
        appender.append(&mut transaction, &crate::clock::timestamp(), &event).await?;
        transaction.commit().await?;
        appender.finish(Flush::Now)
    }

    async fn current_decisions(&self) -> Result<Decisions, StorageError> {
        let mut tables = BTreeMap::new();
        for table in TABLES {
            let rows: Vec<String> = sqlx::query_scalar(table.select).fetch_all(&self.pool).await?;
            tables.insert(table.name.to_owned(), format!("[{}]", rows.join(",")));
        }
        let Consent { refusals, approvals, .. } = self.consent().await?;
        let approvals = approvals.into_values().flat_map(BTreeMap::into_values);
        let approvals = approvals.map(|approval| approval.signature).collect();
        let policy = policy::read(self.dir()).filter(|text| Policy::parse(text).is_ok());
        Ok(Decisions { tables, refusals, approvals, policy })
    }

    /// Returns whether this database has written or adopted the decisions that were copied at an audit head.
    async fn knows(&self, head: &Head) -> Result<bool, StorageError> {
        let select = sqlx::query_scalar("SELECT EXISTS (SELECT 1 FROM audit WHERE instr(line, ?))");
        Ok(self.has_audit_head(head).await?
            || select.bind(adoption_mark(head)).fetch_one(&self.pool).await?)
    }

    async fn has_audit_head(&self, head: &Head) -> Result<bool, StorageError> {
        let hash = hash_at(&mut *self.pool.acquire().await?, head.length).await?;
        Ok(head.length == 0 || hash.as_ref() == Some(&head.hash))
    }

    fn is_own_key(&self, key: &str) -> bool {
        self.signer.as_ref().is_some_and(|signer| signer.verifying_key().to_string() == key)
    }

    /// Keeps a process from replacing the copy's decisions with ones that it read earlier.
    async fn lock_decisions(&self) -> std::io::Result<File> {
        let file = tributary_files::open_private(&self.dir().join("decisions.lock"))?;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) => {
                    tokio::time::sleep(Duration::from_millis(20)).await
                }
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
    }
}

fn copy_event(outcome: String) -> Event {
    Event::Operator { command: "budget copy".to_owned(), outcome, by: describe_account() }
}

/// The audit log's words for an adoption. They are stored and searched for: never reword them.
fn adoption_mark(head: &Head) -> String {
    format!("adopted the decisions copied at audit head {}:{}", head.length, head.hash)
}

/// Returns the copied refusals that `own` lacks, and a withdrawal of each approval that no longer stood.
fn missing_refusals(mut own: Consent, copied: &CopiedDecisions) -> Vec<(String, Decision)> {
    let mut missing = Vec::new();
    for (hash, refusal) in &copied.decisions.refusals {
        if own.refusals.get(hash) != Some(refusal) && !own.has_ended(hash) {
            own.decide(hash, refusal.clone());
            missing.push((hash.clone(), refusal.clone()));
        }
    }
    for (hash, mut approvals) in own.approvals {
        approvals.retain(|_, approval| !copied.decisions.approvals.contains(&approval.signature));
        for steward in approvals.into_keys() {
            let (by, at) = ("the ledger's copy".to_owned(), copied.at.clone());
            let reason = "it was revoked or replaced after the backup".to_owned();
            missing.push((hash.clone(), Decision::Withdrawn { steward, by, at, reason }));
        }
    }
    missing
}

#[cfg(test)]
mod tests;

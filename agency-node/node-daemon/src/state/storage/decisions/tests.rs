//! Tests that an older database adopts every restriction in the copy, and no permission.

use std::sync::Arc;

use tributary_secagg::Identity;

use super::*;
use crate::consent::SignedApproval;
use crate::fixtures::steward::{POLICY, node_with_pending_job};
use crate::fixtures::withdrawn;
use crate::state::halt::Halt;
use crate::state::ledger_copy::LedgerCopyConfig;

const AT: &str = "2026-01-01T00:00:00Z";

/// Returns a node whose copy has no decisions yet.
async fn node() -> (tempfile::TempDir, Storage) {
    let (root, dir, _) = node_with_pending_job().await;
    let location = root.path().display().to_string();
    let copy = LedgerCopy::new(LedgerCopyConfig { location, ..Default::default() }, dir.path());
    copy.write(&[], &dir.identity().unwrap(), false).await.unwrap();
    (root, dir.storage().await.unwrap().with_copy(Some(Arc::new(copy))).requiring_copy())
}

/// Returns a second node with the present state of the first, and the same copy.
async fn duplicate(storage: &Storage) -> Storage {
    let folder = storage.dir().with_file_name("older");
    std::fs::create_dir(&folder).unwrap();
    storage.snapshot(&folder.join(crate::state::storage::FILE)).await.unwrap();
    for file in ["audit.head", "policy.toml"] {
        std::fs::copy(storage.dir().join(file), folder.join(file)).unwrap();
    }
    let older = Storage::open(&folder).await.unwrap().with_signer(storage.signer.clone());
    older.with_copy(storage.copy.clone()).requiring_copy()
}

async fn record(storage: &Storage, change: Change<'_>) {
    let event = Event::CertificateEnds { ends: storage.dir().display().to_string() };
    storage.record(AT, &event, change).await.unwrap();
}

/// Registers a steward, pins an agency and approves a job, all with this name.
async fn permit(storage: &Storage, name: &str) {
    let key = Identity::generate().unwrap().verifying_key().to_string();
    for insert in
        ["INSERT INTO steward VALUES (?, ?, '')", "INSERT INTO peer VALUES (?, ?, '', '')"]
    {
        sqlx::query(insert).bind(name).bind(&key).execute(&storage.pool).await.unwrap();
    }
    let approval = SignedApproval { statement: String::new(), signature: key, passkey: None };
    record(storage, Change::Decide { job: name, decision: &Decision::Approved { approval } }).await;
}

#[tokio::test]
async fn older_database_adopts_every_restriction() {
    let (_root, storage) = node().await;
    for name in ["kept", "gone", "alone"] {
        permit(&storage, name).await;
    }
    storage.publish_card("e", 1, "open").await.unwrap();
    let older = duplicate(&storage).await;
    let pending = sqlx::query("INSERT INTO passkey VALUES ('gone', 'f', '', NULL)");
    pending.execute(&older.pool).await.unwrap();
    let text = String::new;
    let revoked = Decision::Revoked { by: text(), at: text(), reason: text(), message: None };
    let alone = Decision::Withdrawn { steward: text(), by: text(), at: text(), reason: text() };
    for change in [
        Change::Withdraw(&withdrawn("d")),
        Change::RemoveSteward("gone"),
        Change::Unpin("gone"),
        Change::Decide { job: "gone", decision: &revoked },
        Change::Decide { job: "unseen", decision: &revoked },
        Change::Decide { job: "alone", decision: &alone },
        Change::Map { dataset: "d", mapping: Some("narrow") },
        Change::Declare { dataset: "d", records: 5 },
    ] {
        record(&storage, change).await;
    }
    std::fs::write(storage.dir().join("policy.toml"), POLICY.replace("1000.0", "1.0")).unwrap();
    storage.retire("e", Some(AT)).await.unwrap();
    storage.publish_card("d", 1, "hidden").await.unwrap();
    storage.withdraw_card("e").await.unwrap();
    storage.set_halt(Some(&Halt::replaced("replaced"))).await.unwrap();
    older.copy_decisions().await.unwrap();
    assert_eq!(
        older.current_decisions().await.unwrap(),
        storage.current_decisions().await.unwrap()
    );
    assert_eq!(older.halt().await.unwrap(), storage.halt().await.unwrap());
    assert!(older.pending_passkeys("gone").await.unwrap().is_empty());
}

#[tokio::test]
async fn copy_grants_nothing_and_keeps_a_later_policy() {
    let (_root, storage) = node().await;
    record(&storage, Change::None).await;
    storage.retire("d", Some(AT)).await.unwrap();
    let older = duplicate(&storage).await;
    permit(&storage, "new").await;
    storage.retire("d", None).await.unwrap();
    let policy = older.dir().join("policy.toml");
    std::fs::write(&policy, POLICY.replace("1000.0", "1.0")).unwrap();
    File::open(policy).unwrap().set_modified(SystemTime::now()).unwrap();
    let before = older.current_decisions().await.unwrap();
    older.copy_decisions().await.unwrap();
    assert_eq!(older.current_decisions().await.unwrap(), before);
}

#[tokio::test]
async fn stale_decisions_are_ignored_and_altered_or_foreign_ones_are_refused() {
    let (root, storage) = node().await;
    let (file, copy) = (root.path().join(DECISIONS), storage.copy().unwrap());
    permit(&storage, "first").await;
    let stale = std::fs::read_to_string(&file).unwrap();
    permit(&storage, "second").await;
    std::fs::write(&file, &stale).unwrap();
    storage.copy_decisions().await.unwrap();
    assert_eq!(storage.stewards().await.unwrap().len(), 2);
    let (other_root, other) = node().await;
    permit(&other, "first").await;
    let foreign = std::fs::read_to_string(other_root.path().join(DECISIONS)).unwrap();
    for text in [String::new(), stale.replace("1000.0", "9000.0"), foreign] {
        std::fs::write(&file, text).unwrap();
        assert!(storage.copy_decisions().await.unwrap_err().to_string().contains("is damaged"));
        storage.sync_decisions(copy, true).await.unwrap();
        storage.copy_decisions().await.unwrap();
    }
}

#[tokio::test]
async fn every_table_is_copied_or_known_to_hold_no_restriction() {
    let (_root, storage) = node().await;
    // `book` and `decision` are copied in forms of their own. An outdated list of first periods is an open problem.
    let others = "book decision anchor audit checkpoint clock counted follow_place job piece request salt study \
                  first_month first_month_event state_file state_file_tag unasked_unit unrelated_identifiers";
    let select = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE '%sql%'";
    let names: Vec<String> = sqlx::query_scalar(select).fetch_all(&storage.pool).await.unwrap();
    for name in names {
        let mut known = TABLES.iter().map(|table| table.name).chain(others.split(' '));
        assert!(
            known.any(|known| known == name),
            "decide whether a restore must keep the rows of {name}"
        );
    }
}

#[tokio::test]
async fn a_snapshot_gets_the_last_valid_policy_although_only_the_file_changed() {
    let (_root, storage) = node().await;
    record(&storage, Change::None).await;
    let (older, tighter) = (duplicate(&storage).await, POLICY.replace("1000.0", "1.0"));
    for text in [&tighter, "a typing error"] {
        std::fs::write(storage.dir().join("policy.toml"), text).unwrap();
        storage.copy_decisions().await.unwrap();
    }
    older.copy_decisions().await.unwrap();
    assert_eq!(policy::read(older.dir()), Some(tighter));
}

//! Tests that a restore brings the budget ledger up to date from an export or the copy, or leaves nothing usable.

use tributary_daemon::data_dir::{archive, restore_marker};
use tributary_ledger::Entry;

use super::reconcile::export_end_warning;
use super::restore::{MARKER, MARKER_WITHOUT_HEAD};
use super::*;
use crate::budget_ledger::{BudgetLedger, BudgetLimit};
use crate::clock::timestamp;
use crate::commands::budget::copy::{self, BucketArgs};
use crate::commands::budget::recover;
use crate::engine::StateChange;
use crate::fixtures::{charge, cost, enrolled_data_dir};
use crate::state::storage::DurableStore as _;
use tributary_job::Operation;

/// Charges job `j` for each uncharged round below `rounds`. Registers the dataset's budget first if necessary.
async fn charge_up_to(dir: &DataDir, rounds: u32) {
    let (storage, identity) = (dir.storage().await.unwrap(), dir.identity().unwrap());
    let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await.unwrap()).unwrap();
    let (at, cost) = (timestamp(), cost(&[(Operation::Training, 20.0, 9)]));
    if ledger.accounts().is_empty() {
        let limit = BudgetLimit::new(8.0, 1e-6).unwrap();
        storage
            .append_ledger_entry(&ledger.register("d", limit, &at, &identity).unwrap())
            .await
            .unwrap();
        let reservation = ledger.reserve("d", "j", &cost, &at, &identity).unwrap().unwrap();
        storage.append_ledger_entry(&reservation).await.unwrap();
    }
    let curve = &cost.releases[&Operation::Training].curve;
    for round in
        (0..rounds).filter(|round| !ledger.is_round_charged("j", *round)).collect::<Vec<_>>()
    {
        let entry = ledger.charge("d", charge("j", round), Some(curve), &at, &identity).unwrap();
        storage.append_ledger_entry(&entry).await.unwrap();
    }
    storage.close().await;
}

async fn status(dir: &DataDir) -> crate::budget_ledger::BudgetStatus {
    let storage = dir.storage().await.unwrap();
    let ledger = storage.ledger_entries().await.unwrap();
    storage.close().await;
    BudgetLedger::replay(&ledger).unwrap().status("d").unwrap()
}

/// Returns a temporary folder, a data directory in it, a backup made after two charges, and restore options that
/// name a ledger export made after five charges.
async fn backup_and_later_export() -> (tempfile::TempDir, DataDir, PathBuf, LaterCharges) {
    let (root, dir) = enrolled_data_dir();
    charge_up_to(&dir, 2).await;
    let (file, export) = (root.path().join("b.tar"), root.path().join("book.jsonl"));
    let contents = create(&dir, &file, true).await.unwrap();
    assert_eq!(contents.files.len(), 3, "database, configuration and signing key");
    charge_up_to(&dir, 5).await;
    let storage = dir.storage().await.unwrap();
    let lines = storage.ledger_lines().await.unwrap();
    storage.close().await;
    std::fs::write(&export, lines.join("\n")).unwrap();
    (root, dir, file, LaterCharges { book: Some(export), ..LaterCharges::default() })
}

/// Copies the directory without its database.
fn without_database(dir: &DataDir, target: &Path) {
    std::fs::create_dir(target).unwrap();
    for file in std::fs::read_dir(dir.path()).unwrap().map(Result::unwrap) {
        if !file.file_name().to_str().unwrap().starts_with(storage::FILE) {
            std::fs::copy(file.path(), target.join(file.file_name())).unwrap();
        }
    }
}

#[tokio::test]
async fn restore_on_a_new_machine_needs_a_ledger_export_or_write_off() {
    let (root, dir, file, newest) = backup_and_later_export().await;
    let before = status(&dir).await;
    let new_dir = root.path().join("new");
    let error =
        restore(&file, &new_dir, None, &LaterCharges::default()).await.unwrap_err().to_string();
    assert!(error.contains("--book") && !new_dir.exists(), "{error}");
    // Restoring with a file that is not an export of this ledger leaves no usable node directory.
    let foreign = root.path().join("foreign.jsonl");
    std::fs::write(&foreign, "{}").unwrap();
    let foreign = LaterCharges { book: Some(foreign), ..LaterCharges::default() };
    let refused_dir = root.path().join("refused");
    restore(&file, &refused_dir, None, &foreign).await.unwrap_err();
    assert!(refused_dir.exists() && !refused_dir.join(storage::FILE).exists());

    restore(&file, &new_dir, None, &newest).await.unwrap();
    let dir = DataDir::open(&new_dir).unwrap();
    let after = status(&dir).await;
    // The job may have continued after the export, so all of its reservation is charged.
    assert!(before.spent < before.committed);
    assert_eq!((after.spent, after.committed), (before.committed, before.committed));
    let storage = dir.storage().await.unwrap();
    storage.check_audit().await.unwrap();
    assert!(BudgetLedger::replay(&storage.ledger_entries().await.unwrap()).unwrap().is_closed("j"));
    // The new head file must not make the same export count as complete.
    recover::recover_from(&dir, &storage, newest.book.as_ref().unwrap()).await.unwrap_err();
    storage.close().await;
    assert_eq!(status(&dir).await.spent, before.committed);

    let written_off_dir = root.path().join("written-off");
    let write_off = LaterCharges { write_off: true, ..LaterCharges::default() };
    restore(&file, &written_off_dir, None, &write_off).await.unwrap();
    assert!(status(&DataDir::open(&written_off_dir).unwrap()).await.written_off);
}

#[tokio::test]
async fn interrupted_restore_blocks_the_directory_until_it_is_repeated() {
    let (root, dir, file, newest) = backup_and_later_export().await;
    let before = status(&dir).await;
    let head =
        crate::state::ledger_head::LedgerHeadFile::in_dir(dir.path()).read().unwrap().unwrap();
    for (name, has_head, is_late) in
        [("a", false, false), ("b", false, true), ("c", true, false), ("d", true, true)]
    {
        let target = root.path().join(name);
        if has_head {
            without_database(&dir, &target);
        }
        // A restore was killed after it unpacked the backup, or just before its end. By then it has moved the head file
        // beyond the export.
        if is_late {
            restore(&file, &target, None, &newest).await.unwrap();
        } else {
            archive::restore(&file, &target, &backup_files(&target), None).unwrap();
        }
        let text = format!("{MARKER}{}:{}\n", head.length, head.hash);
        let text = if has_head { &text } else { MARKER_WITHOUT_HEAD };
        std::fs::write(target.join(restore_marker::FILE), text).unwrap();
        assert!(DataDir::open(&target).unwrap_err().to_string().contains("did not finish"));
        if !has_head {
            // The head file that the interrupted restore wrote proves nothing.
            restore(&file, &target, None, &LaterCharges::default()).await.unwrap_err();
            DataDir::open(&target).unwrap_err();
        }
        restore(&file, &target, None, &newest).await.unwrap();
        let restored = DataDir::open(&target).unwrap();
        assert_eq!(
            status(&restored).await.spent,
            if has_head { before.spent } else { before.committed }
        );
        let storage = restored.storage().await.unwrap();
        storage.check_audit().await.unwrap();
        let log = storage.audit_lines().await.unwrap().concat();
        assert!(log.contains("interrupted, and begun again") && log.contains("put back"));
    }
}

#[tokio::test]
async fn restore_locks_a_new_directory_and_leaves_no_database_if_a_job_cannot_be_ended() {
    use sqlx::Connection as _;
    let (root, dir) = enrolled_data_dir();
    charge_up_to(&dir, 2).await;
    let storage = dir.storage().await.unwrap();
    let job = tributary_job::JobHash::from_canonical(b"{}").to_string();
    let accepted = StateChange::Accepted { entry: None, job, manifest: "{}".into() };
    storage.persist(&accepted).await.unwrap();
    storage.close().await;
    let options = sqlx::sqlite::SqliteConnectOptions::new().filename(dir.database());
    let mut database = sqlx::SqliteConnection::connect_with(&options).await.unwrap();
    let disk_full = "CREATE TRIGGER full BEFORE UPDATE ON job WHEN NEW.outcome IS NOT NULL \
                     BEGIN SELECT RAISE(ABORT, 'no space'); END";
    sqlx::query(disk_full).execute(&mut database).await.unwrap();
    database.close().await.unwrap();
    let file = root.path().join("b.tar");
    create(&dir, &file, true).await.unwrap();
    let [new, with_head] = ["new", "with-head"].map(|name| root.path().join(name));
    without_database(&dir, &with_head);
    for target in [new, with_head] {
        let write_off = LaterCharges { write_off: true, ..LaterCharges::default() };
        let error = restore(&file, &target, None, &write_off).await.unwrap_err();
        assert!(format!("{error:#}").contains("no space"), "{error:#}");
        assert!(!target.join(storage::FILE).exists());
        let holder = std::fs::read_to_string(target.join(crate::state::lock::FILE)).unwrap();
        assert!(holder.contains("backup restore"), "{holder}");
    }
}

#[tokio::test]
async fn recovery_without_a_head_file_charges_the_reservations_of_open_jobs() {
    let (root, dir, file, newest) = backup_and_later_export().await;
    let target = root.path().join("old-database");
    archive::restore(&file, &target, &backup_files(&target), None).unwrap();
    let old = DataDir::open(&target).unwrap();
    let storage = old.storage_unchecked().await.unwrap();
    recover::recover_from(&old, &storage, &newest.book.unwrap()).await.unwrap();
    storage.close().await;
    assert_eq!(status(&old).await.spent, status(&dir).await.committed);
}

#[tokio::test]
async fn newer_export_after_a_restore_needs_another_restore() {
    let (root, dir, file, stale) = backup_and_later_export().await;
    let (first, newer) = (root.path().join("first"), root.path().join("newer.jsonl"));
    restore(&file, &first, None, &stale).await.unwrap();
    charge_up_to(&dir, 7).await;
    let lines = dir.storage().await.unwrap().ledger_lines().await.unwrap();
    std::fs::write(&newer, lines.join("\n")).unwrap();
    let restored = DataDir::open(&first).unwrap();
    let error = recover::recover_from(&restored, &restored.storage().await.unwrap(), &newer)
        .await
        .unwrap_err();
    assert!(error.to_string().contains("Restore the backup again"), "{error}");

    let (second, newer) =
        (root.path().join("second"), LaterCharges { book: Some(newer), ..LaterCharges::default() });
    restore(&file, &second, None, &newer).await.unwrap();
    assert_eq!(status(&DataDir::open(&second).unwrap()).await.spent, status(&dir).await.committed);
}

async fn start_copy(dir: &DataDir, folder: &Path) {
    let settings = BucketArgs::default().settings(folder.to_str().unwrap(), None).unwrap();
    copy::start(dir, settings).await.unwrap();
}

fn from_copy(folder: &Path) -> LaterCharges {
    LaterCharges { ledger_copy: Some(folder.display().to_string()), ..LaterCharges::default() }
}

#[tokio::test]
async fn old_backup_and_the_copy_restore_every_charge_and_the_copy_continues() {
    let (root, dir, file, _) = backup_and_later_export().await;
    let folder = root.path().join("copy");
    start_copy(&dir, &folder).await;
    charge_up_to(&dir, 7).await;
    let (before, target) = (status(&dir).await, root.path().join("new"));
    restore(&file, &target, None, &from_copy(&folder)).await.unwrap();
    let restored = DataDir::open(&target).unwrap();
    let after = status(&restored).await;
    assert!(!after.written_off && after.spent < after.committed, "the job keeps its reservation");
    assert_eq!((after.spent, after.committed), (before.spent, before.committed));
    // The backup predates the setting.
    let storage = restored.storage().await.unwrap();
    storage.update_copy().await.unwrap();
    let copied = storage.copy().unwrap().read_all().await.unwrap();
    assert_eq!(copied.lines, storage.ledger_lines().await.unwrap());
}

#[tokio::test]
async fn stale_truncated_closed_or_foreign_copy_restores_nothing() {
    let (root, dir, file, _) = backup_and_later_export().await;
    let path = |name: &str| root.path().join(name);
    let duplicate = |name: &str, change: fn(&str) -> &str| {
        let text = std::fs::read_to_string(path("copy/newest.jsonl")).unwrap();
        std::fs::create_dir(path(name)).unwrap();
        std::fs::write(path(name).join("newest.jsonl"), change(&text)).unwrap();
    };
    start_copy(&dir, &path("closed")).await;
    start_copy(&dir, &path("copy")).await;
    duplicate("stale", |text| text);
    let named_copy = path("named.tar");
    create(&dir, &named_copy, true).await.unwrap();
    charge_up_to(&dir, 7).await;
    duplicate("truncated", |text| text.trim_end().rsplit_once('\n').unwrap().0);
    let (_other_root, other) = enrolled_data_dir();
    charge_up_to(&other, 9).await;
    start_copy(&other, &path("foreign")).await;
    let target = path("new");
    for (backup, name, expected) in [
        (&file, "truncated", "8 of its 9 entries"),
        (&file, "closed", "turned off or moved"),
        (&file, "absent", "is not there"),
        (&named_copy, "stale", "the ledger once had 9"),
        (&file, "foreign", "belongs to another node"),
    ] {
        let error = restore(backup, &target, None, &from_copy(&path(name))).await.unwrap_err();
        assert!(format!("{error:#}").contains(expected), "{error:#}");
        assert!(!target.join(storage::FILE).exists());
    }
    // The head file reveals a stale copy even if the newest one is gone.
    without_database(&dir, &path("with-head"));
    std::fs::remove_dir_all(path("copy")).unwrap();
    let stale = from_copy(&path("stale"));
    let error = restore(&file, &path("with-head"), None, &stale).await.unwrap_err();
    assert!(error.to_string().contains("the ledger once had 9"), "{error}");
    // So does a backup that is newer than the copy.
    create(&dir, &path("late.tar"), true).await.unwrap();
    let error = restore(&path("late.tar"), &path("late"), None, &stale).await.unwrap_err();
    assert!(format!("{error:#}").contains("older than this database"), "{error:#}");
}

#[tokio::test]
async fn restore_warns_about_jobs_after_the_end_of_the_export() {
    let (_root, _dir, _file, newest) = backup_and_later_export().await;
    let export = std::fs::read_to_string(newest.book.unwrap()).unwrap();
    let lines: Vec<String> = export.lines().map(str::to_owned).collect();
    let last: Entry = serde_json::from_str(&lines[lines.len() - 1]).unwrap();
    let warning = export_end_warning(&lines).unwrap();
    let end_warning = format!("ends with entry {}, dated {}.", lines.len(), last.at);
    assert!(warning.contains(&end_warning) && warning.contains("--write-off"), "{warning}");
    assert!(export_end_warning(&["{}".to_owned()]).is_err());
}

#[tokio::test]
async fn ledger_behind_its_head_file_is_refused_until_recovered() {
    let (root, dir, file, newest) = backup_and_later_export().await;
    let before = status(&dir).await.spent;
    let overwrite_error = restore(&file, dir.path(), None, &newest).await.unwrap_err().to_string();
    assert!(overwrite_error.contains("nothing was changed"), "{overwrite_error}");
    let (without_export, with_export) =
        (root.path().join("without-export"), root.path().join("with-export"));
    without_database(&dir, &without_export);
    restore(&file, &without_export, None, &LaterCharges::default()).await.unwrap();
    let refused = DataDir::open(&without_export).unwrap().storage().await.unwrap_err();
    let refused = format!("{refused:#}");
    assert!(refused.contains("newer charges are missing"), "{refused}");
    without_database(&dir, &with_export);
    restore(&file, &with_export, None, &newest).await.unwrap();
    assert_eq!(status(&DataDir::open(&with_export).unwrap()).await.spent, before);
}

#[tokio::test]
async fn latest_database_stays_usable_after_an_unreconciled_restore() {
    let (root, dir, file, _) = backup_and_later_export().await;
    let (holding_dir, old_export) = (root.path().join("aside"), root.path().join("old.jsonl"));
    let move_state = |from: &Path, to: &Path| {
        std::fs::create_dir_all(to).unwrap();
        for file in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
            if file.file_name().to_str().unwrap().starts_with(storage::FILE) {
                std::fs::rename(file.path(), to.join(file.file_name())).unwrap();
            }
        }
    };
    let storage = dir.storage().await.unwrap();
    std::fs::write(&old_export, storage.ledger_lines().await.unwrap()[..2].join("\n")).unwrap();
    storage.close().await;
    for export in [None, Some(old_export)] {
        move_state(dir.path(), &holding_dir);
        let is_refused = export.is_some();
        let later_charges = LaterCharges { book: export, ..LaterCharges::default() };
        let restored = restore(&file, dir.path(), None, &later_charges).await;
        assert_eq!(restored.is_err(), is_refused);
        let file_exists =
            |suffix: &str| dir.path().join(format!("{}{suffix}", storage::FILE)).exists();
        assert_eq!(["", "-wal", "-shm"].map(file_exists), [true, false, false]);
        assert!(dir.storage().await.is_err());
        move_state(dir.path(), &root.path().join("restored"));
        move_state(&holding_dir, dir.path());
        let storage = dir.storage().await.unwrap();
        storage.check_audit().await.unwrap();
        storage.close().await;
    }
}

#[tokio::test]
async fn backup_omits_job_keys() {
    let (root, dir) = enrolled_data_dir();
    let storage = dir.storage().await.unwrap();
    let (job, secret) = ("j".to_owned(), b"an epoch's secret key".to_vec());
    let accepted = StateChange::Accepted { entry: None, job: job.clone(), manifest: "{}".into() };
    storage.persist(&accepted).await.unwrap();
    let epoch_secret = crate::engine::Secret(secret.clone().into());
    storage.persist(&StateChange::Epoch { job, secret: epoch_secret }).await.unwrap();
    let file = root.path().join("b.tar");
    create(&dir, &file, true).await.unwrap();
    let bytes = std::fs::read(&file).unwrap();
    assert!(!bytes.windows(secret.len()).any(|window| window == secret));
    assert!(
        bytes.windows(5).any(|window| window == b"audit"),
        "the backup contains the rest of the database"
    );
}

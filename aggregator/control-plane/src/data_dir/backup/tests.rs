//! Making and restoring backups of a data directory.

use std::fs;

use super::*;

/// Creates a data directory whose database has one job. Each file except the database contains its own name.
async fn populated_data_dir(path: &Path) -> DataDir {
    let dir = DataDir::new_unchecked(path);
    fs::create_dir_all(path).unwrap();
    for part in parts(&dir, false).iter().filter(|part| part.name != "aggregator.db") {
        tributary_files::save(&part.path, part.name.as_bytes(), part.secret).unwrap();
    }
    let store = dir.new_store(&Default::default()).await.unwrap();
    store.submit("j", "n", "spec", "local", 5, None).await.unwrap();
    store.close().await;
    dir
}

async fn job_count(dir: &DataDir) -> usize {
    dir.store().await.unwrap().jobs().await.unwrap().len()
}

#[tokio::test]
async fn backup_round_trips_without_overwriting_files() {
    let root = tempfile::tempdir().unwrap();
    let dir = populated_data_dir(&root.path().join("a")).await;
    let file = root.path().join("b.tar");
    let contents = create(&dir, (&file, None), true, 7).await.unwrap().contents;
    assert_eq!((contents.keys, contents.files.len()), (true, 8));
    assert!(
        create(&dir, (&file, None), true, 7).await.unwrap_err().to_string().contains("already")
    );
    // Restoring into the original directory fails, because it still has its database.
    assert!(restore(&file, &dir, None).await.unwrap_err().to_string().contains("move that file"));
    let restored_dir = DataDir::new_unchecked(&root.path().join("new"));
    assert_eq!(restore(&file, &restored_dir, None).await.unwrap(), contents);
    assert_eq!(job_count(&restored_dir).await, 1);
    assert_eq!(*tributary_files::read_secret(&restored_dir.ca_key()).unwrap(), "ca-key.pem");
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 3, "no staging folder remains");
}

#[tokio::test]
async fn restoring_a_keyless_backup_requires_a_key_folder() {
    let root = tempfile::tempdir().unwrap();
    let dir = populated_data_dir(&root.path().join("a")).await;
    let file = root.path().join("b.tar");
    create(&dir, (&file, None), false, 7).await.unwrap();
    assert!(!fs::read(&file).unwrap().windows(10).any(|w| w == b"ca-key.pem"));
    let restored_dir = DataDir::new_unchecked(&root.path().join("new"));
    let error = restore(&file, &restored_dir, None).await.unwrap_err().to_string();
    assert!(error.contains("--keys") && !restored_dir.path().exists(), "{error}");
    restore(&file, &restored_dir, Some(dir.path())).await.unwrap();
    assert_eq!(job_count(&restored_dir).await, 1);
    // Restoring into a directory whose certificate authority differs from the backup's fails.
    let other = populated_data_dir(&root.path().join("other")).await;
    fs::remove_file(other.database()).unwrap();
    fs::write(other.path().join("ca.pem"), "another").unwrap();
    let error = restore(&file, &other, None).await.unwrap_err().to_string();
    assert!(error.contains("differs from the backup"), "{error}");
}

#[tokio::test]
async fn a_damaged_backup_changes_nothing() {
    let root = tempfile::tempdir().unwrap();
    let dir = populated_data_dir(&root.path().join("a")).await;
    let file = root.path().join("b.tar");
    create(&dir, (&file, None), true, 7).await.unwrap();
    let intact_bytes = fs::read(&file).unwrap();
    // Corrupt the archived database: `spec` is the text of the job that `populated_data_dir` submits.
    let at = intact_bytes.windows(4).rposition(|w| w == b"spec").unwrap();
    let mut flipped = intact_bytes.clone();
    flipped[at] ^= 1;
    for damaged_bytes in [&flipped[..], &intact_bytes[..intact_bytes.len() / 2], b"no archive", b""]
    {
        fs::write(&file, damaged_bytes).unwrap();
        let restored_dir = DataDir::new_unchecked(&root.path().join("new"));
        let error = format!("{:#}", restore(&file, &restored_dir, None).await.unwrap_err());
        assert!(error.contains("damaged") && !restored_dir.path().exists(), "{error}");
    }
}

/// Submits a job and creates a backup in `folder`, using the newest backup there as the base of an incremental backup.
async fn next_backup(dir: &DataDir, folder: &Path, number: i64) -> CreatedBackup {
    let store = dir.store().await.unwrap();
    store.submit(&format!("j{number}"), "n", "spec", "local", 5, None).await.unwrap();
    store.close().await;
    let file = folder.join(format!("{number}.tar"));
    create(dir, (&file, Some(folder)), true, number).await.unwrap()
}

#[tokio::test]
async fn backup_chain_restores_from_its_newest_file_and_a_broken_chain_is_not_extended() {
    let root = tempfile::tempdir().unwrap();
    let path_of = |name: &str| root.path().join(name);
    let dir = populated_data_dir(&path_of("a")).await;
    fs::create_dir(path_of("backups")).unwrap();
    assert!(next_backup(&dir, &path_of("backups"), 1).await.why_full.is_some());
    for number in [2, 3] {
        let base = next_backup(&dir, &path_of("backups"), number).await.base;
        assert_eq!(base, Some(path_of(&format!("backups/{}.tar", number - 1))));
    }
    fs::rename(path_of("backups"), path_of("moved")).unwrap();
    fs::rename(path_of("moved/1.tar"), path_of("moved/renamed")).unwrap();
    assert_eq!(verify(&path_of("moved/3.tar")).unwrap().len(), 3);
    // Each case is a backup and its number of jobs: the initial job, and one more for each backup so far.
    for (name, count) in [("2", 3), ("3", 4)] {
        let restored_dir = DataDir::new_unchecked(&path_of(name));
        restore(&path_of(&format!("moved/{name}.tar")), &restored_dir, None).await.unwrap();
        assert_eq!(job_count(&restored_dir).await, count);
    }
    let error = restore(&path_of("moved/3.tar"), &dir, None).await.unwrap_err().to_string();
    assert!(error.contains("move that file"), "{error}");

    let (intact_bytes, restored_dir) =
        (fs::read(path_of("moved/2.tar")).unwrap(), DataDir::new_unchecked(&path_of("new")));
    let mut flipped = intact_bytes.clone();
    flipped[intact_bytes.len() / 2] ^= 1;
    for damaged_bytes in [&flipped[..], &intact_bytes[..intact_bytes.len() / 2]] {
        fs::write(path_of("moved/2.tar"), damaged_bytes).unwrap();
        verify(&path_of("moved/3.tar")).unwrap_err();
        let error =
            restore(&path_of("moved/3.tar"), &restored_dir, None).await.unwrap_err().to_string();
        assert!(error.contains("2.tar") && !restored_dir.path().exists(), "{error}");
    }
    let full = next_backup(&dir, &path_of("moved"), 4).await;
    assert!(full.base.is_none() && full.why_full.unwrap().contains("2.tar"));
}

#[tokio::test]
async fn a_changed_byte_anywhere_in_the_chain_leads_to_a_full_backup() {
    for damaged in ["1.tar", "2.tar"] {
        let root = tempfile::tempdir().unwrap();
        let (dir, folder) =
            (populated_data_dir(&root.path().join("a")).await, root.path().join("backups"));
        fs::create_dir(&folder).unwrap();
        next_backup(&dir, &folder, 1).await;
        next_backup(&dir, &folder, 2).await;
        let mut bytes = fs::read(folder.join(damaged)).unwrap();
        let at = bytes.windows(13).position(|w| w == b"SQLite format").unwrap();
        bytes[at] ^= 1;
        fs::write(folder.join(damaged), bytes).unwrap();

        let full = next_backup(&dir, &folder, 3).await;
        assert_eq!(full.base, None);
        let why = full.why_full.unwrap();
        assert!(why.contains(damaged) && why.contains("damaged"), "{why}");
        next_backup(&dir, &folder, 4).await;
        // The new chain consists of the full backup `3.tar` and the incremental backup `4.tar`.
        assert_eq!(verify(&folder.join("4.tar")).unwrap().len(), 2);
    }
}

#[tokio::test]
async fn a_backup_during_a_rotation_restores_both_authorities_unless_the_rotation_has_ended() {
    use crate::identity::authorities::{self, Authorities};

    let root = tempfile::tempdir().unwrap();
    let path_of = |name: &str| root.path().join(name);
    let (dir, now) = (populated_data_dir(&path_of("a")).await, std::time::SystemTime::now());
    let first = authorities::create(&dir, "test", now).unwrap().fingerprint();
    let next = authorities::rotate(&dir, "test", now).unwrap();
    create(&dir, (&path_of("keys.tar"), None), true, 7).await.unwrap();
    let keyless_contents =
        create(&dir, (&path_of("plain.tar"), None), false, 7).await.unwrap().contents;
    assert!(
        was_made_during_rotation(&keyless_contents)
            && !keyless_contents.files.contains_key(NEXT_KEY)
    );
    let error = restore(&path_of("plain.tar"), &DataDir::new_unchecked(&path_of("none")), None)
        .await
        .unwrap_err();
    assert!(error.to_string().contains(NEXT_KEY), "{error}");
    let authority_fingerprints = |dir: &DataDir| {
        let found = Authorities::load(dir).unwrap();
        (found.serving().fingerprint(), found.issuing().fingerprint())
    };
    for (name, keys) in [("keys", None), ("plain", Some(dir.path()))] {
        let restored_dir = DataDir::new_unchecked(&path_of(name));
        restore(&path_of(&format!("{name}.tar")), &restored_dir, keys).await.unwrap();
        assert_eq!(authority_fingerprints(&restored_dir), (first, next));
    }

    // End the rotation. Restoring the older backup must not bring back the retired certificate authority.
    authorities::retire(&dir).unwrap();
    fs::rename(dir.database(), path_of("old.db")).unwrap();
    restore(&path_of("keys.tar"), &dir, None).await.unwrap();
    assert_eq!((authority_fingerprints(&dir), job_count(&dir).await), ((next, next), 1));
}

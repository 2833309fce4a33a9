//! Making and restoring backups of a data directory.

use std::fs;

use super::*;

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
    let made = create(&dir, (&file, None), true, 7).await.unwrap().contents;
    assert_eq!((made.keys, made.files.len()), (true, 7));
    assert!(
        create(&dir, (&file, None), true, 7).await.unwrap_err().to_string().contains("already")
    );
    // The directory itself still has its database.
    assert!(restore(&file, &dir, None).await.unwrap_err().to_string().contains("move that file"));
    let new = DataDir::new_unchecked(&root.path().join("new"));
    assert_eq!(restore(&file, &new, None).await.unwrap(), made);
    assert_eq!(job_count(&new).await, 1);
    assert_eq!(*tributary_files::read_secret(&new.ca_key()).unwrap(), "ca-key.pem");
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 3, "no scratch is left");
}

#[tokio::test]
async fn restoring_a_keyless_backup_requires_a_key_folder() {
    let root = tempfile::tempdir().unwrap();
    let dir = populated_data_dir(&root.path().join("a")).await;
    let file = root.path().join("b.tar");
    create(&dir, (&file, None), false, 7).await.unwrap();
    assert!(!fs::read(&file).unwrap().windows(10).any(|w| w == b"ca-key.pem"));
    let new = DataDir::new_unchecked(&root.path().join("new"));
    let error = restore(&file, &new, None).await.unwrap_err().to_string();
    assert!(error.contains("--keys") && !new.path().exists(), "{error}");
    restore(&file, &new, Some(dir.path())).await.unwrap();
    assert_eq!(job_count(&new).await, 1);
    // Another authority's directory is not mixed with this state.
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
    let good = fs::read(&file).unwrap();
    let at = good.windows(4).rposition(|w| w == b"spec").unwrap();
    let mut flipped = good.clone();
    flipped[at] ^= 1;
    for bad in [&flipped[..], &good[..good.len() / 2], b"no archive", b""] {
        fs::write(&file, bad).unwrap();
        let new = DataDir::new_unchecked(&root.path().join("new"));
        let error = format!("{:#}", restore(&file, &new, None).await.unwrap_err());
        assert!(error.contains("damaged") && !new.path().exists(), "{error}");
    }
}

/// Submits a job and backs up into `folder`, on the newest backup there.
async fn next_backup(dir: &DataDir, folder: &Path, number: i64) -> CreatedBackup {
    let store = dir.store().await.unwrap();
    store.submit(&format!("j{number}"), "n", "spec", "local", 5, None).await.unwrap();
    store.close().await;
    let file = folder.join(format!("{number}.tar"));
    create(dir, (&file, Some(folder)), true, number).await.unwrap()
}

#[tokio::test]
async fn a_chain_is_restored_from_its_newest_file_and_a_broken_one_is_not_continued() {
    let root = tempfile::tempdir().unwrap();
    let at = |name: &str| root.path().join(name);
    let dir = populated_data_dir(&at("a")).await;
    fs::create_dir(at("backups")).unwrap();
    assert!(next_backup(&dir, &at("backups"), 1).await.why_full.is_some());
    for number in [2, 3] {
        let base = next_backup(&dir, &at("backups"), number).await.base;
        assert_eq!(base, Some(at(&format!("backups/{}.tar", number - 1))));
    }
    fs::rename(at("backups"), at("moved")).unwrap();
    fs::rename(at("moved/1.tar"), at("moved/renamed")).unwrap();
    assert_eq!(verify(&at("moved/3.tar")).unwrap().len(), 3);
    for (name, count) in [("2", 3), ("3", 4)] {
        let new = DataDir::new_unchecked(&at(name));
        restore(&at(&format!("moved/{name}.tar")), &new, None).await.unwrap();
        assert_eq!(job_count(&new).await, count);
    }
    let error = restore(&at("moved/3.tar"), &dir, None).await.unwrap_err().to_string();
    assert!(error.contains("move that file"), "{error}");

    let (good, new) = (fs::read(at("moved/2.tar")).unwrap(), DataDir::new_unchecked(&at("new")));
    let mut flipped = good.clone();
    flipped[good.len() / 2] ^= 1;
    for bad in [&flipped[..], &good[..good.len() / 2]] {
        fs::write(at("moved/2.tar"), bad).unwrap();
        verify(&at("moved/3.tar")).unwrap_err();
        let error = restore(&at("moved/3.tar"), &new, None).await.unwrap_err().to_string();
        assert!(error.contains("2.tar") && !new.path().exists(), "{error}");
    }
    let full = next_backup(&dir, &at("moved"), 4).await;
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
        assert_eq!(verify(&folder.join("4.tar")).unwrap().len(), 2);
    }
}

#[tokio::test]
async fn a_backup_during_a_rotation_restores_both_authorities_unless_the_rotation_has_ended() {
    use crate::identity::authorities::{self, Authorities};

    let root = tempfile::tempdir().unwrap();
    let at = |name: &str| root.path().join(name);
    let (dir, now) = (populated_data_dir(&at("a")).await, std::time::SystemTime::now());
    let first = authorities::create(&dir, "test", now).unwrap().fingerprint();
    let next = authorities::rotate(&dir, "test", now).unwrap();
    create(&dir, (&at("keys.tar"), None), true, 7).await.unwrap();
    let without = create(&dir, (&at("plain.tar"), None), false, 7).await.unwrap().contents;
    assert!(was_made_during_rotation(&without) && !without.files.contains_key(NEXT_KEY));
    let error =
        restore(&at("plain.tar"), &DataDir::new_unchecked(&at("none")), None).await.unwrap_err();
    assert!(error.to_string().contains(NEXT_KEY), "{error}");
    let loaded = |dir: &DataDir| {
        let found = Authorities::load(dir).unwrap();
        (found.serving().fingerprint(), found.issuing().fingerprint())
    };
    for (name, keys) in [("keys", None), ("plain", Some(dir.path()))] {
        let new = DataDir::new_unchecked(&at(name));
        restore(&at(&format!("{name}.tar")), &new, keys).await.unwrap();
        assert_eq!(loaded(&new), (first, next));
    }

    authorities::retire(&dir).unwrap();
    fs::rename(dir.database(), at("old.db")).unwrap();
    restore(&at("keys.tar"), &dir, None).await.unwrap();
    assert_eq!((loaded(&dir), job_count(&dir).await), ((next, next), 1));
}

//! The `tributary node dataset retire` command, which bars new jobs from a dataset. Nothing is deleted.

use anyhow::bail;

use crate::commands::support::context;
use crate::data_dir::DataDir;

/// Retires a dataset, or reinstates it.
pub(super) async fn retire(dir: &DataDir, name: &str, undo: bool) -> anyhow::Result<()> {
    // Skip the check that the budget ledger is up to date, because a running daemon may be writing the ledger.
    let storage = dir.storage_unchecked().await?;
    context::find_dataset(&storage.datasets().await?, name)?;
    if let Some(row) = storage.withdrawn().await?.get(name) {
        bail!(
            "{name} has been withdrawn since {}: no job can use it again, and this cannot be undone",
            row.since()
        );
    }
    match (undo, storage.retired().await?.get(name)) {
        (false, Some(since)) => {
            println!("{name} has been retired since {since}");
            return Ok(());
        }
        (true, None) => {
            println!("{name} is not retired");
            return Ok(());
        }
        _ => {}
    }
    let outcome = if undo {
        format!("new jobs may use {name} again")
    } else {
        format!("no new job may use {name}")
    };
    let at = context::now(&storage).await?.0;
    context::audit_command(&storage, "dataset retire", &outcome).await?;
    storage.retire(name, (!undo).then_some(&*at)).await?;
    println!("{outcome}; a job in progress continues, and the budget and history are kept");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::storage::{DatasetRow, Source};

    #[tokio::test]
    async fn retire_and_undo_are_idempotent_and_audited() {
        let (_root, dir) = crate::fixtures::enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        let (name, path) = ("d".to_owned(), "/x.csv".to_owned());
        let row = DatasetRow {
            name,
            path,
            declared_records: 9,
            content: None,
            source: Source::default(),
        };
        storage.add_dataset(&row, None).await.unwrap();
        let row = storage.datasets().await.unwrap().remove(0);
        let unknown = retire(&dir, "e", false).await.unwrap_err().to_string();
        assert!(unknown.contains("no dataset e"), "{unknown}");
        for _ in 0..2 {
            retire(&dir, "d", false).await.unwrap();
            assert!(storage.retired().await.unwrap().contains_key("d"));
        }
        assert_eq!(storage.datasets().await.unwrap(), [row], "a retired dataset stays registered");
        for _ in 0..2 {
            retire(&dir, "d", true).await.unwrap();
            assert!(storage.retired().await.unwrap().is_empty());
        }
        assert_eq!(
            storage.audit_lines().await.unwrap().len(),
            2,
            "expected one audit event per change"
        );
    }
}

//! Tests of the engine's sources on real files.

use tributary_dp::SecretRng;

use super::*;
use crate::fixtures::{Federation, JOB, preparation};

#[test]
fn malformed_cells_do_not_prevent_reading_a_dataset() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("t.csv");
    std::fs::write(&path, "x,y\n1,0\nNaN,1\n3,maybe\n4\n").unwrap();
    let row = DatasetRow {
        name: "d".into(),
        path: path.to_str().unwrap().into(),
        declared_records: 10,
        content: None,
        source: crate::state::storage::Source::default(),
    };
    let sources = Sources::new(dir.path(), Assets::none());
    let source = sources.open_one(&row, &[7; 32]);
    let job = preparation(Federation::new(JOB).job);
    // The row with `NaN` is kept. The rows with an unknown label and with too few cells are skipped.
    assert_eq!((source.load)(&job).unwrap().len(), 2);
    (source.inspect)(crate::engine::Recency::Now);
    (source.version)().unwrap();
    let mut rng = SecretRng::danger_deterministic([1; 32]);
    let mut run_query = |hidden: &[String]| {
        let job = crate::fixtures::queries::job();
        let grid = job.plan().main().release().unwrap().grid().unwrap();
        let sums =
            (source.compute_sums)(job.spec().query.as_ref().unwrap(), hidden, grid, &mut rng, None);
        // Each group has three sums. The first is its row count, in units of grid steps.
        sums.map(|sums| sums.iter().step_by(3).map(|sum| sum / grid.steps()).collect::<Vec<_>>())
    };
    // The row counts are for y = 0, y = 1, an unlisted value of y, and a missing y. The table's last row has too
    // few cells and is skipped.
    assert_eq!(run_query(&[]).unwrap(), [1, 1, 1, 0]);
    // A hidden column is treated as absent, and its name is matched case-insensitively.
    assert!(run_query(&["X".to_owned()]).unwrap_err().to_string().contains("no column \"x\""));
    std::fs::remove_file(&path).unwrap();
    assert!(run_query(&[]).is_err());
    assert!((source.load)(&job).is_err());
    assert_eq!(sources.reads.counts()["d"], ReadCounts { snapshots: 1, failures: 2 });
}

#[tokio::test]
async fn the_held_out_split_is_keyed_with_the_databases_salt() {
    let (_root, dir, _) = crate::fixtures::steward::node_with_pending_job().await;
    let storage = dir.storage().await.unwrap();
    let (rows, salt) = (storage.datasets().await.unwrap(), storage.salt().await.unwrap());
    let mut federation = Federation::new(JOB);
    federation.change(|manifest| {
        manifest.spec =
            tributary_job::JobSpec::from_toml(&format!("{JOB}\n[evaluation]\n")).unwrap();
        manifest.spec.data.secret_split = true;
    });
    let job = preparation(federation.job);
    let split =
        |salt: &[u8]| (dir.sources().open(&rows, salt)["d"].load)(&job).unwrap().split_keys_hash();
    assert_eq!(split(&salt), split(&salt));
    assert_ne!(split(&salt), split(&[]));
    let origin = |salt: &[u8]| (dir.sources().open(&rows, salt)["d"].split_origin)("id");
    assert_ne!(origin(&salt), origin(&[]));
}

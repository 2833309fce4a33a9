//! Tests of the engine's sources on real files.

use std::os::unix::fs::symlink;

use tributary_dp::SecretRng;

use super::*;
use crate::datasets::records::postgres;
use crate::engine::Recency;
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
    (source.inspect)(Recency::Now);
    (source.version)().unwrap();
    let mut rng = SecretRng::danger_deterministic([1; 32]);
    let mut run_query = |hidden: &[String]| {
        let job = crate::fixtures::queries::job();
        let grid = job.plan().main().release().unwrap().grid().unwrap();
        let sums =
            (source.compute_sums)(job.spec().query.as_ref().unwrap(), hidden, grid, &mut rng, None);
        // Each of the four groups has three sums. The first is its row count, in units of grid steps. The row account follows.
        sums.map(|sums| {
            sums[..12].iter().step_by(3).map(|sum| sum / grid.steps()).collect::<Vec<_>>()
        })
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
    let split = |salt: &[u8]| {
        let data = (dir.sources().open(&rows, salt)["d"].load)(&job).unwrap();
        // Many shares tell the splits apart even in a small table.
        let shares = (1..100).map(|percent| f64::from(percent) / 100.0);
        let sides =
            |share| (0..data.len() as u32).map(|row| data.is_held_out(row, share)).collect();
        shares.map(sides).collect::<Vec<Vec<bool>>>()
    };
    assert_eq!(split(&salt), split(&salt));
    assert_ne!(split(&salt), split(&[]));
    let origin = |salt: &[u8]| (dir.sources().open(&rows, salt)["d"].split_origin)("id");
    assert_ne!(origin(&salt), origin(&[]));
}

/// Points a link at `target` in one step.
fn point(link: &Path, target: &str) {
    let new = link.with_file_name("new-link");
    symlink(target, &new).unwrap();
    std::fs::rename(new, link).unwrap();
}

fn row_at(path: &Path) -> DatasetRow {
    let (name, path) = ("d".into(), path.to_str().unwrap().into());
    DatasetRow { name, path, declared_records: 10, content: None, source: Default::default() }
}

#[test]
fn a_reading_stays_with_its_file_and_the_next_follows_the_link() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    std::fs::write(at("january.csv"), "x,y\n1,0\n").unwrap();
    std::fs::write(at("february.csv"), "x,y\n1,0\n2,1\n").unwrap();
    std::fs::hard_link(at("february.csv"), at("march.csv")).unwrap();
    point(&at("latest"), "january.csv");
    let (row, job) = (row_at(&at("latest")), preparation(Federation::new(JOB).job));
    let source = Sources::new(dir.path(), Assets::none()).open_one(&row, &[7; 32]);
    // A loaded machine may need more than one inspection's patience.
    let inspect = || loop {
        (source.inspect)(Recency::Now);
        match (source.version)() {
            Err(VersionError::Pending) => {}
            version => return version.unwrap(),
        }
    };
    let (begun, january) = (row.records().unwrap().for_job(None, &[]).unwrap(), inspect());
    assert_eq!((source.load)(&job).unwrap().len(), 1);

    point(&at("latest"), "february.csv");
    assert_eq!(begun.check().unwrap(), 1);
    assert_eq!((source.load)(&job).unwrap().len(), 2);
    let february = inspect();
    assert!(february.content != january.content && february.stamp != january.stamp);
    assert_eq!(february.registration, january.registration);
    point(&at("latest"), "march.csv");
    assert_ne!(inspect().stamp, february.stamp);
}

#[test]
fn the_name_of_the_target_or_else_of_the_link_gives_the_format() {
    let dir = tempfile::tempdir().unwrap();
    for (link, target) in [("latest", "january.jsonl"), ("latest.jsonl", "9f86d081")] {
        std::fs::write(dir.path().join(target), "{\"x\": 1}\n").unwrap();
        point(&dir.path().join(link), target);
        assert_eq!(row_at(&dir.path().join(link)).records().unwrap().description(), "jsonl");
    }
}

#[test]
fn a_definition_in_a_config_map_outlives_the_folder_behind_its_links() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().canonicalize().unwrap().join(name);
    let mount = |folder: &str| {
        let definition = "host = 'db.example'\ndatabase = 'd'\nuser = 'u'\nquery = 'SELECT 1'\n\
                          ca = 'ca.pem'\npassword_file = 'secrets/password'";
        std::fs::create_dir(at(folder)).unwrap();
        std::fs::write(at(folder).join("d.toml"), definition).unwrap();
        std::fs::write(at(folder).join("ca.pem"), "").unwrap();
        point(&at("..data"), folder);
    };
    mount("..first");
    point(&at("d.toml"), "..data/d.toml");
    let mut row = row_at(&crate::datasets::location::absolute(&at("d.toml")).unwrap());
    row.source.kind = "postgres".into();
    let records = row.records().unwrap();
    mount("..second");
    std::fs::remove_dir_all(at("..first")).unwrap();
    let config = postgres::Config::load(records.path()).unwrap();
    assert_eq!(config.ca, Some(at("..second/ca.pem")));
    assert_eq!(config.password_file, Some(at("secrets/password")));
}

//! Tests of what the store keeps, reuses and deletes.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use tributary_data::Dataset;
use tributary_secagg::VerifyingKey;
use tributary_training::trainer::FrozenEncoder;
use tributary_training::{Rows, TrainerError};

use super::*;
use crate::engine::{FeatureRequest, LoadFlags, SourceVersion};
use crate::fixtures::{Federation, JOB};
use crate::state::audit::Event;
use crate::state::storage::Change;

/// An encoder that fails after `limit` texts.
struct Encoder {
    name: &'static str,
    texts: usize,
    limit: usize,
}

impl FrozenEncoder for Encoder {
    fn identity(&self) -> &str {
        self.name
    }

    fn width(&self) -> usize {
        8
    }

    fn encode(&mut self, texts: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        if self.texts >= self.limit {
            return Err(TrainerError::Positions);
        }
        self.texts += texts.len();
        Ok(texts.values().to_vec())
    }

    fn expect_features(&mut self, _: bool) {}
}

struct Fixture {
    _folder: tempfile::TempDir,
    store: PreparedStore,
    preparation: Preparation,
    /// The dataset's texts are these numbers.
    texts: Range<u32>,
    version: Option<&'static str>,
    reread_interval: Option<Duration>,
}

impl SweptSource for Fixture {
    fn version(&self) -> Option<String> {
        self.version.map(str::to_owned)
    }

    fn reread_interval(&self) -> Option<Duration> {
        self.reread_interval
    }

    fn read(&self, _: &Preparation) -> Result<Dataset, DatasetProblem> {
        let spec = "label = { column = 'y', positive = '1' }\n\
            text = { column = 't', context = 8, tokenizer.kind = 'bytes' }";
        let rows: Vec<_> = self.texts.clone().map(|text| format!("t{text},1\n")).collect();
        let table = format!("t,y\n{}", rows.concat());
        Ok(Dataset::read_tolerant(table.as_bytes(), &toml::from_str(spec).unwrap())?.0)
    }
}

impl Fixture {
    fn new() -> Self {
        let (folder, job) = (tempfile::tempdir().unwrap(), Federation::new(JOB).job);
        let store = PreparedStore {
            folder: folder.path().join("prepared"),
            limit_bytes: 250,
            prefix: "features-a".into(),
            machine: String::new(),
        };
        let preparation = Preparation {
            reservations: vec![(job.hash(), 100)],
            placement: Placement::Disk,
            ..crate::fixtures::preparation(job)
        };
        Self {
            _folder: folder,
            store,
            preparation,
            texts: 0..1000,
            version: Some("v1"),
            reread_interval: None,
        }
    }

    /// Returns the number of encoded texts.
    fn try_prepare(&self, name: &'static str, limit: usize) -> Result<usize, DatasetProblem> {
        let (data, mut encoder) =
            (self.read(&self.preparation)?, Encoder { name, texts: 0, limit });
        let request = FeatureRequest {
            data: &data,
            version: &SourceVersion { content: self.version.unwrap().into(), ..Default::default() },
            encoder: &mut encoder,
            earlier: None,
        };
        let features = prepare_features(Some(&self.store), &self.preparation, request, &|| false)?;
        assert_eq!(features.unwrap().row_count(), data.len());
        Ok(encoder.texts)
    }

    fn prepare(&self, name: &'static str) -> usize {
        self.try_prepare(name, usize::MAX).unwrap()
    }

    fn count_rows(&self) -> usize {
        let files = self.store.open_sets("").flat_map(|set| set.open_files());
        files.map(|file| file.row_count()).sum()
    }

    /// Returns the number of stored rows after a sweep at each of these seconds from now.
    fn sweep_at<const N: usize>(&self, seconds: [u64; N]) -> [usize; N] {
        let (mut sweep, start) = (Sweep::new(self.store.clone(), "d"), SystemTime::now());
        seconds.map(|seconds| {
            sweep.run(self, start + Duration::from_secs(seconds));
            self.count_rows()
        })
    }
}

/// An encoder after whose first batch the policy's hours end.
struct LateEncoder(Encoder, Arc<LoadFlags>);

impl FrozenEncoder for LateEncoder {
    fn identity(&self) -> &str {
        self.0.identity()
    }

    fn width(&self) -> usize {
        self.0.width()
    }

    fn encode(&mut self, texts: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.1.is_suspended.store(self.0.texts == 0, Ordering::Relaxed);
        self.0.encode(texts)
    }

    fn expect_features(&mut self, _: bool) {}
}

#[test]
fn a_preparation_that_waits_for_its_hours_keeps_its_work_but_no_deleted_record() {
    for is_changed in [false, true] {
        let fixture = Fixture::new();
        let (data, flags) =
            (fixture.read(&fixture.preparation).unwrap(), &fixture.preparation.flags);
        let mut encoder =
            LateEncoder(Encoder { name: "e", texts: 0, limit: usize::MAX }, flags.clone());
        let version = &SourceVersion { content: "v1".into(), ..Default::default() };
        let request = FeatureRequest { data: &data, version, encoder: &mut encoder, earlier: None };
        let while_waiting = || {
            if is_changed {
                let store = fixture.store.clone();
                let later = Fixture { store, texts: 0..10, version: Some("v2"), ..Fixture::new() };
                assert_eq!(later.sweep_at([0, 60])[1], 10);
            }
            flags.is_suspended.store(false, Ordering::Relaxed);
            is_changed
        };
        let result =
            prepare_features(Some(&fixture.store), &fixture.preparation, request, &while_waiting);
        assert_eq!(result.is_err(), is_changed);
        assert_eq!(encoder.0.texts == 1000, !is_changed);
    }
}

#[test]
fn interrupted_preparations_are_continued() {
    let fixture = Fixture::new();
    for _ in 0..4 {
        fixture.try_prepare("a", 128).unwrap_err();
    }
    assert_eq!([fixture.prepare("a"), fixture.prepare("a")], [1000 - 4 * 128, 0]);
    assert_eq!(fixture.count_rows(), 1000);
}

#[test]
fn features_are_shared_between_readings_but_not_between_encoders() {
    let mut fixture = Fixture::new();
    assert_eq!([fixture.prepare("a"), fixture.prepare("b")], [1000, 1000]);
    fixture.preparation.job = Federation::new(&JOB.replace("column = \"x\"", "column = \"z\"")).job;
    assert_eq!((fixture.prepare("a"), fixture.count_rows()), (0, 3000));
}

#[test]
fn features_go_with_their_records_although_no_job_runs() {
    let mut fixture = Fixture::new();
    fixture.prepare("a");
    (fixture.texts, fixture.version) = (100..1010, Some("v2"));
    assert_eq!(fixture.sweep_at([0, 9, 10]), [1000, 1000, 900]);
    assert_eq!(fixture.prepare("a"), 10);
    // A database keeps its version.
    (fixture.texts, fixture.reread_interval) = (200..1010, Some(Duration::from_secs(3600)));
    assert_eq!(fixture.sweep_at([0, 60, 3600, 3610]), [910, 910, 910, 810]);
    fixture.version = None;
    assert_eq!(fixture.sweep_at([0, 3599, 3600]), [810, 810, 0]);
}

#[test]
fn features_go_with_their_dataset_and_other_files_stay() {
    let fixture = Fixture::new();
    fixture.prepare("a");
    let foreign = fixture.store.folder.join("features-of-another-node");
    std::fs::create_dir(&foreign).unwrap();
    fixture.store.retain_datasets(["d"].into_iter());
    assert_eq!(fixture.count_rows(), 1000);
    fixture.store.retain_datasets(["e"].into_iter());
    assert!(fixture.count_rows() == 0 && foreign.exists());
}

#[tokio::test]
async fn the_sets_of_earlier_enrolments_go_and_those_of_other_nodes_stay() {
    let (_root, dir) = crate::fixtures::enrolled_data_dir();
    let (storage, mut config) = (dir.storage().await.unwrap(), dir.config().unwrap());
    let mut fixture = Fixture::new();
    let manifest = fixture.preparation.job.manifest().clone();
    let key_of =
        |member: usize| VerifyingKey::from_hex(&manifest.roster[member].signing_key).unwrap();
    let folder = dir.path().join("prepared");
    // Three nodes share the folder, and each has prepared the same job.
    let prefixes = [0, 1, 2].map(|member| {
        let prefix = node_prefix(&manifest.roster[member].agency, &manifest.aggregator_key);
        (fixture.store.folder, fixture.store.prefix) = (folder.clone(), prefix.clone());
        fixture.prepare("a");
        prefix
    });
    let remaining = async |config: &Config| {
        delete_leftovers(&storage, config, &key_of(0)).await.unwrap();
        prefixes.each_ref().map(|prefix| list_sets(&folder, prefix).count())
    };
    config.agency.clone_from(&manifest.roster[0].agency);
    config.aggregator_key.clone_from(&manifest.aggregator_key);
    config.prepared = Some(Default::default());
    assert_eq!(remaining(&config).await, [1, 1, 1]);

    // This node once had the second member's name and key.
    let enrolled = Event::Enrolled {
        agency: manifest.roster[1].agency.clone(),
        aggregator: String::new(),
        aggregator_key: String::new(),
        signing_key: key_of(1).fingerprint(),
        by: String::new(),
    };
    storage.record("2026-01-01T00:00:00Z", &enrolled, Change::None).await.unwrap();
    assert_eq!(remaining(&config).await, [1, 0, 1]);

    let renamed = Config { agency: "renamed".into(), ..config.clone() };
    let with_new_key = Config { aggregator_key: key_of(3).to_string(), ..config.clone() };
    let without_store = Config { prepared: None, ..config };
    fixture.store.prefix.clone_from(&prefixes[0]);
    for config in [renamed, with_new_key, without_store] {
        fixture.prepare("a");
        assert_eq!(remaining(&config).await, [0, 0, 1]);
    }
}

#[test]
fn a_deleted_file_that_lingers_stops_neither_a_preparation_nor_a_deletion() {
    let fixture = Fixture::new();
    fixture.prepare("a");
    let set = fixture.store.list("").next().unwrap();
    // Like an open file on NFS, a folder cannot be unlinked.
    let lingering = set.join(".nfs0001");
    std::fs::create_dir(&lingering).unwrap();
    assert_eq!(fixture.prepare("a"), 0);
    let month = 31 * 24 * 3600;
    assert_eq!(fixture.sweep_at([month]), [0]);
    std::fs::remove_dir(lingering).unwrap();
    fixture.sweep_at([month]);
    assert!(!set.exists());
}

#[test]
fn the_oldest_features_make_room_by_their_reservations() {
    let fixture = Fixture::new();
    assert_eq!([fixture.prepare("a"), fixture.prepare("b")], [1000, 1000]);
    fixture.store.make_room(&[(JobHash([0; 32]), 51)]);
    assert_eq!([fixture.prepare("a"), fixture.prepare("b")], [1000, 0]);
}

#[test]
fn an_unusable_store_is_replaced_by_memory_only_if_the_policy_allows_it() {
    let mut fixture = Fixture::new();
    std::fs::write(&fixture.store.folder, "").unwrap();
    assert!(matches!(fixture.try_prepare("a", usize::MAX), Err(DatasetProblem::Unprepared(_))));
    fixture.preparation.fits_memory = true;
    assert_eq!(fixture.prepare("a"), 1000);
}

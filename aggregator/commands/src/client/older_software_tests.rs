//! Tests that job files which omit newer settings get defaults compatible with older nodes, aggregators and earlier
//! jobs. Versions here are manifest versions. From version 12, nodes account separately for held-out and training
//! records, so evaluation and training can each use the job's whole epsilon.

use std::collections::BTreeMap;

use tributary_control_plane::api::control::ControlService;
use tributary_control_plane::jobs::older_software::*;
use tributary_job::family::trees::Method;
use tributary_job::{JobSpec, Version, WrittenJob};
use tributary_messages::to_lines;
use tributary_store::{CertifiedState, Commit, JobState, NewCertificate, Store};

use crate::client::Client;
use crate::fixtures::jobs::manifest;
use crate::init_data_dir;

const TOY: &str = include_str!("../../../../simulations/scenarios/toy-job.toml");
const TREES: &str = "family = \"trees\"";
const NETWORK: &str = "family = \"mlp\"\nhidden = [8]";
const PRIVATE: &str = "mode = \"record\"\nepsilon = 2.0\ndelta = 1e-6";
const NOT_PRIVATE: &str = "mode = \"none\"";

/// Returns the toy job with the given `[model]` and `[privacy]` sections and 50 rounds. All other settings are left to
/// their defaults.
fn job_with_defaults(model: &str, privacy: &str) -> WrittenJob {
    let (data, _) = TOY.split_once("[model]").unwrap();
    let text = format!("{data}[model]\n{model}\n[training]\nrounds = 50\n[privacy]\n{privacy}\n");
    WrittenJob::from_toml(&text).unwrap()
}

fn method(spec: &JobSpec) -> Method {
    spec.model.family().forest().unwrap().method
}

struct Aggregator {
    _folder: tempfile::TempDir,
    store: Store,
    client: Client,
}

impl Aggregator {
    /// Creates an aggregator at which the agency `north` is enrolled but has not connected yet.
    async fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        let dir = init_data_dir(&path).await;
        let store = ControlService::standalone(&dir).await.unwrap().store.clone();
        let certificate = NewCertificate {
            member: "north".into(),
            serial: "01".into(),
            key: [1; 32],
            issuer: "ca".into(),
            renewed_from: None,
            ends_at: 1000,
        };
        store.put_token(&[1; 32], "north", 100).await.unwrap();
        store.enrol(&[1; 32], Some(&[7; 32]), &certificate, 1).await.unwrap().unwrap();
        Self { _folder: folder, store, client: Client::open_local(dir).await.unwrap() }
    }

    /// Returns the job as it was queued, and the notes.
    async fn submit(&mut self, spec: &WrittenJob, from_job: Option<&str>) -> (JobSpec, String) {
        let (id, notes) = self.client.submit(spec, from_job).await.unwrap();
        let stored = self.store.job(&id).await.unwrap().unwrap();
        (JobSpec::from_toml(&stored.specification).unwrap(), to_lines(&notes).join("\n"))
    }

    /// Stores a job that has ended with a certified round.
    async fn store_finished_job(&self, id: &str, spec: &JobSpec) {
        let text = spec.to_full_toml().unwrap();
        self.store.submit(id, "toy", &text, "local", 1, None).await.unwrap();
        let commit = Commit {
            state: Some((JobState::Done, String::new())),
            manifest: Some(manifest(spec.clone())),
            sum: Some((4, vec![0])),
            certified: Some(CertifiedState { round: 4, bytes: vec![1], certificate: vec![3] }),
            ..Commit::default()
        };
        self.store.commit(id, &commit).await.unwrap();
    }
}

#[tokio::test]
async fn defaults_follow_the_lowest_manifest_version_that_an_agency_has_reported() {
    let mut aggregator = Aggregator::new().await;
    let jobs = [
        (job_with_defaults(TREES, PRIVATE), "less accurate, and does not recalibrate"),
        (job_with_defaults(TREES, NOT_PRIVATE), "model.method = \"random\""),
        (job_with_defaults(NETWORK, PRIVATE), "so the job does not recalibrate"),
    ];
    for version in [None, Some(12), Some(13), Some(14), Some(15), Some(16), Some(17)] {
        if let Some(version) = version {
            aggregator.store.put_manifest_version("north", version).await.unwrap();
        }
        for (job, expected_note) in &jobs {
            let (queued, notes) = aggregator.submit(job, None).await;
            if version == Some(12) {
                assert!(Version::minimum_for(&queued) <= Version::TWELVE, "{queued:?}");
                assert!(notes.contains("software of north is older"), "{notes}");
                assert!(notes.contains(expected_note), "{notes}");
            } else if version == Some(13) {
                assert_eq!(Version::minimum_for(&queued), Version::THIRTEEN);
                assert!(notes.contains("software of north is older than release 0.5.0"), "{notes}");
                assert!(!notes.contains(expected_note), "{notes}");
            } else {
                let mut expected = job.clone();
                expected.limit_version(version.map_or(Version::NEWEST, Version::shared_with));
                assert!(
                    (Version::FOURTEEN..=expected.version_limit())
                        .contains(&Version::minimum_for(&queued))
                );
                assert_eq!(queued, expected.resolve(&[10_000; 5]));
                assert_eq!(notes.contains("older"), queued != job.resolve(&[10_000; 5]), "{notes}");
            }
        }
    }
}

#[tokio::test]
async fn evaluations_use_the_whole_budget_only_if_every_agency_accounts_for_them_separately() {
    let mut aggregator = Aggregator::new().await;
    // A job whose file sets the clip norm has no calibration rounds, so older nodes can run it too.
    let job = job_with_defaults(NETWORK, &format!("{PRIVATE}\nclip_norm = 1.0\n[evaluation]"));
    let noise = |spec: &JobSpec| spec.evaluation.unwrap().noise_multiplier;
    aggregator.store.put_manifest_version("north", 11).await.unwrap();
    let (queued, notes) = aggregator.submit(&job, None).await;
    // With version 11, evaluations get a tenth of the job's privacy budget, which needs about three times as much
    // noise.
    assert!(noise(&queued) > 2.9 * noise(&job.outline()), "{queued:?}");
    assert!(notes.contains("north") && notes.contains("share the budget with training"), "{notes}");

    let mut versions: BTreeMap<_, _> = job.agencies.iter().map(|name| (name.clone(), 12)).collect();
    let mut compatible_job = job.clone();
    downgrade(&mut compatible_job, &versions);
    assert_eq!(noise(&compatible_job.outline()), noise(&job.outline()));
    versions.insert("north".to_owned(), 11);
    downgrade(&mut compatible_job, &versions);
    assert_eq!(noise(&compatible_job.outline()), noise(&queued));
}

#[test]
fn defaults_are_kept_if_method_is_explicit_or_agency_with_older_software_is_not_in_the_job() {
    let with_explicit_method =
        job_with_defaults(&format!("{TREES}\nmethod = \"centred\""), PRIVATE);
    for (job, older_agency) in
        [(with_explicit_method, "north"), (job_with_defaults(TREES, PRIVATE), "elsewhere")]
    {
        let mut compatible_job = job.clone();
        downgrade(&mut compatible_job, &[(older_agency.to_owned(), 12)].into());
        assert!(compatible_job.resolve(&[1000; 5]).training.calibration_rounds > 0);
    }
}

#[test]
fn note_about_many_agencies_with_older_software_fits_the_text_length_limit() {
    let mut job = job_with_defaults(TREES, &format!("{PRIVATE}\n[evaluation]"));
    job.agencies = (0..100).map(|i| format!("agency-{i}")).collect();
    let versions = job.agencies.iter().map(|name| (name.clone(), 12)).collect();
    let notes = downgrade(&mut job, &versions);
    assert_eq!(notes.len(), 3, "{notes:?}");
    for note in to_lines(&notes) {
        assert!(note.contains("agency-7 and 92 more"), "{note}");
        assert!(note.len() <= tributary_wire::limits::MAX_TEXT_CHARS, "{note}");
    }
}

#[test]
fn any_party_of_release_0_6_removes_the_defaults_of_version_16() {
    let job = job_with_defaults(NETWORK, &format!("{PRIVATE}\n[evaluation]"));
    let version = |job: &WrittenJob| Version::minimum_for(&job.resolve(&[1000; 5]));
    let older_agency = [("north".to_owned(), 15)].into();
    let [mut a, mut b, mut c, mut explicit] = [(); 4].map(|()| job.clone());
    b.limit_version(Version::OF_RELEASE_0_6);
    for (party, notes, job) in [
        ("north", downgrade(&mut a, &older_agency), a),
        ("this client", downgrade(&mut b, &BTreeMap::new()), b),
        ("the aggregator", downgrade_for_aggregator(&mut c, Version::OF_RELEASE_0_6), c),
    ] {
        assert_eq!(version(&job), Version::FIFTEEN);
        assert!(
            notes[0].text.contains(party) && notes[0].text.contains("unchanged tables"),
            "{notes:?}"
        );
    }
    assert_eq!(version(&job), Version::SIXTEEN);
    explicit.data.refreshable = true;
    assert!(downgrade(&mut explicit, &older_agency).is_empty() && explicit.allows_version_16());
}

#[tokio::test]
async fn job_resolved_for_version_12_omits_newer_keys_and_is_queued_unchanged() {
    let mut aggregator = Aggregator::new().await;
    for (model, privacy) in [(TREES, PRIVATE), (TREES, NOT_PRIVATE), (NETWORK, PRIVATE)] {
        let mut job = job_with_defaults(model, privacy);
        assert!(!downgrade_for_aggregator(&mut job, Version::OF_RELEASE_0_3).is_empty());
        let job = job.resolve(&[1000; 5]);
        let text = job.to_full_toml().unwrap();
        for key in
            ["method", "histogram_bins", "calibration_rounds", "bounds_from", "reserve_spare"]
        {
            assert!(!text.contains(key), "{text}");
        }
        // An older client sends a fully resolved job file like this one.
        let (queued, _) = aggregator.submit(&WrittenJob::from_toml(&text).unwrap(), None).await;
        assert_eq!(queued, job);
        assert!(Version::minimum_for(&queued) <= Version::TWELVE);
    }
}

#[tokio::test]
async fn continued_trees_keep_the_method_of_the_earlier_job() {
    let mut aggregator = Aggregator::new().await;
    for (id, version, privacy, expected) in [
        ("a", 12, PRIVATE, Method::Random),
        ("b", 12, NOT_PRIVATE, Method::Random),
        ("c", 13, PRIVATE, Method::Centred),
        ("d", 13, NOT_PRIVATE, Method::Greedy),
    ] {
        let mut earlier = job_with_defaults(TREES, privacy);
        earlier.limit_version(Version::shared_with(version));
        let earlier = earlier.resolve(&[100; 5]);
        aggregator.store_finished_job(id, &earlier).await;
        let total = 2 * earlier.model.family().forest().unwrap().trees;
        let next = job_with_defaults(&format!("{TREES}\ntrees = {total}"), privacy);
        let (queued, notes) = aggregator.submit(&next, Some(id)).await;
        assert_eq!(method(&queued), expected);
        assert_eq!(notes.contains("trained with older defaults"), version == 12, "{notes}");
        if expected == Method::Centred {
            let with_explicit_method =
                job_with_defaults(&format!("{TREES}\ntrees = 9000\nmethod = \"random\""), privacy);
            let error = aggregator
                .client
                .submit(&with_explicit_method, Some(id))
                .await
                .unwrap_err()
                .to_string();
            assert!(error.contains("set model.method = \"centred\""), "{error}");
        }
    }
}

#[tokio::test]
async fn model_is_not_offered_to_an_agency_that_cannot_read_its_manifest() {
    let mut aggregator = Aggregator::new().await;
    let next = job_with_defaults(NETWORK, PRIVATE);
    let mut earlier = next.clone();
    earlier.limit_version(Version::OF_RELEASE_0_5);
    let mut earlier = earlier.resolve(&[100; 5]);
    aggregator.store_finished_job("readable", &earlier).await;
    // This setting needs version 15, and the next job does not inherit it.
    earlier.training.weight_decay = 0.001;
    aggregator.store_finished_job("newer", &earlier).await;

    aggregator.store.put_manifest_version("north", 14).await.unwrap();
    aggregator.submit(&next, Some("readable")).await;
    let error = aggregator.client.submit(&next, Some("newer")).await.unwrap_err().to_string();
    assert!(error.contains("north is too old to read the model of job newer"), "{error}");

    aggregator.store.put_manifest_version("north", 15).await.unwrap();
    aggregator.submit(&next, Some("newer")).await;
}

#[test]
fn default_trees_per_round_of_a_wide_table_fits_an_explicit_tree_count() {
    let column = |i| {
        format!("[[data.features]]\nkind = \"numeric\"\ncolumn = \"c{i}\"\nmin = 0.0\nmax = 1.0\n")
    };
    let text = job_with_defaults(&format!("{TREES}\ntrees = 1000"), PRIVATE).to_toml().unwrap();
    let wide = JobSpec::from_toml(&(text + &(0..200).map(column).collect::<String>())).unwrap();
    let trees = wide.model.family().forest().unwrap();
    // 1000 trees in 50 rounds allow 20 trees per round, which is below the default for this many columns.
    assert_eq!((trees.method, trees.trees, trees.trees_per_round), (Method::Centred, 1000, 20));
}

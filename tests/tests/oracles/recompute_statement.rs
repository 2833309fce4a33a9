//! Checks privacy statements against an independent accountant, the Python library dp-accounting.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use tributary_dp::{
    Accountant, Compact, Identification, JobPrivacy, Part, PrivacyStatement, Release,
    ReleaseParameters, ReleaseSeries, Unit,
};
use tributary_job::{Plan, WrittenJob};
use tributary_tests::python;

/// Returns the privacy statement of a job of 20 agencies with statistics and training rounds. `compact` selects the
/// compact vector encoding for training. With `Accountant::Losses` (privacy loss distributions), the job also has
/// evaluation rounds on held-out records.
fn statement(compact: Option<Compact>, accountant: Accountant) -> PrivacyStatement {
    let release = |dimension, noise_multiplier, sampling_rate, compact| {
        Release::derive(&ReleaseParameters {
            clip_norm: 1.5,
            dimension,
            noise_multiplier,
            sampling_rate,
            cohort: 20,
            min_survivors: 17,
            colluders: 2,
            float_error: 1e-6,
            max_units_per_node: 10_000,
            noise: Default::default(),
            count_noise: None,
            compact,
            rounding: None,
            exact: false,
            apart: false,
            fallback_survivors: None,
            room: None,
        })
        .unwrap()
    };
    let statistics = ReleaseSeries {
        kind: "statistics".into(),
        release: release(30, 20.0, 1.0, None),
        count: 3,
        part: Part::All,
    };
    let mut job = JobPrivacy::new("training", release(100_000, 2.0, 0.04, compact), 300, 1e-6);
    job.others = vec![statistics];
    if accountant == Accountant::Losses {
        let release = release(41, 6.0, 1.0, None);
        let (kind, part) = ("evaluation".to_owned(), Part::HeldOut);
        job.others.push(ReleaseSeries { kind, release, count: 9, part });
        job.main.part = Part::Trained;
    }
    statement_for(&JobPrivacy { accountant, ..job })
}

fn statement_for(job: &JobPrivacy) -> PrivacyStatement {
    let identification = Identification {
        unit: Unit::Record,
        job_hash: None,
        book_hash: None,
        audit_lower_bound: None,
    };
    PrivacyStatement::for_job(job, identification).unwrap()
}

pub(crate) fn recompute(python: &Path, statement: &str) -> Output {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), statement).unwrap();
    let script = python::folder().join("recompute_statement.py");
    Command::new(python).arg(script).arg(file.path()).output().unwrap()
}

#[test]
#[ignore = "slow: dp-accounting composes many privacy loss distributions"]
fn another_accountant_agrees_within_one_per_cent() {
    let Some(python) = python::interpreter() else { return };
    for (compact, accountant) in [
        (Some(Compact { resolution: 1.0 }), Accountant::Renyi),
        (None, Accountant::Renyi),
        (None, Accountant::Losses),
    ] {
        let statement = statement(compact, accountant);
        let output = recompute(&python, &serde_json::to_string(&statement).unwrap());
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{stdout}{stderr}");
        // The script prints one verdict for each of the statement's four adversaries.
        assert_eq!(stdout.lines().filter(|line| line.ends_with(", agrees")).count(), 4, "{stdout}");
    }
    let mut understated = statement(None, Accountant::Losses);

    // An epsilon that is understated by 2 % is detected for each adversary.
    for claim in &mut understated.claims.as_mut().unwrap().adversaries {
        claim.guarantee.as_mut().unwrap().epsilon.epsilon *= 0.98;
    }
    let output = recompute(&python, &serde_json::to_string(&understated).unwrap());
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(1), "{stdout}");
    assert_eq!(stdout.matches("DISAGREES").count(), 4, "{stdout}");
}

/// Returns dp-accounting's epsilon against an aggregator with colluding agencies, after asserting that it agrees with
/// the privacy statement.
fn recomputed_epsilon(python: &Path, job: &JobPrivacy) -> f64 {
    let output = recompute(python, &serde_json::to_string(&statement_for(job)).unwrap());
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{stdout}{}", String::from_utf8_lossy(&output.stderr));
    let line = stdout.lines().find(|line| line.starts_with("colluders")).unwrap();
    line.split_once("recomputed ").unwrap().1.split(',').next().unwrap().parse().unwrap()
}

#[test]
#[ignore = "slow: dp-accounting composes many privacy loss distributions"]
fn default_noise_gives_statistics_and_evaluation_their_shares_of_the_target_epsilon() {
    let Some(python) = python::interpreter() else { return };
    let toy = include_str!("../../../simulations/scenarios/toy-job.toml");
    let (job_prefix, _) = toy.split_once("[training]").unwrap();
    for target in [0.1, 0.3, 0.5, 2.0] {
        let privacy = format!("mode = \"record\"\nepsilon = {target:?}\ndelta = 1e-6");
        let text = format!("{job_prefix}[privacy]\n{privacy}\n[evaluation]\nevery = 20\n");
        let mut spec = WrittenJob::from_toml(&text).unwrap();
        spec.data.key_column = Some("id".into());
        let spec = spec.resolve(&[2000; 5]);
        let job = Plan::expected(&spec, &[2000; 5], false).unwrap().privacy.unwrap();
        let [statistics, evaluation] =
            ["statistics", "evaluation"].map(|kind| job.release(kind).unwrap().clone());
        let share = |main: &ReleaseSeries, others: &[ReleaseSeries]| {
            let part = JobPrivacy { main: main.clone(), others: others.to_vec(), ..job.clone() };
            recomputed_epsilon(&python, &part) / target
        };
        let total_share = share(&job.main, &job.others);
        assert!((0.95..=1.0).contains(&total_share), "{target}: {total_share}");
        // Gaussian mechanisms compose additively in mu^2, where mu is the sensitivity divided by the noise's standard
        // deviation. The statistics round gets up to 8 % of mu^2, which is 28 % of mu and a slightly smaller share of
        // epsilon. At epsilon 2, the round gets only 4 % of mu^2, which is 20 % of mu.
        let statistics_share = share(&statistics, &[]);
        assert!((0.16..=0.28).contains(&statistics_share), "{target}: {statistics_share}");
        // The key keeps held-out records from training, so evaluation and statistics together may use the whole target.
        let held_out_share = share(&evaluation, &[statistics]);
        assert!((0.95..=1.0).contains(&held_out_share), "{target}: {held_out_share}");
    }
}

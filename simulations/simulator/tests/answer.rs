//! Runs a query with real node engines in one process. Its evidence reproduces the answer, and damaged evidence is
//! rejected.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use serde_json::json;
use tributary_federation::conditions::Conditions;
use tributary_federation::rounds::{self, Setup};
use tributary_federation::tables::data::DataDir;
use tributary_federation::trainers::TrainerKind;
use tributary_job::JobSpec;
use tributary_results::verify::verify;

const AGENCIES: [&str; 5] = ["aa", "dl", "ev", "ua", "us"];

/// Each agency gets 200 flights. Three quarters leave from JFK; the others leave from Newark (EWR) and are 20 minutes
/// late.
fn tables() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let mut text = "port,late\n".to_owned();
    for flight in 0..200 {
        text += if flight % 4 == 0 { "EWR,20\n" } else { "JFK,0\n" };
    }
    for agency in AGENCIES {
        std::fs::create_dir(folder.path().join(agency)).unwrap();
        std::fs::write(folder.path().join(agency).join("train.csv"), &text).unwrap();
    }
    folder
}

fn query_job() -> JobSpec {
    let query = json!({
        "columns": {
            "port": { "text": { "values": ["EWR", "JFK"] } },
            "late": { "number": { "min": 0.0, "max": 40.0 } },
        },
        "groups": [{ "values": { "column": "port" } }],
        "tables": [{ "rows": true, "moments": [{ "columns": ["late"], "products": [[1, 0]] }] }],
        "answer": { "columns": [
            { "name": "port", "formula": { "group": 0 } },
            { "name": "flights", "formula": { "rows": { "table": 0 } } },
            { "name": "late", "formula": { "mean": { "table": 0, "column": "late" } } },
        ] },
        "noise_multiplier": 4.0,
    });
    let query: tributary_job::query::QuerySpec = serde_json::from_value(query).unwrap();
    JobSpec::from_query(query.with_current_methods(), "flights", &AGENCIES.map(str::to_owned), 1e-6)
        .unwrap()
}

#[test]
fn query_answer_is_recomputed_from_evidence() {
    let (folder, out, job) = (tables(), tempfile::tempdir().unwrap(), query_job());
    let setup = Setup {
        job: &job,
        data: &DataDir::new(folder.path()),
        declared: &[200; 5],
        trainer: TrainerKind::Reference,
        seed: 7,
        conditions: &Conditions::default(),
    };
    let outcome = rounds::run(&setup, &mut |_| ()).unwrap();
    let run = outcome.evidence.write(&out.path().join("run")).unwrap();
    let output = verify(out.path(), None).unwrap().to_string();
    for part in
        ["1 of 1 certified", "grouped by port (EWR, JFK): the number of rows", "95 % interval"]
    {
        assert!(output.contains(part), "{part}: {output}");
    }
    // 250 flights from Newark and 750 from JFK, with noise of standard deviation 7.
    for (port, flights) in [("EWR", 250.0), ("JFK", 750.0)] {
        let line = output.lines().find(|line| line.starts_with(port)).unwrap();
        let found: f64 = line.split_whitespace().nth(1).unwrap().parse().unwrap();
        assert!((found - flights).abs() < 45.0, "{line}");
    }
    let mut sum = std::fs::read(run.sum(0)).unwrap();
    sum[0] ^= 1;
    std::fs::write(run.sum(0), sum).unwrap();
    let error = verify(out.path(), None).unwrap_err().to_string();
    assert!(error.contains("not the one that the agencies certified"), "{error}");
}

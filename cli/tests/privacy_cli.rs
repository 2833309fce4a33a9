//! Command-line tests of `tributary privacy`: the calculator, verification with exit codes, and the HTML page.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use tributary_dp::{
    Identification, JobPrivacy, PrivacyStatement, Release, ReleaseParameters, Unit,
};

/// Runs the program and returns its exit code, standard output and standard error.
fn simulate(arguments: &[&str]) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
    let output = command.arg("privacy").args(arguments).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code().unwrap(), text(&output.stdout), text(&output.stderr))
}

fn run_line(line: &str) -> (i32, String, String) {
    simulate(&line.split_whitespace().collect::<Vec<_>>())
}

/// The tests share one statement, because its estimates are costly.
static STATEMENT: LazyLock<PrivacyStatement> = LazyLock::new(|| {
    let training = Release::derive(&ReleaseParameters {
        clip_norm: 1.0,
        dimension: 1000,
        noise_multiplier: 2.0,
        sampling_rate: 0.04,
        cohort: 20,
        min_survivors: 17,
        colluders: 2,
        float_error: 1e-6,
        max_units_per_node: 10_000,
        noise: Default::default(),
        count_noise: None,
        compact: None,
        rounding: None,
        exact: false,
        apart: false,
        fallback_survivors: None,
        room: None,
    });
    let job = JobPrivacy::new("training", training.unwrap(), 300, 1e-6);
    let identification = Identification {
        unit: Unit::Record,
        job_hash: Some("<b>&".to_owned()),
        book_hash: None,
        audit_lower_bound: None,
    };
    PrivacyStatement::for_job(&job, identification).unwrap().with_estimates().unwrap()
});

fn write(dir: &Path, statement: &PrivacyStatement) -> PathBuf {
    let path = dir.join("statement.json");
    std::fs::write(&path, serde_json::to_string(statement).unwrap()).unwrap();
    path
}

#[test]
fn the_calculator_answers_in_text_and_json() {
    let (code, text, _) = run_line("--epsilon 2 --sampling-rate 0.1 --rounds 200");
    assert_eq!(code, 0);
    assert!(text.contains("noise multiplier z   3.57") && text.contains("estimate"), "{text}");
    let line = "--noise-multiplier 2 --sampling-rate 0.04 --rounds 300 --nodes 20 \
                --min-survivors 17 --colluders 2 --dim 1e4 --json";
    let (code, text, _) = run_line(line);
    assert_eq!(code, 0);
    let answer: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!(answer["adversaries"].as_array().unwrap().len(), 4);
    assert!((answer["epsilon_bound"].as_f64().unwrap() - 1.88).abs() < 0.01);
    assert!(answer["epsilon_estimate"].as_f64() < answer["epsilon_bound"].as_f64());
    assert!(answer["lanes"]["bits"].as_u64().unwrap() >= 8);
    let (code, text, _) = run_line("--sampling-rate 0.1 --table --rounds 100");
    // The table has a row with 100 rounds for each of its five target epsilons.
    assert_eq!((code, text.lines().filter(|l| l.contains(" 100 ")).count()), (0, 5), "{text}");
}

#[test]
fn invalid_arguments_are_refused_with_a_remedy() {
    // Each case lists the arguments, the expected exit code and a part of the expected error message.
    for (line, code, part) in [
        ("", 1, "give exactly three of --epsilon"),
        ("--epsilon 1 --rounds 10", 1, "give exactly three of --epsilon"),
        ("--epsilon 1 --rounds 10 --sampling-rate 3", 1, "in (0, 1]"),
        ("--epsilon 1 --rounds 10 --sampling-rate 0.1 --delta 2", 1, "delta"),
        ("--table", 1, "--table needs --sampling-rate"),
        ("--epsilon one", 2, "--epsilon"),
        ("verify", 2, "STATEMENT.json"),
        ("verify nowhere.json", 1, "nowhere.json"),
    ] {
        let (actual_code, _, error) = run_line(line);
        assert_eq!(actual_code, code, "{line}: {error}");
        assert!(error.contains(part), "{line}: {error}");
    }
    let (code, help, _) = run_line("--help");
    assert!(code == 0 && help.contains("verify") && help.contains("--noise-multiplier"), "{help}");
}

#[test]
fn verify_accepts_valid_and_rejects_tampered_statements() {
    let dir = tempfile::tempdir().unwrap();
    let path = write(dir.path(), &STATEMENT);
    let file = path.to_str().unwrap();
    let (code, text, error) = simulate(&["verify", file]);
    assert_eq!(code, 0, "{error}");
    for part in ["every claim was recomputed", "GUARANTEE BY ADVERSARY", "NOT COVERED", "estimate"]
    {
        assert!(text.contains(part), "no {part} in {text}");
    }
    let forgeries: [fn(&mut PrivacyStatement); 4] = [
        |s| s.claims.as_mut().unwrap().epsilon *= 0.99,
        |s| s.claims.as_mut().unwrap().releases[0].count -= 1,
        |s| s.claims.as_mut().unwrap().adversaries[3].pld_estimate = Some(0.1),
        |s| s.trust[0] = "nobody".to_owned(),
    ];
    for (i, forgery) in forgeries.into_iter().enumerate() {
        let mut tampered = STATEMENT.clone();
        forgery(&mut tampered);
        let path = write(dir.path(), &tampered);
        let (code, _, error) = simulate(&["verify", path.to_str().unwrap()]);
        // Exit code 3 means that verification failed.
        assert_eq!(code, 3, "{i}: {error}");
        assert!(error.contains("NOT VERIFIED"), "{i}: {error}");
    }
    std::fs::write(&path, "{}").unwrap();
    let (code, _, error) = simulate(&["verify", file]);
    assert!(code == 3 && error.contains("not a privacy statement"), "{error}");
}

#[test]
fn a_statement_is_shown_as_text_and_as_a_page() {
    let dir = tempfile::tempdir().unwrap();
    let path = write(dir.path(), &STATEMENT);
    let file = path.to_str().unwrap();
    let (code, text, _) = simulate(&["show", file]);
    assert!(code == 0, "{text}");
    for part in ["Privacy statement", "epsilon = 1.8", "NOT COVERED", "the aggregator and every"] {
        assert!(text.contains(part), "no {part}: {text}");
    }
    let html = dir.path().join("page.html");
    let (code, _, error) = simulate(&["show", file, "--html", html.to_str().unwrap()]);
    assert!(code == 0 && error.is_empty(), "{error}");
    let page = std::fs::read_to_string(&html).unwrap();
    for part in ["the aggregator and every other agency", "estimate", "Trust", "holds.", "1.8"] {
        assert!(page.contains(part), "no {part}");
    }
    assert!(page.contains("&lt;b&gt;&amp;") && !page.contains("<b>&"), "text is escaped");
    assert!(!page.contains("<script") && !page.contains("http"), "self-contained");
    // A statement that fails verification is shown with a warning.
    let mut forgery = STATEMENT.clone();
    forgery.claims.as_mut().unwrap().epsilon = 0.1;
    let path = write(dir.path(), &forgery);
    let (code, _, error) = simulate(&["show", path.to_str().unwrap()]);
    assert!(code == 0 && error.contains("does NOT hold"), "{error}");
}

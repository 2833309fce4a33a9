//! What a confirmed roster gives a federation of six agencies with the preset `standard`: the aggregator cannot lower
//! the tolerated colluders, and researchers and auditors need not trust its keys.

use tributary_tests::{SHORT_TIMEOUT, eventually};

use super::setup::SetupFixture;

const AGENCIES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

#[test]
fn a_confirmed_roster_fixes_the_colluders_and_verifies_evidence() {
    let fixture = SetupFixture::new();
    let run = |arguments: &str| fixture.run(&format!("tributary {arguments}"));
    run("aggregator invite --data-dir central --out . d e f --researcher ada").ok();
    fixture.run("cp ada.invitation replaced.invitation").ok();
    run("aggregator invite --data-dir central --out . --researcher ada --again").ok();
    let _aggregator = fixture.serve();
    run("connect --invitation replaced.invitation --identity finder").refused(&["token"]);
    for agency in AGENCIES {
        fixture.setup(agency, agency, "--card card.toml").ok();
    }
    let roster = run("node peers roster --data-dir a").last_line();
    let other_roster = roster.replacen('6', "7", 1);
    let mut nodes = Vec::new();
    // The sixth agency stays away, as the aggregator could pretend.
    for agency in AGENCIES.iter().take(5) {
        run(&format!("node peers pin {roster} --data-dir {agency}")).ok();
        nodes.push(fixture.spawn(agency, &format!("tributary node serve --data-dir {agency}")));
    }

    // After a wrong fingerprint the identity trusts no agency, until the remedy is followed.
    run(&format!("connect --invitation ada.invitation --identity ada --roster {other_roster}"))
        .refused(&["no key was pinned", "--identity ada --roster"]);
    let plan = "query --identity ada --plan 'SELECT COUNT(*) FROM visits'";
    eventually("the unpinned agencies are left out", SHORT_TIMEOUT, || {
        let message = run(plan).refused(&[]);
        if message.matches("not on the roster that you pinned").count() >= 5 {
            Ok(())
        } else {
            Err(message)
        }
    });
    run(&format!("connect --identity ada --roster {roster}")).ok();
    eventually("all five agencies publish their limits", SHORT_TIMEOUT, || {
        let found = run("catalogue search --identity ada --json visits").ok();
        if found.matches("unreviewed_colluders").count() == 5 { Ok(()) } else { Err(found) }
    });

    // Five agencies tolerate one colluder by default. The query asks for two, and so needs no steward.
    let report = run("query --identity ada --format report 'SELECT COUNT(*) FROM visits'").ok();
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    run(&format!("job export --identity ada --out evidence {}", report["job"].as_str().unwrap()))
        .ok();
    let manifest = fixture.read("evidence/manifest.json");
    let job = tributary_job::Job::from_canonical(manifest.trim_end()).unwrap();
    assert_eq!((job.plan().thresholds.n, job.plan().thresholds.corrupt), (5, 2));

    run("privacy verify evidence/privacy-statement.json").ok();
    assert!(run("model verify --run evidence").ok().contains("NOT CHECKED"));
    let verdict = run(&format!("model verify --run evidence --roster {roster}")).ok();
    assert!(
        verdict.contains("are on the roster 6:") && verdict.contains("recomputed, epsilon"),
        "{verdict}"
    );
    run(&format!("model verify --run evidence --roster {other_roster}"))
        .refused(&["not on the roster"]);
}

#[test]
fn doctor_points_out_a_weak_policy_until_it_is_tightened() {
    let fixture = SetupFixture::new();
    let _aggregator = fixture.serve();
    fixture.setup("a", "a", "--card card.toml").ok();
    let remarks = || {
        let report = fixture.run("tributary node doctor --data-dir a --format json").stdout;
        report.matches("weaker than the presets").count()
    };
    assert_eq!(remarks(), 0);
    let weaken = "s/^require_sandbox.*/require_sandbox = false/; s/^\\(roster_corrupt_fraction\\).*/\\1 = 0.0/";
    fixture.run(&format!("sed -i '{weaken}' a/policy.toml")).ok();
    assert_eq!(remarks(), 2);
    fixture.run("tributary node policy tighten --data-dir a").ok();
    assert_eq!(remarks(), 0);
}

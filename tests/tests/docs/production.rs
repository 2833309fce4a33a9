//! Runs the guide "A model in production" at real nodes, and compares the predictions of its nightly batches.

#![allow(clippy::unwrap_used)]

use std::fs;

use super::guide::{assert_shown_output, chapter, page, run_page};

/// Each chapter, with the version that each of its successful batches must use.
const BATCHES: [(&str, &[usize]); 6] = [
    ("Use version 1", &[1]),
    ("Train a trial", &[1]),
    ("Promote", &[2]),
    ("Roll back", &[1]),
    ("A member leaves", &[1, 1]),
    ("Recall", &[2]),
];

/// Waits for the new period's cards, which a reader's pace allows for.
const AWAIT_CARDS: &str = r#"for agency in $agencies; do
  until tributary catalogue show $agency/visits | grep '4,000 declared'; do sleep 0.3; done
  until tributary catalogue show $agency/visits | grep -F '..2025,2026'; do sleep 0.3; done
done
study=$("#;

/// Prints what the guide does not show, and the predictions of both versions by their numbers.
const END: &str = r#"
## End
```sh
for version in 1 2; do
  tributary node model predict visits@$version tonight.csv --data-dir nih --out risks.csv --allow-recalled
  echo "predictions $(cksum < risks.csv)"
done
tributary job status visits@2
tributary job submit job.toml --periods 2026 --plan || true
tributary node model forget visits@2 --release --data-dir nih || true
tributary node audit export --data-dir nih | grep -o 'visits@current is now [^"]*'
kill $(jobs -p) || true
wait
```
"#;

fn predictions(output: &str) -> Vec<&str> {
    output.lines().filter(|line| line.starts_with("predictions ")).collect()
}

#[test]
#[ignore = "slow: trains two versions at real nodes"]
fn a_batch_changes_only_by_a_promotion_a_rollback_or_a_recall() {
    let (dir, guide) = (tempfile::tempdir().unwrap(), page("train/production.md"));
    let set_up = format!(
        "exec 2>&1\nexport XDG_CACHE_HOME=$PWD/cache\n{}",
        page("../examples/guides/second-year-files.sh")
    );
    let script = guide
        .replace("study=$(", AWAIT_CARDS)
        .replace("source ../examples/guides/second-year-files.sh", &set_up)
        .replace("}' risks.csv", "}' risks.csv && echo \"predictions $(cksum < risks.csv)\"");
    let output = run_page(&(script + END), dir.path());

    let end = chapter(&output, "End");
    let versions = predictions(end);
    assert_ne!(versions[0], versions[1]);
    assert_eq!(fs::read_to_string(dir.path().join("risks.csv")).unwrap().lines().count(), 501);
    for (title, expected) in BATCHES {
        let expected: Vec<&str> = expected.iter().map(|version| versions[version - 1]).collect();
        assert_eq!(predictions(chapter(&output, title)), expected, "{title}: {output}");
    }
    for section in guide.split("\n## ").skip(1) {
        let title = section.lines().next().unwrap();
        let printed = chapter(&output, title);
        if title == "Compare the versions" {
            // The verdict depends on the noise.
            assert!(printed.contains("95 % interval") && printed.contains("verdict"), "{printed}");
        } else {
            assert_shown_output(section, printed);
        }
    }
    for expected in [
        "visits@2 is current, promoted on",
        "the model will be a candidate",
        "the membership of doe is revoked",
        "--allow-current",
        "now visits@2 instead of visits@1\nvisits@current is now visits@1 instead of visits@2\nvisits@current is now visits@2\n",
    ] {
        assert!(end.contains(expected), "{expected}: {end}");
    }
}

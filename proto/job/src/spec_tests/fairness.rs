//! Tests of the validation errors for the fairness, repair and groups sections.

use crate::fairness::tests::text;
use crate::plan::tests::{JOB, plan};
use crate::spec::*;

/// A repair section. `keep` has, for each sex, the fraction of its negative records and the fraction of its positive
/// records that training keeps. `share` is the expected fraction of all records that is kept.
const REPAIR: &str = "\n[repair]\nby = \"sex\"\nkeep = [[0.31, 1.0], [0.55, 0.4]]\nshare = 0.6\n";

fn assert_rejected(text: &str, expected: &str) {
    let error = JobSpec::from_toml(text).unwrap_err().to_string();
    assert!(error.contains(expected), "{expected}: {error}");
}

#[test]
fn invalid_fairness_settings_give_specific_errors() {
    let fairness_job = text("attribution = true\n");
    assert!(JobSpec::from_toml(&fairness_job).is_ok());
    for (from, to, expected) in [
        ("difference = 0.1", "difference = 1.0", "must be in (0, 1)"),
        ("difference = 0.1", "difference = 0.1, ratio = 0.8", "either difference or ratio"),
        (", difference = 0.1", "", "either difference or ratio"),
        ("by = \"sex\"", "by = \"race\"", "true_positive_rate by race: data.groups has no"),
        (
            "true_positive_rate\", by = \"sex\", difference = 0.1",
            "calibration\", by = \"sex\", ratio = 0.8",
            "use difference",
        ),
        ("attribution = true", "threshold = 0.0", "fairness.threshold"),
        ("attribution = true", "noise_multiplier = 0", "fairness.noise_multiplier"),
        ("[evaluation]\n", "", "add [evaluation]"),
        (
            "[evaluation]\n",
            "[evaluation]\nevery = 2\nstopping = { metric = \"accuracy\", patience = 1 }\n",
            "evaluation.stopping",
        ),
        ("positive = \"1\", negative = \"0\"", "classes = [\"0\", \"1\", \"2\"]", "binary label"),
        ("hidden = [4]", "hidden = [400]", "fairness.attribution"),
        ("mode = \"record\"", "mode = \"silo\"", "protects agencies as a whole"),
        ("mode = \"record\"\nepsilon = 2.0", "mode = \"none\"", "no noise to protect the records"),
        ("{ column = \"sex\", values", "{ column = \"y\", values", "y is the label"),
    ] {
        let changed = fairness_job.replace(from, to);
        assert_ne!(changed, fairness_job, "{from}");
        assert_rejected(&changed, expected);
    }
    let (with_unused_groups, _) = fairness_job.split_once("[fairness]").unwrap();
    assert_rejected(with_unused_groups, "the groups are unused");
    let with_empty_gate = fairness_job
        .replace("{ metric = \"true_positive_rate\", by = \"sex\", difference = 0.1 }", "");
    assert_rejected(&with_empty_gate, "fairness.gate");
}

#[test]
fn job_without_groups_serialises_no_fairness_keys() {
    let plain = JobSpec::from_toml(JOB).unwrap();
    let json = serde_json::to_string(&plain).unwrap();
    assert!(!["groups", "fairness", "repair"].iter().any(|key| json.contains(key)), "{json}");
    let fair = JobSpec::from_toml(&text("")).unwrap();
    let json = serde_json::to_string(&fair).unwrap();
    assert_eq!(serde_json::from_str::<JobSpec>(&json).unwrap(), fair);
    assert_eq!(fair.data.without_groups(), plain.data);
}

#[test]
fn repair_shrinks_the_batch_and_validates_its_settings() {
    let text = text(REPAIR);
    assert!((plan(&text).batch - 0.6 * plan(&self::text("")).batch).abs() < 1e-9);
    for (from, to, expected) in [
        ("by = \"sex\"\nkeep", "by = \"race\"\nkeep", "repair.by"),
        ("[[0.31, 1.0], [0.55, 0.4]]", "[[0.31, 1.0]]", "each of the 2 groups of sex, but has 1"),
        ("0.31", "0.0", "repair.keep"),
        ("share = 0.6", "share = 0.3", "repair.share"),
        ("share = 0.6", "share = 1.1", "repair.share"),
    ] {
        let changed = text.replace(from, to);
        assert_ne!(changed, text, "{from}");
        assert_rejected(&changed, expected);
    }
}

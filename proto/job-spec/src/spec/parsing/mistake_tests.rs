//! How mistakes in a job file are reported, and the generated reference of its settings.

use tributary_settings::SettingError;
use tributary_settings::reference::markdown;
use tributary_settings::via_json::parse;

use crate::JobSpec;
use crate::fixtures::JOB;

fn mistakes(text: &str) -> Vec<String> {
    let parse_error = parse::<JobSpec>(text).unwrap_err();
    parse_error.mistakes.iter().map(SettingError::to_string).collect()
}

#[test]
fn unknown_key_or_variant_suggests_the_nearest_match() {
    let text = JOB.replace("learning_rate", "learning_rat");
    let field =
        "training.learning_rat: unknown field `learning_rat`, did you mean `learning_rate`?";
    assert_eq!(mistakes(&text), [field]);
    let text = JOB.replace("\"mlp\"", "\"mlpp\"");
    let family = "model.family: unknown variant `mlpp`, did you mean `mlp`?";
    assert_eq!(mistakes(&text), [family]);
    let misplaced = "training.passes: unknown field `passes` in this section: it is a top-level key, so move it above \
                     the first section";
    assert_eq!(mistakes(&JOB.replace("rounds = 10", "rounds = 10\npasses = 2")), [misplaced]);
    let without_near_match = mistakes(&JOB.replace("rounds = 10", "rounds = 10\ncolour = 1"));
    assert!(
        without_near_match[0].contains("unknown field `colour`, the valid names are `"),
        "{without_near_match:?}"
    );
}

#[test]
fn every_error_is_listed_separately_with_its_field_path() {
    let text = JOB
        .replace("[model]", "[modl]")
        .replace("hidden = [4]", "hidden = [4.5]")
        .replace("dataset = \"d\"\n", "")
        .replace("min = 0.0", "mn = 0.0")
        .replace("kind = \"category\"", "knd = \"category\"")
        .replace("delta = 1e-6", "delta = \"small\"")
        .replace("min_survivors = 4", "min_survivors = -4");
    let found = mistakes(&text);
    for expected in [
        "modl: unknown field `modl`, did you mean `model`?",
        "model.hidden.1: a float, where a whole number is expected",
        "dataset: missing field `dataset`",
        "data.features.x.mn: unknown field `mn`, did you mean `min`?",
        "data.features.k.knd: unknown field `knd`, did you mean `kind`?",
        "privacy.delta: a string, where a number is expected",
        "secure_aggregation.min_survivors: -4: must be at least 0",
    ] {
        assert!(found.iter().any(|line| line == expected), "{expected}\n{found:#?}");
    }
    assert_eq!(found.len(), 7, "{found:#?}");
}

#[test]
fn string_instead_of_table_lists_the_expected_fields() {
    let found = mistakes("[data]\nfeatures = [\"age\"]");
    let line = found.iter().find(|line| line.starts_with("data.features.1: ")).unwrap();
    assert!(line.contains("a section is expected, like { kind = \"numeric\", "), "{line}");
    assert!(line.contains("column = ..") && line.contains("min = .."), "{line}");
}

#[test]
fn british_and_american_spellings_are_aliases() {
    let british = JOB.replace("rounds = 10", "rounds = 10\noptimiser = \"adam\"");
    let american = british.replace("optimiser", "optimizer");
    assert_eq!(parse::<JobSpec>(&american).unwrap(), parse::<JobSpec>(&british).unwrap());
    // The American spelling is also accepted when another section is invalid, so only that section's mistake is
    // reported.
    assert_eq!(mistakes(&american.replace("[model]", "[modl]")).len(), 1);
    let both = british.replace("optimiser", "optimizer = \"adam\"\noptimiser");
    assert!(mistakes(&both)[0].starts_with("training.optimizer: is an alias of `optimiser`"));
    let text = include_str!("../../../../../simulations/scenarios/babble-job.toml");
    let other = text.replace("[data.text.tokenizer]", "[data.text.tokeniser]");
    assert_ne!(text, other);
    assert_eq!(parse::<JobSpec>(&other).unwrap(), parse::<JobSpec>(text).unwrap());
}

#[test]
fn toml_syntax_error_reports_its_line() {
    let found = mistakes("name = \"x\"\nagencies = = 3");
    assert!(found.len() == 1 && found[0].starts_with("line 2: "), "{found:?}");
}

#[test]
fn settings_reference_lists_every_job_section() {
    let text = markdown::<JobSpec>(3);
    for section in [
        "`[data]`",
        "`[data.label]`",
        "`[[data.features]]`",
        "`[model]`",
        "`[training.local]`",
        "`[privacy.adaptive_clip]`",
        "`[evaluation]`",
        "`[secure_aggregation]`",
    ] {
        assert!(text.contains(&format!("### {section}")), "{section}\n{text}");
    }
    assert!(text.contains("| `corrupt_fraction` | number | `0.2` |"), "{text}");
}

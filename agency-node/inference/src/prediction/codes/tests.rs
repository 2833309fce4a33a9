//! Tests of the added columns, on worked examples.

use super::*;

fn coder(label: &str, top: usize, thresholds: &[&str]) -> Result<Coder, InferenceError> {
    let review_below = thresholds.iter().map(|text| text.parse().unwrap()).collect();
    let options = CodeOptions { code: true, top: NonZeroUsize::new(top), review_below };
    Coder::new(&toml::from_str(label).unwrap(), &options)
}

const JOBS: &str =
    "column = 'job'\nclasses = ['01', '02', '03']\ntitles = ['Nurse', 'Cook', 'Clerk']";

#[test]
fn a_code_is_accepted_from_its_threshold_on_and_never_for_an_unreadable_text() {
    let coder = coder(JOBS, 2, &["0.7"]).unwrap();
    assert_eq!(
        coder.names(&[]).join(","),
        "code,title,confidence,review,review_reason,code_1,title_1,probability_1,code_2,title_2,probability_2"
    );
    let cells = |row: [f32; 3], obstacle| coder.cells(&row, obstacle).join(",");
    assert_eq!(cells([0.1, 0.7, 0.2], None), "02,Cook,0.7,no,,02,Cook,0.7,03,Clerk,0.2");
    assert_eq!(
        cells([0.4, 0.2, 0.4], None),
        "01,Nurse,0.4,yes,low_confidence,01,Nurse,0.4,03,Clerk,0.4"
    );
    assert_eq!(
        cells([0.0, 1.0, 0.0], Some(Obstacle::UnknownTokens)),
        ",,,yes,unknown_tokens,,,,,,"
    );
    assert_eq!(coder.names(&["Title".to_owned()])[..2], ["predicted.code", "predicted.title"]);
}

#[test]
fn each_of_several_targets_has_its_own_columns_and_threshold() {
    let label = "targets = [{ column = 'fire', positive = 'yes' }, { column = 'harm', codes = ['a', 'b', 'c'] }]";
    let both = coder(label, 0, &["0.9", "harm=0.6"]).unwrap();
    assert_eq!(both.names(&[])[3..6], ["fire.review_reason", "harm.code", "harm.confidence"]);
    let cells = |row: [f32; 4]| both.cells(&row, None).join(",");
    assert_eq!(cells([0.25, 0.9, 0.25, 0.8]), "not yes,0.75,yes,low_confidence,a;c,0.75,no,");
    assert_eq!(cells([f32::NAN, 0.0, 0.25, 0.0]), ",,yes,no_prediction,none,0.75,no,");
    let ranked = coder(label, 9, &[]).unwrap().cells(&[0.5, 0.1, 0.3, 0.0], None).join(",");
    assert_eq!(ranked, "yes,0.5,yes,0.5,not yes,0.5,none,0.7,b,0.3,a,0.1,c,0");
}

#[test]
fn thresholds_that_cannot_apply_are_refused() {
    for text in ["90", "-0.1", "NaN", "job=", "0,9"] {
        assert!(text.parse::<Threshold>().is_err(), "{text}");
    }
    for (thresholds, problem) in
        [(["jobs=0.5", "0.5"], "no target"), (["0.5", "0.6"], "at most one")]
    {
        assert!(coder(JOBS, 0, &thresholds).err().unwrap().to_string().contains(problem));
    }
}

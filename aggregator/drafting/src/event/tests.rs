//! Tests of the event rule: cards, codes, wording, and the defaults that are kept or contradicted.

use super::Choice::{Assumed, Contradicted, Known, Unknown};
use super::Purpose::{Probability, TimeToEvent};
use super::*;

fn event(column: &str, values: [&str; 2], requested: Option<&str>) -> Result<String, String> {
    Ok(Pair::from_values(column, values).event(requested, &mut |_| None)?.event)
}

fn pair(column: &str, card: &str) -> Option<Pair> {
    Pair::from_card(column, &toml::from_str(card).unwrap())
}

#[test]
fn the_card_takes_precedence_over_codes_and_codes_over_the_default() {
    let coded = "category = { values = ['Survived', 'Died'], codes = ['0', '1'] }";
    let flag = "category = { values = ['Event', 'Censored'], codes = ['0', '1'] }";
    let letters = "category = { values = ['B', 'A'], codes = ['0', '1'] }";
    let stated = format!("{coded}\nevent = 'Survived'");
    for (column, card, purpose, default, expected) in [
        ("status", coded, TimeToEvent, Some(0), Known(1)),
        ("status", coded, Probability, Some(0), Known(1)),
        ("status", letters, TimeToEvent, Some(0), Known(1)),
        ("status", stated.as_str(), TimeToEvent, Some(1), Known(0)),
        ("CNSR", flag, TimeToEvent, Some(0), Known(0)),
        ("CNSR", flag, Probability, Some(0), Assumed(1)),
        ("CNSR", letters, TimeToEvent, None, Unknown),
        ("CNSR", "number = { min = 0, max = 1 }\nevent = '0'", TimeToEvent, Some(1), Known(0)),
        ("status", "number = { min = 1, max = 2 }\nevent = '1.0'", TimeToEvent, Some(1), Known(0)),
        ("status", "number = { min = 1, max = 2 }", TimeToEvent, Some(1), Assumed(1)),
    ] {
        assert_eq!(
            pair(column, card).unwrap().choose(purpose, default),
            expected,
            "{column}: {card}"
        );
    }
    assert_eq!(
        pair("x", "number = { min = 0, max = 9, values = [2, 4] }").unwrap().values(),
        ["2", "4"]
    );
    assert_eq!(pair("x", "number = { min = 0, max = 2 }"), None);
    assert_eq!(pair("x", "number = { min = 0, max = 1, values = [0, 0.5, 1] }"), None);
}

#[test]
fn a_wrong_default_is_contradicted_and_a_possible_one_is_kept() {
    // The default is the second value.
    for (column, values, time_to_event, probability) in [
        ("status", ["Died", "Survived"], Contradicted(0), Assumed(1)),
        ("status", ["Deceased", "Living"], Contradicted(0), Assumed(1)),
        ("survived", ["died", "survived"], Contradicted(0), Assumed(1)),
        ("died", ["Died", "Survived"], Contradicted(0), Contradicted(0)),
        ("late", ["late", "on time"], Assumed(1), Contradicted(0)),
        ("status", ["Alive", "Dead"], Known(1), Known(1)),
        ("status", ["A", "B"], Assumed(1), Assumed(1)),
        ("status", ["no", "yes"], Known(1), Known(1)),
        ("CNSR", ["0", "1"], Contradicted(0), Known(1)),
        ("is_censored", ["no", "yes"], Contradicted(0), Known(1)),
        ("relapse_free", ["0", "1"], Contradicted(0), Known(1)),
        ("censor", ["no", "yes"], Contradicted(0), Known(1)),
        ("vital_status", ["0", "1"], Assumed(1), Known(1)),
        ("cens", ["0", "1"], Assumed(1), Known(1)),
    ] {
        let pair = Pair::from_values(column, values);
        assert_eq!(pair.choose(TimeToEvent, Some(1)), time_to_event, "{column}: {values:?}");
        assert_eq!(pair.choose(Probability, Some(1)), probability, "{column}: {values:?}");
    }
}

#[test]
fn a_default_positive_class_comes_with_a_warning() {
    let positive =
        |values| Pair::from_values("y", values).positive_class(None, 1, &mut |_| None).unwrap();
    let assumed = positive(["a", "b"]);
    assert!(
        assumed.event == "b" && assumed.warning.unwrap().contains("\"b\" is taken as the event")
    );
    assert_eq!(
        positive(["yes", "no"]),
        Chosen { event: "yes".into(), other: "no".into(), warning: None }
    );
}

#[test]
fn the_event_follows_from_the_meaning_of_the_values_in_either_order() {
    for (happened, other) in [
        ("Dead", "Censored"),
        ("died", "alive"),
        ("1:DECEASED", "0:LIVING"),
        ("readmitted", "not readmitted"),
        ("uncensored", "censored"),
        ("not censored", "censored"),
        ("Recurred", "DiseaseFree"),
        ("relapse", "relapse-free"),
        ("event", "no event"),
        ("1", "0"),
        ("1.0", "0.0"),
        // `pandas.read_sas` returns this tiny number for 0.
        ("1.0", "5.397605346934028e-79"),
        ("Yes", "no"),
    ] {
        for values in [[happened, other], [other, happened]] {
            assert_eq!(event("status", values, None).unwrap(), happened);
        }
    }
    assert_eq!(event("censored", ["dead", "alive"], None).unwrap(), "dead");
}

#[test]
fn ambiguous_event_value_prompts_the_user() {
    for (column, values) in [
        ("status", ["2", "1"]),
        ("status", ["A", "D"]),
        ("status", ["alive", "censored"]),
        ("CNSR", ["0", "1"]),
        ("isCensored", ["yes", "no"]),
        ("alive", ["true", "false"]),
        ("event_free", ["1", "0"]),
    ] {
        let refusal = event(column, values, None).unwrap_err();
        let options = format!("--event {} or --event {}", values[0], values[1]);
        assert!(refusal.contains(&options), "{refusal}");
        assert_eq!(event(column, values, Some(values[1])).unwrap(), values[1]);
        let answered = Pair::from_values(column, values).event(None, &mut |_| Some(0)).unwrap();
        assert_eq!(answered.event, values[0]);
    }
}

#[test]
fn negation_of_an_unrelated_word_does_not_decide_the_event() {
    for [first, second] in [
        ["alive, not readmitted", "readmitted"],
        ["alive without disease", "alive with disease"],
        ["alive, no relapse", "alive with disease"],
        ["died, not in hospital", "discharged"],
        ["non-fatal stroke", "healthy"],
    ] {
        for values in [[first, second], [second, first]] {
            assert!(event("status", values, None).unwrap_err().contains("--event"));
        }
    }
}

#[test]
fn a_named_value_is_found_in_any_spelling_or_refused() {
    let positive = |values, requested| {
        Pair::from_values("y", values).positive_class(Some(requested), 1, &mut |_| None)
    };
    assert_eq!(positive(["0", "1"], "0.0").unwrap().event, "0");
    let refusal = positive(["a", "b"], "c").unwrap_err();
    assert!(refusal.contains("--positive \"c\"") && refusal.contains("[\"a\", \"b\"]"));
}

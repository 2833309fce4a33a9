//! Tests that a card beside the table decides how `tributary new` reads the columns that it describes.

use tributary_drafting::Topic;
use tributary_job::spec::{BoundsFrom, LabelValues, PrivacyMode, Transform};

use super::fixture::{run_new, run_new_with_card, table};

const AGE: &str = "[columns.Age]\nnumber = { min = 0, max = 110, coded = { \"90+\" = 90 } }\n";
const PAIN: &str =
    "[columns.pain]\ncategory = { values = [\"None\", \"mild\", \"severe\", \"extreme\"] }\n";
const OUTCOME: &str = "[columns.y]\ncategory = { values = [\"Died\", \"Survived\"], codes = [\"1\", \"0\"] }\nmissing = [\"-9\"]\n";

/// Of every 50 rows, one has a marked missing outcome, one has none, and one has a code that no card lists.
fn patients() -> String {
    table("pain,age,patient,y", 500, |row, random| {
        let age = if row % 9 == 0 { "90+".to_owned() } else { random.between(20, 89).to_string() };
        let outcome =
            ["-9", "", "7"].get(row % 50).copied().unwrap_or(["0", "1"][random.flip(0.7)]);
        format!("{},{age},p{},{outcome}", ["None", "mild", "severe"][row % 3], row / 2)
    })
}

#[test]
fn complete_card_gives_public_bounds_its_level_order_its_event_and_its_person() {
    let card = format!("person = \"patient\"\n{AGE}{PAIN}{OUTCOME}");
    let drafted = run_new_with_card(&patients(), &card, "").unwrap();
    let (data, privacy) = (&drafted.job.data, &drafted.job.privacy);
    assert_eq!((data.bounds_from, privacy.mode), (BoundsFrom::Public, PrivacyMode::Person));
    assert!(!drafted.printed.contains("not covered by epsilon"), "{}", drafted.printed);
    assert_eq!(Vec::from_iter(data.features.iter().map(|feature| feature.name())), ["Age", "pain"]);
    assert_eq!(drafted.scale("Age"), (0.0, 110.0, Transform::Identity));
    assert_eq!(drafted.values("pain"), ["None", "mild", "severe", "extreme"]);
    assert_eq!((drafted.positive(), drafted.rows_used()), ("Died", 470));
    let warning = "warning: Column \"y\" has \"7\" in 10 rows, which its card";
    assert!(drafted.printed.contains(warning), "{}", drafted.printed);
    let by_row = run_new_with_card(&patients(), &card, "--person none --ignore patient").unwrap();
    assert_eq!(by_row.job.privacy.mode, PrivacyMode::Record);
}

#[test]
fn job_with_a_proposed_column_says_that_its_bounds_come_from_the_table() {
    let card = format!(
        "{PAIN}{}",
        OUTCOME.replace("\"],", "\", \"Refused\"],").replace("\"0\"", "\"0\", \"8\"")
    );
    let drafted = run_new_with_card(&patients(), &card, "--ignore patient").unwrap();
    assert_eq!(drafted.job.data.bounds_from, BoundsFrom::Table);
    assert!(drafted.printed.contains("no bounds or values for [\"age\"]"), "{}", drafted.printed);
    // No row has "Refused", so two classes remain.
    assert_eq!((drafted.positive(), drafted.scale("age").1), ("Died", 90.0));
    assert_eq!(drafted.values("pain").len(), 4);
}

#[test]
fn card_without_types_still_marks_missing_values_and_the_event() {
    let card = "[columns.y]\nmissing = [\"-9\", \"7\"]\n";
    let drafted = run_new_with_card(&patients(), card, "--ignore patient").unwrap();
    assert_eq!((drafted.positive(), drafted.rows_used()), ("1", 470));
}

#[test]
fn card_that_fits_no_row_is_refused_and_bounds_that_clamp_are_reported() {
    let card = "[columns.y]\ncategory = { values = [\"good\", \"bad\"] }\n";
    let error = run_new_with_card(&patients(), card, "").map(|_| ()).unwrap_err();
    assert!(error.contains("no row of column \"y\" has a value that its card allows"), "{error}");
    let narrow = format!("{OUTCOME}[columns.age]\nnumber = {{ min = 0, max = 50 }}\n");
    let drafted = run_new_with_card(&patients(), &narrow, "").unwrap();
    assert!(
        drafted.decision(Topic::Bounds, "age").warning
            && drafted.decision(Topic::Words, "age").warning
    );
    assert_eq!(drafted.rows_used(), 470);
}

#[test]
fn described_leak_is_only_reported_if_the_job_is_that_of_real_agencies() {
    let text =
        table("copy,x,y", 300, |row, random| format!("{0},{1:.2},{0}", row % 2, random.uniform()));
    let bounds = |name| format!("[columns.{name}]\nnumber = {{ min = 0, max = 1 }}\n");
    let partial = bounds("y") + &bounds("copy");
    assert!(run_new_with_card(&text, &partial, "").unwrap().feature("copy").is_none());
    let drafted = run_new_with_card(&text, &(partial + &bounds("x")), "").unwrap();
    assert!(drafted.feature("copy").is_some() && drafted.decision(Topic::Leak, "copy").warning);
}

#[test]
fn card_from_the_records_keeps_texts_and_their_order_but_is_not_public() {
    let text = table("x,y", 300, |row, _| {
        format!(
            "{},{}",
            if row == 0 { "rare" } else { ["low", "None", "high"][row % 3] },
            ["b", "a"][row % 2]
        )
    });
    let card = "from_records = true\n[columns.x]\ncategory = { values = [\"None\", \"low\", \"high\", \"rare\"] }\n\
                [columns.y]\ncategory = { values = [\"a\", \"b\"] }\n";
    let drafted = run_new_with_card(&text, card, "").unwrap();
    assert_eq!(drafted.values("x"), ["None", "low", "high"]);
    assert_eq!(drafted.job.data.bounds_from, BoundsFrom::Table);
    let coded = card.replace("\"b\"]", "\"b\"], codes = ['1', '0']");
    assert_eq!(
        (drafted.positive(), run_new_with_card(&text, &coded, "").unwrap().positive()),
        ("b", "a")
    );
    let numbers = "from_records = true\n[columns]\nage.number = { min = 5, max = 95, coded = { '90+' = 90 } }\n\
                   y.number = { min = 0, max = 1 }\n";
    let drafted =
        run_new_with_card(&patients(), numbers, "--ignore pain --ignore patient").unwrap();
    assert_eq!((drafted.scale("age").1, drafted.job.data.bounds_from), (95.0, BoundsFrom::Table));
}

#[test]
fn one_of_a_cards_classes_can_be_the_positive_one() {
    let text = table("x,y", 300, |row, random| {
        format!("{:.2},{}", random.normal(), ["a", "b", "c", ""][row % 4])
    });
    let card = "[columns.y]\ncategory = { values = [\"c\", \"a\", \"b\"] }\n";
    assert_eq!(run_new_with_card(&text, card, "").unwrap().classes(), ["c", "a", "b"]);
    let drafted = run_new_with_card(&text, &format!("{card}event = \"b\"\n"), "").unwrap();
    let one_against_rest = LabelValues::Binary { positive: "b".into(), negative: None };
    assert_eq!((&drafted.job.data.label.values, drafted.rows_used()), (&one_against_rest, 225));
}

#[test]
fn rarer_class_that_means_no_event_is_not_chosen_in_silence() {
    let text = table("x,y", 300, |row, random| {
        format!("{:.2},{}", random.normal(), if row % 4 == 0 { "Survived" } else { "Died" })
    });
    assert!(run_new(&text, "").has_warning());
    assert!(!run_new(&text, "--positive Died").has_warning());
}

#[test]
fn rare_class_is_filtered_by_its_code_if_the_card_comes_from_the_records() {
    let text = table("x,y", 300, |row, random| {
        format!("{:.2},{}", random.normal(), if row == 0 { 9 } else { row % 3 })
    });
    let card = "from_records = true\n[columns.y]\ncategory = { values = ['a', 'b', 'c', 'rare'], codes = ['0', '1', '2', '9'] }\n";
    for (arguments, rows) in [("", 299), ("--positive b", 300)] {
        let drafted = run_new_with_card(&text, card, arguments).unwrap();
        assert_eq!((drafted.rows_used(), drafted.job_text.contains("rare")), (rows, false));
    }
}

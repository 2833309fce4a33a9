//! Tests of expression results, missing values and syntax errors.

use proptest::prelude::*;

use super::*;

/// Evaluates an expression over a row of `(column name, cell)` pairs, and renders the result as text. The time zone is
/// UTC+1, and an invalid result is rendered as `bad`.
fn evaluate_with(text: &str, cells: &[(&str, &str)]) -> Result<String, String> {
    let expression = Expression::parse(text)?;
    let mut row = Row::default();
    row.start(1, cells.len());
    for (i, (_, cell)) in cells.iter().enumerate() {
        row.set_text(i, cell.as_bytes());
    }
    let position_of = |c: &String| cells.iter().position(|(name, _)| name == c).unwrap();
    let positions: Vec<usize> = expression.columns().iter().map(position_of).collect();
    Ok(match expression.value(&row, &positions, &Zone::new("+01:00").unwrap()) {
        Value::Missing => "missing".into(),
        Value::Invalid => "bad".into(),
        Value::Number(number) => number.to_string(),
        Value::Text(text) => format!("'{text}'"),
        Value::Boolean(truth) => truth.to_string(),
    })
}

const CELLS: [(&str, &str); 7] = [
    ("a", "6"),
    ("b", "1.5"),
    ("none", ""),
    ("word", "Type 2"),
    ("born", "1950-06-15"),
    ("seen", "2020-06-14T23:10:00"),
    ("odd name", "7"),
];

#[test]
fn operators_and_functions_give_expected_values() {
    for (text, expected) in [
        ("1 + 2 * 3 - 4 / 2", "5"),
        ("(1 + 2) * -3", "-9"),
        ("concat('Crohn''s', '')", "'Crohn's'"),
        ("2 - 1 - 1", "0"),
        ("a / b", "4"),
        ("`odd name` + 1", "8"),
        ("a > 5 and b < 2 or word == 'x'", "true"),
        ("not a > 5", "false"),
        ("a >= 6 and a <= 6 and a != 7", "true"),
        ("word == 'Type 2'", "true"),
        ("a == '6.0'", "true"),
        ("concat('#', a) == '#06'", "false"),
        ("word < 'Type 3'", "true"),
        ("born < '1960-01-01'", "true"),
        ("if(a > 5, 'old', 'young')", "'old'"),
        ("coalesce(none, none, a) + 1", "7"),
        ("missing(none)", "true"),
        ("in(word, 'Type 1', 'Type 2')", "true"),
        ("in(a, 1, 2, '6')", "true"),
        ("abs(-a) + floor(b) + round(b) + sqrt(4) + ln(1)", "11"),
        ("round(2.34567, 2)", "2.35"),
        ("min(a, b, 3) + max(a, b)", "7.5"),
        ("year(born) * 10000 + month(born) * 100 + day(born)", "19500615"),
        ("weekday(born)", "4"),
        ("hour(seen)", "23"),
        ("hour(born)", "missing"),
        ("years(born, seen)", "69"),
        ("days(born, '1950-06-25')", "10"),
        ("date('24.12.1999', 'DD.MM.YYYY')", "'1999-12-24'"),
        ("year(date('24.12.1999', 'DD.MM.YYYY'))", "1999"),
        ("date('26-Oct-69', 'D-MON-YY', 1930)", "'1969-10-26'"),
        ("year('20240310') + month(20240310)", "2027"),
        ("hour('2024-03-10 05:00:00 UTC')", "6"),
        ("hour(date('3/10/2024 5:00 UTC', 'M/D/YYYY'))", "6"),
        // An ISO date is accepted despite the pattern, because a mapping's `[written]` section may have converted the
        // cell already.
        ("date('1999-12-24', 'DD.MM.YYYY')", "'1999-12-24'"),
        ("concat(lower(word), '/', upper('x'), '/', a)", "'type 2/X/6'"),
        ("first(word, 4)", "'Type'"),
        ("last(word, 1) + 1", "3"),
        ("first('é', 5)", "'é'"),
    ] {
        assert_eq!(evaluate_with(text, &CELLS).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn missing_values_propagate_and_undefined_operations_are_invalid() {
    for (text, expected) in [
        ("none + 1", "missing"),
        ("none > 1", "missing"),
        ("none == none", "missing"),
        ("concat(a, none)", "missing"),
        ("if(none > 1, 1, 2)", "missing"),
        ("years(none, seen)", "missing"),
        ("none > 1 and a > 5", "missing"),
        ("none > 1 and a > 7", "false"),
        ("none > 1 or a > 5", "true"),
        ("a > 5 or none > 1", "true"),
        ("not none > 1", "missing"),
        ("in(none, 1)", "missing"),
        ("word * 2", "bad"),
        ("word > 5", "bad"),
        ("a / 0", "bad"),
        ("sqrt(-1)", "bad"),
        ("ln(0)", "bad"),
        ("year(word)", "bad"),
        ("year(a)", "bad"),
        ("date(word, 'YYYY')", "bad"),
        ("(a > 1) + 1", "bad"),
        ("a and b", "bad"),
        ("word * 2 > 1 or a > 1", "true"),
        ("word * none", "bad"),
    ] {
        assert_eq!(evaluate_with(text, &CELLS).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn syntax_errors_give_the_cause() {
    for (text, expected_message) in [
        ("", "ends too early"),
        ("a +", "ends too early"),
        ("a b", "unexpected b at character 3"),
        ("größe b", "unexpected b at character 7"),
        ("(a", "\")\" is missing at the end"),
        ("f(a)", "unknown function f; the available functions are if, coalesce"),
        ("if(a)", "if takes 3 arguments, not 1"),
        ("in(a)", "in takes 2 to 1000"),
        ("'abc", "is never closed"),
        ("a = 1", "'=' at character 3"),
        ("a ^ 2", "'^' at character 3"),
        ("cut(a, 1)", "unknown function cut"),
        ("1.2.3", "invalid number"),
        ("1 < a < 3", "join them with `and`"),
        ("date(a, 'DD')", "pattern like"),
        ("date(a, born)", "pattern like"),
        ("first(a, 0)", "whole number"),
        ("part(a, b)", "whole number"),
        ("* 2", "where a value is expected"),
        ("and a", "a left operand"),
    ] {
        let error = evaluate_with(text, &CELLS).unwrap_err();
        assert!(error.contains(expected_message), "{text}: {error}");
    }
    let deep = format!("{}a{}", "(".repeat(100), ")".repeat(100));
    assert!(Expression::parse(&deep).unwrap_err().contains("deep"));
    assert!(Expression::parse(&"-".repeat(3000)).unwrap_err().contains("deep"));
    assert!(Expression::parse(&"a+".repeat(3000)).unwrap_err().contains("bytes"));
}

#[test]
fn hash_partitions_are_balanced_and_deterministic() {
    let mut counts = [0; 3];
    for i in 0..3000 {
        let who = format!("patient-{i}");
        let part = evaluate_with("part(who, 3)", &[("who", &who)]).unwrap();
        assert_eq!(part, evaluate_with("part(who, 3)", &[("who", &who)]).unwrap());
        counts[part.parse::<usize>().unwrap() - 1] += 1;
    }
    assert!(counts.iter().all(|n| (900..1100).contains(n)), "{counts:?}");
    // The value is pinned so that splits made by older versions stay the same.
    assert_eq!(evaluate_with("part('patient-1', 1000)", &[]).as_deref(), Ok(PINNED));
}

/// The expected value of `part('patient-1', 1000)`.
const PINNED: &str = "301";

proptest! {
    #[test]
    fn arbitrary_expressions_never_panic(text in "[a-z0-9 ()+*/<>='`.,-]{0,60}", cell in ".{0,8}") {
        if let Ok(expression) = Expression::parse(&text) {
            let mut row = Row::default();
            row.start(1, 1);
            row.set_text(0, cell.as_bytes());
            let positions = vec![0; expression.columns().len()];
            if let Value::Number(number) = expression.value(&row, &positions, &Zone::default()) {
                prop_assert!(number.is_finite());
            }
        }
    }
}

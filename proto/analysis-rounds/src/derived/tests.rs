//! Tests the values, bounds, levels and refusals of derived variables. The expected values are R's.

use super::*;
use crate::regression::{Factor, Input, Quantity, Regression, Response};
use crate::{Context, Methods, Variable, VariableKind};

const M: f64 = f64::NAN;
/// Stands for a cell that cannot be parsed.
const BAD: f64 = f64::INFINITY;
/// 2020-01-01.
const DAY: f64 = 18_262.0;

fn column(name: &str) -> Result<Type, String> {
    let levels = |levels: &[&str]| Type::Category(levels.iter().map(ToString::to_string).collect());
    Ok(match name {
        "age" => Type::Number(Domain::from_bounds(0.0, 120.0, true)),
        "weight" => Type::Number(Domain::from_bounds(30.0, 200.0, false)),
        "height" => Type::Number(Domain::from_bounds(1.0, 2.5, false)),
        "x" => Type::Number(Domain::from_bounds(-2.0, 3.0, false)),
        "stage" => Type::Number(Domain::from_values([1.0, 2.0, 3.0, 9.0])),
        "entry" | "death" => Type::Date(Domain::from_bounds(DAY, DAY + 730.0, true)),
        "arrived" | "left" => Type::Timestamp(Domain::from_bounds(DAY, DAY + 730.9, false)),
        "smoker" => levels(&["never", "former", "current"]),
        "code" => levels(&["I21.0", "I21.9", "J44"]),
        "flag" => levels(&["false", "true"]),
        _ => return Err(format!("there is no column {name}")),
    })
}

fn compile(text: &str) -> Result<Program, String> {
    let definition = Definition { name: "v".to_owned(), expression: text.to_owned().try_into()? };
    Program::compile(&[definition], &column).map_err(|error| error.0)
}

/// Runs a program on cells in the order of its inputs.
fn run(program: &Program, cells: &[f64]) -> Value {
    let value = |cell: &f64| if cell.is_nan() { Value::MISSING } else { Value::from_number(*cell) };
    let mut results = Vec::new();
    program.run(&cells.iter().map(value).collect::<Vec<_>>(), &mut results);
    assert_eq!(results.len(), program.steps.len());
    results[program.outputs.last().unwrap().position]
}

fn evaluate(text: &str, cells: &[f64]) -> String {
    let program = compile(text).unwrap();
    let value = run(&program, cells);
    match (value.state, &program.outputs[0].kind) {
        (State::Missing, _) => "NA".to_owned(),
        (State::Undefined, _) => "undefined".to_owned(),
        (_, Type::Number(_)) => value.number.to_string(),
        (_, Type::Date(_)) => value.to_date().to_string()[..10].to_owned(),
        (_, Type::Timestamp(_)) => value.to_date().to_string(),
        (_, Type::Category(levels)) => {
            levels.get(value.number as usize).map_or("unlisted", String::as_str).to_owned()
        }
    }
}

#[test]
fn timestamps_keep_their_time_of_day() {
    let at = |hour: f64| (DAY * 86_400.0 + hour * 3600.0) / 86_400.0;
    let cases: &[(&str, &[f64], &str)] = &[
        ("(left - arrived) * 24", &[at(26.0), at(22.0)], "4"),
        ("days(arrived, left) * 24 > 4", &[at(1.0), at(5.0)], "false"),
        ("difftime(left, arrived, units = 'days')", &[at(18.0), at(6.0)], "0.5"),
        ("left - entry", &[at(18.0), DAY], "0.75"),
        ("difftime(left, entry, units = 'days')", &[at(18.0), DAY], "0.75"),
        ("days(entry, left)", &[DAY, at(42.0)], "1"),
        ("arrived + 5 / 24 == left", &[at(2.0), at(7.0)], "true"),
        ("latest(arrived, entry) + 1", &[at(7.5), DAY], "2020-01-02T07:30:00"),
        ("as.Date(left) - as.Date(arrived)", &[at(26.0), at(22.0)], "1"),
        ("as.Date(left)", &[at(26.0)], "2020-01-02"),
        ("hour(arrived) + day(arrived)", &[at(23.0)], "24"),
        ("arrived < '2020-01-01 08:00:00'", &[at(7.9)], "true"),
        ("arrived <= '2020-01-01'", &[at(1.0)], "false"),
    ];
    for (text, cells, expected) in cases {
        assert_eq!(evaluate(text, cells), *expected, "{text}");
    }
    for hours in (1..9).map(f64::from) {
        for (start, cell) in [("arrived", at(0.0)), ("entry", DAY)] {
            let text = format!("floor((as.numeric(left) - as.numeric({start})) * 24)");
            assert_eq!(evaluate(&text, &[at(hours), cell]), hours.to_string(), "{text}");
        }
    }
    assert!(compile("arrived <= '2020-01-01'").unwrap().notes[0].contains("as.Date(arrived)"));
    assert!(compile("as.Date(arrived) <= '2020-01-01'").unwrap().notes.is_empty());
    assert!(compile("hour(entry)").unwrap_err().contains("no time of day"));
    assert!(compile("entry < '2020-01-01 08:00:00'").is_err());
}

#[test]
fn values_are_those_of_r() {
    let cases: &[(&str, &[f64], &str)] = &[
        ("weight / height^2", &[80.0, 2.0], "20"),
        ("-x^2 + 2^x^2 + 1e-1 * 10 + .5", &[3.0], "504.5"),
        ("(x > 1) + (x > 2) * 2", &[3.0], "3"),
        ("exp(x)", &[-720.0], "0"),
        ("death - entry", &[DAY + 31.0, DAY], "31"),
        ("as.numeric(difftime(death, entry, units = \"days\"))", &[DAY + 31.0, DAY], "31"),
        ("entry + 366", &[DAY], "2021-01-01"),
        ("years('1950-01-02', entry) + year(entry)", &[DAY], "2089"),
        ("earliest(death, entry + 30, '2020-12-31')", &[M, DAY], "2020-01-31"),
        ("pmin(death, as.Date('2020-12-31'), na.rm = TRUE)", &[DAY + 400.0], "2020-12-31"),
        ("pmin(death, '2020-12-31')", &[M], "NA"),
        ("latest(death, entry)", &[M, M], "NA"),
        ("!is.na(death) & death <= '2020-06-30'", &[M], "false"),
        ("!is.na(death) & death <= '2020-06-30'", &[DAY], "true"),
        ("x > 1 | age > 1", &[M, 0.0], "NA"),
        ("x > 1 | age > 1", &[M, 2.0], "true"),
        ("ifelse(flag, 'a', 'b')", &[0.0], "b"),
        ("ifelse(flag == 'true', x, NA)", &[0.0, 1.0], "NA"),
        ("ifelse(x != 0, 1 / x, 0)", &[0.0], "0"),
        ("smoker %in% c('former', 'current')", &[2.0], "true"),
        ("smoker %in% c('former', 'current')", &[M], "false"),
        ("in(stage, 1, 2)", &[M], "NA"),
        ("'never' != smoker", &[1.0], "true"),
        ("cut(age, c(0, 40, 60, Inf))", &[40.0], "(0,40]"),
        ("cut(age, c(0, 40, 60, Inf), right = FALSE)", &[40.0], "[40,60)"),
        ("cut(age, c(0, 40, 60), include.lowest = TRUE)", &[0.0], "[0,40]"),
        ("cut(age, c(0, 40, 60), include.lowest = TRUE, right = FALSE)", &[60.0], "[40,60]"),
        ("cut(x, seq(0, 1, by = 0.1))", &[0.3], "(0.2,0.3]"),
        ("cut(age, c(-Inf, 40, Inf), labels = c('young', 'old'))", &[41.0], "old"),
        ("cut(entry, c('2020-01-01', '2021-01-01', Inf))", &[DAY], "[2020-01-01,2021-01-01)"),
        ("recode(smoker, former = 'ever', current = 'ever')", &[2.0], "ever"),
        ("recode(smoker, never = 0, .default = 1)", &[1.0], "1"),
        ("recode(stage, 9 = NA)", &[9.0], "NA"),
        ("recode(age, -9 = NA)", &[17.0], "17"),
        ("recode(stage, 1 = 'early', .default = 'late')", &[3.0], "late"),
        ("factor(stage, levels = c(2, 1), labels = c('two', 'one'))", &[1.0], "one"),
        ("addNA(smoker)", &[M], "(missing)"),
        ("addNA(recode(stage, 9 = NA))", &[2.0], "2"),
        ("addNA(cut(age, c(0, 40, Inf)))", &[M], "(missing)"),
        ("coalesce(smoker, 'never')", &[M], "never"),
        ("first(code, 3) == 'I21'", &[1.0], "true"),
    ];
    for (text, cells, expected) in cases {
        assert_eq!(evaluate(text, cells), *expected, "{text} of {cells:?}");
    }
}

#[test]
fn undefined_and_unlisted_values_are_never_taken_for_others() {
    let cases: &[(&str, &[f64], &str)] = &[
        ("weight / x", &[80.0, 0.0], "undefined"),
        ("log(x)", &[-1.0], "undefined"),
        ("exp(x)", &[720.0], "undefined"),
        ("cut(age, c(0, 40, 60))", &[0.0], "undefined"),
        ("addNA(cut(age, c(0, 40, 60)))", &[61.0], "undefined"),
        ("is.na(death)", &[BAD], "undefined"),
        ("earliest(death, entry)", &[BAD, DAY], "undefined"),
        ("factor(stage, levels = c(1, 2))", &[3.0], "undefined"),
        ("addNA(smoker)", &[3.0], "unlisted"),
        ("addNA(stage)", &[4.0], "unlisted"),
        ("recode(smoker, never = 0, former = 1, current = 2)", &[3.0], "undefined"),
    ];
    for (text, cells, expected) in cases {
        assert_eq!(evaluate(text, cells), *expected, "{text} of {cells:?}");
    }
    let clamped = compile("2 * clamp(x, 0, 1)").unwrap();
    let flags = [-1.0, 0.5, M].map(|cell| run(&clamped, &[cell]).is_clamped);
    assert_eq!(flags, [true, false, false]);
}

#[test]
fn levels_are_in_the_order_of_the_expression() {
    for (text, expected) in [
        ("recode(smoker, former = 'ever', current = 'ever')", "ever never"),
        ("ifelse(age < 40, 'young', ifelse(age < 60, 'middle', 'old'))", "young middle old"),
        ("addNA(stage)", "1 2 3 9 (missing)"),
        ("first(code, 3)", "I21 J44"),
        ("age > 65", "false true"),
    ] {
        let levels = expected.split(' ').map(str::to_owned).collect();
        assert_eq!(compile(text).unwrap().outputs[0].kind, Type::Category(levels), "{text}");
    }
}

fn domain(program: &Program) -> &Domain {
    let (Type::Number(domain) | Type::Date(domain)) = &program.outputs[0].kind else { panic!() };
    domain
}

#[test]
fn bounds_follow_from_those_of_the_columns() {
    for (text, min, max) in [
        ("weight / height^2", 4.8, 200.0),
        ("death - entry", -730.0, 730.0),
        ("earliest(death, '2020-01-31') - entry", -730.0, 30.0),
        ("x^2", 0.0, 9.0),
        ("weight / age", 0.25, 200.0),
        ("log2(age + 8) + 0 * log(age)", 3.0, 7.0),
        ("weight / x", f64::NEG_INFINITY, f64::INFINITY),
        ("clamp(weight / x, 10, 60)", 10.0, 60.0),
        ("ifelse(flag, 10, 20)", 10.0, 20.0),
    ] {
        let program = compile(text).unwrap();
        assert_eq!((domain(&program).min, domain(&program).max), (min, max), "{text}");
    }
    assert_eq!(domain(&compile("ifelse(flag, 10, 20)").unwrap()).values, Some(vec![10.0, 20.0]));
}

#[test]
fn a_time_between_dates_has_a_unit() {
    let texts = [
        "pmin(death - entry + 1, 90)",
        "(death - entry) / 365.25",
        "(death - entry) / 7",
        "entry + (death - entry)",
    ];
    let units = texts.map(|text| compile(text).unwrap().outputs[0].unit.name);
    assert_eq!(units, [Some("days"), Some("years"), None, None]);
}

#[test]
fn completed_years_stay_recognisable_in_arithmetic_but_not_behind_a_condition() {
    for (text, expected) in [
        ("years(entry, death)", true),
        ("pmin(12 * abs(years(entry, death)), 18)", true),
        ("(death - entry) / 365.25", false),
        ("ifelse(years(entry, death) >= 1, death - entry, 0)", false),
    ] {
        assert_eq!(compile(text).unwrap().outputs[0].unit.has_completed_years, expected, "{text}");
    }
}

#[test]
fn breaks_that_leave_out_possible_values_get_a_note() {
    for (breaks, omitted) in [
        ("c(30, 50, Inf)", Some("age outside (30,Inf]")),
        ("c(0, 50, 120)", Some("age outside (0,120]")),
        ("c(0, 50, 120), right = FALSE", Some("age outside [0,120)")),
        ("c(0, 50, 120), include.lowest = TRUE", None),
        ("c(-Inf, 50, Inf)", None),
    ] {
        let notes = compile(&format!("cut(age, {breaks})")).unwrap().notes.concat();
        assert!(omitted.map_or(notes.is_empty(), |text| notes.contains(text)), "{breaks}: {notes}");
    }
}

#[test]
fn no_value_of_a_random_expression_leaves_its_bounds() {
    let mut state = 1_u64;
    let mut random = move |count: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % count
    };
    let forms = [
        "(A + B)",
        "(A - B)",
        "(A * B)",
        "(A / B)",
        "(A)^2",
        "(A)^-1",
        "(A)^(B)",
        "pmin(A, B)",
        "latest(A, B)",
        "abs(A)",
        "floor(A)",
        "sqrt(A)",
        "log(A)",
        "round(A, 1)",
        "ifelse(A > 1, B, 2)",
        "coalesce(A, B)",
        "clamp(A, -1, 2.5)",
    ];
    let mut present = 0;
    for _ in 0..1500 {
        let mut parts = ["x", "age", "stage", "height"].map(str::to_owned).to_vec();
        for _ in 0..3 {
            let (a, b) = (&parts[parts.len() - 1 - random(2)], &parts[random(parts.len())]);
            parts.push(forms[random(forms.len())].replace('A', a).replace('B', b));
        }
        let text = parts.pop().unwrap();
        let program = compile(&text).unwrap();
        let Domain { min, max, is_whole, values } = domain(&program);
        for _ in 0..20 {
            let cell = |name: &String| {
                let choices = match name.as_str() {
                    "x" => [-2.0, -0.001, 0.0, 0.7, 3.0],
                    "age" => [0.0, 1.0, 2.0, 120.0, M],
                    "stage" => [1.0, 2.0, 3.0, 9.0, M],
                    _ => [1.0, 1.001, 1.7, 2.5, M],
                };
                choices[random(choices.len())]
            };
            let cells: Vec<f64> = program.inputs.iter().map(cell).collect();
            let Value { number, state: State::Present, .. } = run(&program, &cells) else {
                continue;
            };
            let slack = 1e-12 * number.abs() + 1e-150;
            assert!(
                min - slack <= number && number <= max + slack,
                "{text} of {cells:?}: {number}"
            );
            assert!(!is_whole || number.fract() == 0.0, "{text} of {cells:?}: {number}");
            assert!(values.iter().all(|values| values.contains(&number)), "{text} of {cells:?}");
            present += 1;
        }
    }
    assert!(present > 10_000, "{present}");
}

#[test]
fn mistakes_are_named_with_their_remedy() {
    for (text, expected) in [
        ("age +", "ends too early"),
        ("age = 3", "compare with =="),
        ("ifelse(age = 3, 1, 0)", "compare with =="),
        ("lag(age)", "unknown function lag"),
        ("agee", "there is no column agee"),
        ("'age'", "reads no column"),
        ("smoker * 2", "smoker is a category, but a number is needed"),
        ("smoker == 'nevr'", "its levels are: never, former, current"),
        ("entry + death", "death is a date, but a number is needed"),
        ("entry > 2020", "a date is needed"),
        ("entry > '1/2/2020'", "is not a date such as"),
        ("age == NA", "write is.na(x)"),
        ("cut(age, c(40, 60))", "write c(-Inf, 40, 60, Inf)"),
        ("cut(age, 4)", "a list of constants"),
        ("cut(age, c(60, 40, 0))", "ascending"),
        ("cut(age, c(0, 1, 2), labels = c('a'))", "needs 2 labels"),
        ("cut(age, c(0, 1, 2), rigth = TRUE)", "the arguments of cut are"),
        ("recode(smoker, never = 0)", "no number for 'former'"),
        ("recode(smoker, never = 'a', never = 'b')", "named twice"),
        ("addNA(weight)", "use cut(x, breaks)"),
        ("concat(smoker)", "only in an agency's mapping"),
        ("x + Inf", "Inf can be used only"),
    ] {
        let error = compile(text).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
    assert!(compile(&"x+".repeat(400)).unwrap_err().contains("more than 600"));
    assert!(compile(&["exp(x)"; 39].join("+")).is_ok());
    assert!(compile(&["exp(x)"; 40].join("+")).unwrap_err().contains("counts 100"));
    let long = |index| Definition {
        name: format!("v{index}"),
        expression: "cut(x, seq(1, 200, 1))".to_owned().try_into().unwrap(),
    };
    let error = Program::compile(&(0..30).map(long).collect::<Vec<_>>(), &column).unwrap_err();
    assert!(error.0.contains("steps"), "{error}");
}

#[test]
fn a_row_is_weighted_by_the_probability_of_the_other_treatment() {
    let input = Input { quantity: Quantity::from_column("x"), levels: Vec::new(), spline: None };
    let model = Regression {
        response: Response::Logistic { outcome: Quantity::from_column("treated") },
        inputs: vec![input],
        terms: vec![vec![Factor { input: 0, level: None }]],
        intercept: true,
        weight: None,
        agency_effects: false,
        cox: crate::regression::CoxOptions::default(),
    };
    let overlap = Overlap { model, coefficients: vec![-1.0, 1.0 + libm::log(3.0)] };
    let variable = |name| Variable { name, kind: VariableKind::Number { min: 0.0, max: 1.0 } };
    let context = Context {
        variables: ["treated", "x"].map(str::to_owned).map(variable).into(),
        agencies: Vec::new(),
        records_per_person: None,
        is_exact: false,
        methods: Methods::Version14,
    };
    let reader = overlap.reader(&context).unwrap();
    assert!((reader.weight(&[1.0, 1.0]).number - 0.25).abs() < 1e-12);
    assert!((reader.weight(&[0.0, 1.0]).number - 0.75).abs() < 1e-12);
    assert_eq!(
        [reader.weight(&[1.0, M]), reader.weight(&[0.5, 1.0])],
        [Value::MISSING, Value::UNDEFINED]
    );
    let extreme =
        Overlap { coefficients: vec![1e300, 0.0], ..overlap.clone() }.reader(&context).unwrap();
    assert!(extreme.weight(&[1.0, 0.0]).number > 0.0 && extreme.weight(&[0.0, 0.0]).number <= 1.0);
    assert!(Overlap { coefficients: vec![1.0], ..overlap }.reader(&context).is_err());
}

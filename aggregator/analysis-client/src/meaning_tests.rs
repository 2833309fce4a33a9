//! Tests that the analyses follow the cards: the event, the reference level, codes, and the case of names.

use clap::{Args, FromArgMatches};
use tributary_analysis_rounds::{Analysis, Context, Variable, VariableKind};

use crate::descriptive::testing::{Random, column, parse, run, schema};
use crate::{ColumnKind, Forecast, RegressArgs, Request, Schema, SurvivalArgs, Table1Args};

/// Returns the test schema with one more column.
fn with_column(name: &str, card: &str) -> Schema {
    let mut schema = schema(false);
    schema.columns.push(column(name, card));
    schema
}

/// Returns the compiled analysis and the warnings about its meaning, or the refusal.
fn plan<R: Args + FromArgMatches + Request>(
    options: &[&str],
    schema: &Schema,
) -> Result<(Analysis, String), String> {
    let request: R = parse(options).unwrap();
    let analysis = request.compile(schema).map_err(|error| error.to_string())?;
    let variable = |name: String| {
        let kind = match schema.column(&name).unwrap().kind.clone() {
            ColumnKind::Category { values } => VariableKind::Category { values },
            ColumnKind::Number { min, max, .. } | ColumnKind::Date { min, max } => {
                VariableKind::Number { min, max }
            }
        };
        Variable { name, kind }
    };
    let variables = analysis.method().columns().into_iter().map(variable).collect();
    let context = Context {
        variables,
        agencies: vec!["north".into()],
        records_per_person: None,
        is_exact: false,
        methods: tributary_analysis_rounds::Methods::Version14,
    };
    let forecast = Forecast { analysis: analysis.clone(), context, noise: 1.0, rows: 100_000 };
    let report = request.forecast(schema, &forecast).unwrap();
    assert!(report.cautions.iter().all(|caution| report.warnings.contains(caution)));
    Ok((analysis, report.cautions.join("\n")))
}

/// Returns the first formula that a message recommends.
fn advised_formula(message: &str) -> &str {
    message.split('"').find(|part| part.contains(" ~ ")).unwrap_or_else(|| panic!("{message}"))
}

#[test]
fn a_wrong_default_event_is_refused_with_the_formula_that_names_the_right_one() {
    for (name, card, right) in [
        ("status", "category = { values = ['Died', 'Survived'] }", "status == 'Died'"),
        ("status", "category = { values = ['Living', 'Deceased'] }", "status == 'Deceased'"),
        ("status", "category = { values = ['Alive', 'Dead', 'Unknown'] }", "status == 'Dead'"),
        ("CNSR", "number = { min = 0, max = 1 }", "CNSR == 0"),
    ] {
        let schema = with_column(name, card);
        let refusal =
            plan::<RegressArgs>(&[&format!("Surv(time, {name}) ~ arm")], &schema).unwrap_err();
        assert_eq!(advised_formula(&refusal), format!("Surv(time, {right}) ~ arm"));
        assert_eq!(plan::<RegressArgs>(&[advised_formula(&refusal)], &schema).unwrap().1, "");
        assert_eq!(plan::<SurvivalArgs>(&[advised_formula(&refusal)], &schema).unwrap().1, "");
    }
    // The numbers may count events, so none of them is recommended.
    let schema = with_column("status", "number = { min = 1, max = 3 }");
    let refusal = plan::<RegressArgs>(&["Surv(time, status) ~ arm"], &schema).unwrap_err();
    assert!(refusal.contains("status == VALUE") && refusal.contains("Poisson"), "{refusal}");
    let schema = with_column("CNSR", "number = { min = 0, max = 1 }");
    let refusal = plan::<SurvivalArgs>(&["Surv(time, cnsr) ~ 1"], &schema).unwrap_err();
    assert_eq!(advised_formula(&refusal), "Surv(time, cnsr == 0) ~ 1");
}

#[test]
fn a_possible_default_event_is_kept_with_a_warning_that_its_formula_silences() {
    for (card, formula, family, explicit) in [
        (
            "category = { values = ['B', 'A'] }",
            "Surv(time, y) ~ arm",
            "cox",
            "Surv(time, y == 'B') ~ arm",
        ),
        ("number = { min = 1, max = 2 }", "Surv(time, y) ~ arm", "cox", "Surv(time, y == 2) ~ arm"),
        (
            "number = { min = 0, max = 9, values = [1, 2] }",
            "y ~ arm",
            "logistic",
            "I(y == 2) ~ arm",
        ),
        (
            "category = { values = ['died', 'survived'] }",
            "`y` ~ arm",
            "logistic",
            "I(`y` == 'survived') ~ arm",
        ),
        ("category = { values = ['male', 'female'] }", "y ~ arm", "linear", "I(y == 'male') ~ arm"),
    ] {
        let schema = with_column("y", card);
        let (assumed, warning) =
            plan::<RegressArgs>(&[formula, "--family", family], &schema).unwrap();
        if explicit.contains('`') {
            // Between double quotes, a shell would run the name as a command.
            assert!(warning.contains(r"'I(`y` == '\''survived'\'') ~ arm'"), "{warning}");
        } else {
            assert_eq!(advised_formula(&warning), explicit);
        }
        assert_eq!(
            plan::<RegressArgs>(&[explicit, "--family", family], &schema),
            Ok((assumed, String::new()))
        );
    }
}

#[test]
fn the_cards_event_and_codes_decide_without_a_warning() {
    for (card, explicit) in [
        ("category = { values = ['Survived', 'Died'], codes = ['0', '1'] }", "'Died'"),
        ("category = { values = ['A', 'B', 'C'] }\nevent = 'A'", "'A'"),
        ("number = { min = 0, max = 1 }\nevent = '0'", "0"),
        ("category = { values = ['Alive', 'Dead'] }", "'Dead'"),
    ] {
        let schema = with_column("y", card);
        let (bare, named) = ("Surv(time, y) ~ arm", format!("Surv(time, y == {explicit}) ~ arm"));
        assert_eq!(
            plan::<RegressArgs>(&[bare], &schema).unwrap(),
            plan::<RegressArgs>(&[&named], &schema).unwrap()
        );
        assert_eq!(
            plan::<SurvivalArgs>(&[bare], &schema).unwrap(),
            plan::<SurvivalArgs>(&[&named], &schema).unwrap()
        );
    }
}

#[test]
fn survival_curves_state_an_event_that_is_not_simply_yes() {
    let request: SurvivalArgs = parse(&["Surv(time, stage == 'II') ~ 1"]).unwrap();
    let report =
        run(&request, &[[5.0, 1.0, 0.0, 1.0, 1.0]], 0.0, &mut Random(0)).unwrap().report().unwrap();
    assert_eq!(report.json["event_value"], "II");
    assert!(report.sections[0].to_string().contains("The event is the value \"II\" of stage."));
}

#[test]
fn an_event_that_the_column_cannot_have_is_refused() {
    for card in ["category = { values = ['a', 'b'] }", "number = { min = 0, max = 1 }"] {
        // A card that states only the event is completed from the rows after it has been validated.
        let mut schema = with_column("y", card);
        schema.columns.last_mut().unwrap().card.event = Some("7".to_owned());
        let refusal = plan::<RegressArgs>(&["Surv(time, y) ~ arm"], &schema).unwrap_err();
        assert!(refusal.contains("correct `event` on the card"), "{refusal}");
    }
}

#[test]
fn a_plot_repeats_a_caution_in_its_caption() {
    let request: SurvivalArgs = parse(&["Surv(time, event) ~ 1"]).unwrap();
    let outcome =
        run(&request, &[[5.0, 1.0, 0.0, 0.0, 1.0], [9.0, 0.0, 0.0, 0.0, 1.0]], 0.0, &mut Random(0))
            .unwrap();
    let figure =
        outcome.report().unwrap().with_cautions(vec!["a <b> c".to_owned()]).figure.unwrap();
    assert!(figure.svg.contains(">Warning: a &lt;b&gt; c</text>"), "{}", figure.svg);
}

#[test]
fn codes_keep_the_cards_order_and_are_not_averaged_in_silence() {
    let schema = with_column("race", "category = { values = ['3', '1', '2'] }");
    let (Analysis::Regression(model), _) =
        plan::<RegressArgs>(&["time ~ C(race)"], &schema).unwrap()
    else {
        panic!()
    };
    assert_eq!(model.inputs[0].levels, ["3", "1", "2"]);
    let (_, warning) = plan::<Table1Args>(&["--columns", "race"], &schema).unwrap();
    assert!(warning.contains("Add --categorical \"race\""), "{warning}");
    assert_eq!(
        plan::<Table1Args>(&["--columns", "race", "--categorical", "race"], &schema).unwrap().1,
        ""
    );
    let counts = with_column("visits", "number = { min = 0, max = 2, values = [0, 1, 2] }");
    assert_eq!(plan::<Table1Args>(&["--columns", "visits"], &counts).unwrap().1, "");
}

#[test]
fn formulas_that_r_reads_differently_get_a_warning_with_the_remedy() {
    let schema = with_column("dose", "number = { min = 0, max = 2, values = [0, 1, 2] }");
    let warning = |formula| plan::<RegressArgs>(&[formula], &schema).unwrap().1;
    assert!(warning("time ~ relevel(factor(dose), ref = 2)").contains("Write ref='2' or ref='1'"));
    assert_eq!(warning("time ~ relevel(factor(dose), ref = '2')"), "");
    assert!(warning("event ~ arm:I(time > 5)").contains("Write factor(I(time > 5))"));
    assert_eq!(warning("event ~ arm:factor(I(time > 5))"), "");
    assert_eq!(warning("event ~ arm * I(time > 5)"), "");
}

#[test]
fn column_names_match_in_any_case() {
    fn assert_same<R: Args + FromArgMatches + Request>(options: &[&str]) {
        let upper = |option: &&str| {
            if option.starts_with("--") {
                (*option).to_owned()
            } else {
                option.to_uppercase().replace("SURV", "Surv")
            }
        };
        let upper: Vec<String> = options.iter().map(upper).collect();
        let upper: Vec<&str> = upper.iter().map(String::as_str).collect();
        assert_eq!(
            plan::<R>(&upper, &schema(false)).unwrap(),
            plan::<R>(options, &schema(false)).unwrap()
        );
    }
    assert_same::<RegressArgs>(&["time ~ . - event", "--weight", "weight"]);
    assert_same::<SurvivalArgs>(&["Surv(time, event) ~ arm", "--weight", "weight"]);
    assert_same::<Table1Args>(&[
        "--by",
        "arm",
        "--categorical",
        "event",
        "--clip",
        "time=0:9",
        "--weight",
        "weight",
    ]);
}

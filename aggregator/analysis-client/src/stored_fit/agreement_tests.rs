//! Runs generated expressions through a mapping, a derived variable, SQL and a contrast, which must all agree.

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng as _;
use serde_json::json;
use tributary_catalogue::Codebook;
use tributary_data::mapping::{MappedTable, Mapping};
use tributary_data::query::{compute_sums, read_analysis_table};
use tributary_data::source::{CsvDialect, CsvTable, Table};
use tributary_drafting::columns::Columns;
use tributary_job::query::{Accuracy, AnswerValue, Grid, Methods, QuerySpec};

use super::{StoredColumn, StoredFit, Variables};
use crate::descriptive::testing::{Random, parse};
use crate::{AnalysisQuery, Options, RatesArgs, RegressArgs, Request, SqlQuery};

const CARD: &str = r#"
columns.id.number = { min = 0, max = 6, values = [0, 1, 2, 3, 4, 5, 6] }
columns.a.number = { min = -5, max = 5 }
columns.b.number = { min = 0, max = 9 }
columns.m.number = { min = -1e9, max = 1e9 }
columns.k.category = { values = ["x", "y", "z"] }
columns.born.date = { min = "1960-01-01", max = "2021-12-31" }
columns.came.date = { min = "2021-01-01", max = "2021-01-09", time = true }
columns.went.date = { min = "2021-01-01", max = "2021-01-09", time = true }
"#;

const ROWS: &str = "id,a,b,k,born,came,went
0,1.5,2,x,1960-02-29,2021-01-01 22:00:00,2021-01-02 02:00:00
1,-4,0,y,2021-01-02,2021-01-02 00:00:00,2021-01-02 04:00:00
2,2,2,z,1999-01-03,2021-01-03 08:10:07,2021-01-09 23:59:59
3,0,7.25,x,2021-01-05,2021-01-05 13:00:00,2021-01-05 13:00:00
4,,9,y,,2021-01-02 08:00:00,2021-01-01 09:30:00
5,5,,,1980-12-31,,2021-01-04 18:45:00
6,,1,z,1970-01-01,2021-01-02 01:00:00,
";

struct Generator(Random);

impl Generator {
    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[(self.0.uniform() * choices.len() as f64) as usize]
    }

    /// Fills a template in which `N` is a number, `C` a condition, `D` a date or timestamp and `T` a timestamp.
    fn fill(&mut self, template: &str, depth: u32) -> String {
        let plain = ["a", "b", "a", "b", "2", "0.5", "days(came, went)", "hour(T)", "day(D)"];
        let mut text = String::new();
        for letter in template.chars() {
            let part = match letter {
                'N' if depth == 0 => self.pick(&plain),
                'N' => self.pick(&[
                    "(N + N)",
                    "N - N",
                    "N * N",
                    "(N + N)",
                    "N - N",
                    "N * N",
                    "-(N)",
                    "N / 4",
                    "N / (abs(N) + 1)",
                    "min(N, N)",
                    "max(N, N)",
                    "floor(N)",
                    "round(N, 1)",
                    "sqrt(abs(N))",
                    "ln(abs(N) + 1)",
                    "if(C, N, N)",
                    "if(C, N, N)",
                    "coalesce(N, N)",
                    "days(T, T) * 24",
                    "days(born, T) / 1000",
                    "years(born, D)",
                    "weekday(D)",
                ]),
                'C' => self.pick(&[
                    "N < N",
                    "N >= N",
                    "a == b",
                    "missing(N)",
                    "missing(D)",
                    "k == 'x'",
                    "k != 'y'",
                    "in(k, 'x', 'z')",
                    "upper(k) != 'Y'",
                    "D <= D",
                    "D == D",
                    "T > '2021-01-02'",
                    "T >= '2021-01-02 08:00:00'",
                    "days(came, went) * 24 >= 4",
                    "(C and C)",
                    "(C or C)",
                    "not C",
                ]),
                'D' => self.pick(&["born", "T"]),
                'T' => self.pick(&["came", "went"]),
                _ => {
                    text.push(letter);
                    continue;
                }
            };
            text.push_str(&self.fill(part, depth.saturating_sub(1)));
        }
        text
    }
}

fn columns() -> Columns {
    Columns::merge([("north", &Codebook::from_toml(CARD).unwrap())])
}

fn table() -> impl Table {
    CsvTable::with_dialect(ROWS.as_bytes(), CsvDialect::default(), None).unwrap()
}

/// Returns the mean of an SQL expression for each row.
fn by_sql(table: &mut dyn Table, value: &str, derive: &[String]) -> Vec<Option<f64>> {
    let sql = format!("SELECT id, AVG({value}) FROM trial GROUP BY id ORDER BY id");
    let compiled = SqlQuery::parse(&sql, derive).unwrap().compile(&columns(), &Default::default());
    let (query, grid) = (compiled.unwrap().0, Grid::finest(7));
    let sums = compute_sums(table, &query, grid, &mut ChaCha20Rng::seed_from_u64(1)).unwrap().sums;
    let mean = |row: &Vec<AnswerValue>| match &row[1] {
        AnswerValue::Figure(figure) => figure.value,
        AnswerValue::Group(_) => panic!("{row:?}"),
    };
    query.answer(&sums, Accuracy::exact(grid)).unwrap().rows.iter().map(mean).collect()
}

fn compile(request: &dyn Request, derive: &str) -> QuerySpec {
    // `parse` appends the table's name, which becomes the value of the last option.
    let mut options: Options = parse(&["--epsilon", "none", "--derive"]).unwrap();
    options.derive = vec![derive.to_owned()];
    let question = AnalysisQuery::new(request, &options).unwrap();
    let schema = question.schema(&columns(), vec![("north".to_owned(), 7)]).unwrap().0;
    question.compile(&columns(), &schema).unwrap().0
}

/// Returns a column's cells as an analysis receives them.
fn cells(query: &QuerySpec, column: &str) -> Vec<Option<f64>> {
    let (units, _) =
        read_analysis_table(&mut table(), query, &mut ChaCha20Rng::seed_from_u64(1)).unwrap();
    let names = query.analysis.as_ref().unwrap().method().columns();
    let index = names.iter().position(|name| name == column).unwrap();
    let cells =
        units.units().flat_map(|unit| unit.rows().map(|row| row[index]).collect::<Vec<_>>());
    cells.map(|cell| Some(cell).filter(|cell| !cell.is_nan())).collect()
}

/// Returns the JSON of a fit with an intercept and numeric terms, without estimates.
fn stored_fit(query: &QuerySpec) -> serde_json::Value {
    let (analysis, context) = query.analysis_at(&[]).unwrap();
    let size = context.variables.len();
    let stored: Vec<_> = context.variables.into_iter().map(StoredColumn::from_variable).collect();
    let (terms, covariance) = (vec![json!({ "term": "" }); size], vec![vec![0.0; size]; size]);
    let mut fit = json!({
        "formula": "", "model": analysis.regression(), "columns": stored, "covariance": covariance, "terms": terms,
    });
    Variables::from_query(query).add_to_json(fit.as_object_mut().unwrap());
    fit
}

/// Returns the weight of `v` in the contrast of two rows.
fn by_contrast(query: &QuerySpec, rows: [usize; 2]) -> f64 {
    let lines: Vec<&str> = ROWS.lines().collect();
    let [left, right] = rows.map(|row| {
        let cells = lines[0].split(',').zip(lines[row + 1].split(','));
        let read = cells.filter(|(name, _)| *name != "id" && query.columns.contains_key(*name));
        read.map(|(name, cell)| format!("{name}={cell}")).collect::<Vec<_>>().join(", ")
    });
    let fit = StoredFit::from_json(&stored_fit(query)).unwrap();
    let columns = super::comparison::Columns::new(&fit).unwrap();
    let [left, right] = [left, right].map(|text| columns.parse(&[text]).unwrap());
    columns.difference(&left, &right, &columns.parse::<&str>(&[]).unwrap()).unwrap()[1]
}

#[track_caller]
fn assert_agree(found: &[Option<f64>], expected: &[Option<f64>], text: &str) {
    let is_same = |(a, b): (&Option<f64>, &Option<f64>)| match (a, b) {
        (Some(a), Some(b)) => (a - b).abs() < 1e-4,
        _ => a == b,
    };
    let agree = found.len() == expected.len() && found.iter().zip(expected).all(is_same);
    assert!(agree, "{text}: {found:?} is not {expected:?}");
}

#[test]
fn every_evaluator_gives_an_expression_the_same_value() {
    let (mut generator, mut in_sql) = (Generator(Random(86)), 0);
    let request: RegressArgs = parse(&["id ~ v"]).unwrap();
    for depth in [1, 2, 3].repeat(100) {
        // The last term keeps the expression from being constant.
        let text = generator.fill("N + coalesce(b, 0) / 8", depth);
        let derive = format!("v = {text}");
        let query = compile(&request, &derive);
        let derived = cells(&query, "v");

        let mapping = Mapping::parse(&format!("[columns.m]\nexpr = \"{text}\"")).unwrap();
        let mut mapped = MappedTable::new(Box::new(table()), &mapping);
        assert_agree(&by_sql(&mut mapped, "m", &[]), &derived, &text);
        assert_agree(&by_sql(&mut table(), "v", &[derive]), &derived, &text);
        // The first four rows have no missing cell.
        for row in 1..4 {
            let difference = derived[row].zip(derived[0]).map(|(left, right)| left - right);
            assert_agree(&[Some(by_contrast(&query, [row, 0]))], &[difference], &text);
        }
        let sql = text.replace("days(came, went)", "(went - came)").replace("coalesce(b, 0)", "b");
        if !sql.replace("went", "").replace("came", "").contains(|letter: char| letter > 'b') {
            let mut expected = derived;
            expected[5] = None;
            assert_agree(&by_sql(&mut table(), &sql, &[]), &expected, &sql);
            in_sql += 1;
        }
    }
    assert!(in_sql >= 10, "{in_sql}");
}

#[test]
fn timestamps_keep_their_time_of_day() {
    let regression: RegressArgs = parse(&["id ~ v"]).unwrap();
    let rates: RatesArgs = parse(&["Surv(came, went, k == 'x') ~ 1"]).unwrap();
    let derived = compile(&regression, "v = (went - came) * 24");
    assert_eq!(cells(&derived, "v")[..2], [Some(4.0); 2]);
    let direct = compile(&rates, "unused = a");
    let (came, went) = (cells(&direct, "came"), cells(&direct, "went"));
    let stays = [0, 1].map(|row| Some((went[row].unwrap() - came[row].unwrap()) * 24.0));
    assert_agree(&stays, &[Some(4.0); 2], "rates");
    // A query that version 15 did not change keeps its name, and so finds its stored answer.
    let dates = compile(&regression, "v = year(born)");
    assert_eq!(dates.methods, Methods::Version14);
}

#[test]
fn a_contrast_that_needs_a_further_column_asks_for_it_and_older_fits_need_no_types() {
    let request: RegressArgs = parse(&["id ~ a + v"]).unwrap();
    let fit = |derive: &str, has_types: bool| {
        let mut fit = stored_fit(&compile(&request, derive));
        fit.as_object_mut().unwrap().retain(|key, _| has_types || key != "derived_from");
        StoredFit::from_json(&fit).unwrap()
    };
    let weights = |fit: StoredFit, at: &[String]| {
        fit.contrast_weights("a=3 vs a=1", at).map_err(|error| format!("{error:#}"))
    };
    assert_eq!(weights(fit("v = a * a", false), &[]).unwrap(), [0.0, 2.0, 8.0]);
    assert_eq!(weights(fit("v = b * b", false), &[]).unwrap(), [0.0, 2.0, 0.0]);
    assert_eq!(weights(fit("v = a * b", true), &["b=5".to_owned()]).unwrap(), [0.0, 2.0, 10.0]);
    assert!(weights(fit("v = a * b", true), &[]).unwrap_err().contains("depends on b; give"));
    assert!(weights(fit("v = a * b", false), &[]).unwrap_err().contains("Print it again"));
    let undefined = weights(fit("v = clamp(a / (a - 1), 0, 9)", true), &[]);
    assert!(undefined.unwrap_err().contains("undefined"));
}

#[test]
fn comparing_a_derived_variable_warns_if_other_terms_of_its_source_stay_fixed() {
    let request: RegressArgs = parse(&["id ~ a + v"]).unwrap();
    let warnings = |derive: &str, contrast: &str, curve: Option<&str>| {
        let json = stored_fit(&compile(&request, derive));
        let fit = StoredFit::from_json(&json).unwrap();
        fit.warn_about_partial_effects(&[contrast.to_owned()], curve).concat()
    };
    assert!(warnings("v = a * a", "v=4 vs v=1", None).starts_with("v is derived from a,"));
    assert!(warnings("v = a * a", "a=2 vs a=1", Some("v")).starts_with("v is derived from a,"));
    assert_eq!(warnings("v = a * a", "a=2 vs a=1", Some("a")), "");
    assert_eq!(warnings("v = a * a", "a=2, v=4 vs a=1, v=1", None), "");
    assert_eq!(warnings("v = b * b", "v=4 vs v=1", None), "");
}

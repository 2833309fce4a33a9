//! Random mappings and queries.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use tributary_job::query::{
    Column, Comparison, Filter, Key, Person, QuerySpec, Tally, TimeField, TimePart, TimeUnit,
};

use super::Dice;
use crate::query::tests::{self, moments, rows};

/// Rules, with `#` and `@` for columns of the file.
const RULES: [&str; 12] = [
    "from = '#'",
    "from = '#'\nscale = 0.3\noffset = 1.0",
    "from = '#'\ndecimal = ','\nmissing = ['2', 'b']",
    "from = '#'\nvalues = { 1 = 'a', 2 = 'b', a = '5' }",
    "from = '#'\nvalues = { 1 = 'a', true = 'b' }\nkeep_others = true",
    "from = '#'\ndate = 'D/M/YYYY'",
    "expr = '# / @'",
    "expr = 'coalesce(#, @, 3)'",
    "expr = 'if(missing(c0), #, concat(@, c0))'",
    "expr = 'days(#, @)'",
    "expr = 'year(#) - 2020'",
    "expr = '2 + 2'",
];

const FILTERS: [&str; 4] = ["# != 1", "not missing(#)", "# > 1 or missing(@) or @ < 4", "1 < 2"];

const COLUMN_FORMATS: [&str; 5] =
    ["decimal = ','", "decimal = '.'", "date = 'D/M/YYYY'", "date = 'YYYYMMDD'", "truth = true"];

/// Returns a random mapping for a file with these columns, and the resulting column names.
pub(super) fn mapping(
    dice: &mut Dice,
    source_columns: &[String],
    path: &Path,
) -> (String, Vec<String>) {
    let (mut text, mut columns) = (String::new(), source_columns.to_vec());
    let filled = |dice: &mut Dice, of: &[&str]| {
        dice.choose(of)
            .replace('#', &dice.choose(source_columns))
            .replace('@', &dice.choose(source_columns))
    };
    if dice.one_in(4) {
        writeln!(text, "rows = '{}'", filled(dice, &FILTERS)).unwrap();
    }
    if dice.one_in(3) {
        text += "missing = ['-99', '2', 'A']\n";
    }
    if dice.one_in(3) {
        text += "[file]\ntimezone = '+05:30'\n";
    }
    if path.extension().is_some_and(|ending| ending == "csv") {
        let [whole_rows, quoted, loose, backslashes] = [2, 4, 2, 4].map(|cases| dice.one_in(cases));
        let multiline = !dice.one_in(3);
        writeln!(
            text,
            "[found]\nheader_lines = 1\nmultiline = {multiline}\n[found.texts]\nwhole_rows = {whole_rows}\nquoted = {quoted}\n\
             lines = 4\nloose_marks = {loose}\nopen_ends = 'later'\nbackslashes = {backslashes}"
        )
        .unwrap();
    }
    text += "[found.types]\n";
    for column in source_columns {
        if dice.one_in(4) {
            writeln!(text, "{column} = '{}'", dice.choose(&["whole", "numbers", "dates"])).unwrap();
        }
    }
    for column in source_columns {
        if dice.one_in(5) {
            writeln!(text, "[written.{column}]\n{}", dice.choose(&COLUMN_FORMATS)).unwrap();
        }
    }
    for rule in 0..dice.below(4) {
        writeln!(text, "[columns.m{rule}]\n{}", filled(dice, &RULES)).unwrap();
        columns.push(format!("m{rule}"));
    }
    (text, columns)
}

/// Returns a random query over some of these columns.
pub(super) fn random_query(dice: &mut Dice, sources: &[String]) -> QuerySpec {
    let mut spec = tests::query_with_tables(Vec::new());
    let columns = if dice.one_in(15) { 0 } else { 1 + dice.below(4) };
    spec.columns = (0..columns).map(|at| column(dice, sources, at)).collect();
    let columns = &spec.columns.clone();
    if columns.is_empty() {
        spec.tables.push(rows());
    } else {
        spec.filter = dice.one_in(3).then(|| filter(dice, columns, 3));
        spec.groups = dice.vec_up_to(2, |dice| key(dice, columns));
        spec.tables = (0..=dice.below(3)).map(|_| tally(dice, columns)).collect();
    }
    if dice.one_in(4) {
        let (column, records) = (dice.choose(sources), dice.choose(&[1, 3, u32::MAX]));
        spec.person = Some(Person { column, records });
        spec.tables.push(Tally { persons: true, weight: 2, ..rows() });
    }
    spec
}

type Columns = BTreeMap<String, Column>;

fn column(dice: &mut Dice, sources: &[String], at: usize) -> (String, Column) {
    let (column, (min, max)) = (dice.choose(sources), dice.choose(&[(0.0, 7.0), (-3.0, 1e5)]));
    let values = ["a", "b", "1", "2.5", "true", "2024-01-31", "a text of more than fifteen bytes"];
    let parts = [TimePart::Unit(TimeUnit::Day), TimePart::Field(TimeField::Hour)];
    match dice.below(5) {
        0 => (column, Column::Text { values: values.map(str::to_owned).to_vec() }),
        1 => (format!("t{at}"), Column::Time { column, part: dice.choose(&parts), min, max }),
        _ => (column, Column::Number { min, max }),
    }
}

/// One of the columns, and whether it has numbers.
fn random_column(dice: &mut Dice, columns: &Columns) -> (String, bool) {
    let (name, column) = columns.iter().nth(dice.below(columns.len())).unwrap();
    (name.clone(), column.bounds().is_some())
}

fn filter(dice: &mut Dice, columns: &Columns, depth: usize) -> Filter {
    use Comparison::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual};
    let part = |dice: &mut Dice| filter(dice, columns, depth - 1);
    match (dice.below(if depth == 0 { 4 } else { 9 }), random_column(dice, columns)) {
        (0, (column, _)) => Filter::Missing { column },
        (1..4, (column, true)) => {
            let is = dice.choose(&[Less, LessOrEqual, Equal, GreaterOrEqual, Greater]);
            Filter::Compare { column, is, to: dice.choose(&[0.0, 1.0, 2.5, 5000.0]) }
        }
        (1..4, (column, false)) => {
            let values = dice.vec_up_to(4, |dice| dice.choose(columns[&column].values()));
            Filter::In { column, values }
        }
        (4, _) => Filter::Not(Box::new(part(dice))),
        (5, _) => Filter::All(dice.vec_up_to(3, part)),
        _ => Filter::Any(dice.vec_up_to(3, part)),
    }
}

fn key(dice: &mut Dice, columns: &Columns) -> Key {
    match (random_column(dice, columns), dice.one_in(2)) {
        ((column, false), _) => Key::Values { column },
        ((column, true), true) => Key::Numbers { column, values: vec![0.0, 0.1, 1.0, 5.0] },
        ((column, true), false) => {
            Key::Bands { column, width: 1.5, first: -1, count: 5, times: 1.0 }
        }
    }
}

fn tally(dice: &mut Dice, columns: &Columns) -> Tally {
    let random_moments =
        |dice: &mut Dice| match (random_column(dice, columns), random_column(dice, columns)) {
            ((x, true), (y, true)) if x != y => {
                moments(&[&x, &y], &[[0, 0], [1, 0], [0, 2], [1, 1]])
            }
            ((x, true), _) => moments(&[&x], &[[1, 0], [2, 0]]),
            ((x, false), _) => moments(&[&x], &[[0, 0]]),
        };
    Tally {
        filter: dice.one_in(3).then(|| filter(dice, columns, 2)),
        bands: dice.one_in(3).then(|| key(dice, columns)),
        moments: dice.vec_up_to(2, random_moments),
        ..rows()
    }
}

/// A query about every column of [`write_long_table`](super::files::write_long_table), and about `m`.
pub(super) fn long_table_query(person: Option<(&str, u32)>) -> QuerySpec {
    let both = moments(&["c0", "m"], &[[1, 0], [1, 1]]);
    let mut spec = tests::query_with_tables(vec![Tally { moments: vec![both], ..rows() }]);
    let values =
        [7, 40_000, 69_999].map(|of| format!("somebody with a long name and the number {of}"));
    let number = || Column::Number { min: 0.0, max: 80_000.0 };
    let columns =
        [("c0", number()), ("m", number()), ("c2", Column::Text { values: values.to_vec() })];
    spec.columns = columns.map(|(name, column)| (name.to_owned(), column)).into();
    spec.filter = Some(Filter::Compare { column: "m".into(), is: Comparison::Greater, to: 99.0 });
    spec.groups = vec![Key::Values { column: "c2".into() }];
    spec.person = person.map(|(column, records)| Person { column: column.to_owned(), records });
    spec
}

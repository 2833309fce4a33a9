//! The property that a row's prediction does not depend on the other rows of its file.

use rand_chacha::ChaCha20Rng;
use tributary_federation::draws::{shuffle, stream, uniform_below};
use tributary_federation::tables::user_tables::NumberColumns;
use tributary_job::Normalisation;
use tributary_job::family::Mlp;
use tributary_job::spec::{DataSpec, DatePart, FeatureSpec, LabelSpec, ModelSpec, Transform};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::write_model;
use tributary_value::calendar::Moment;

use super::*;

/// How a site writes its table: the delimiter, a template of 1234.5, a template of dates, and false and true.
#[derive(Debug, Clone, Copy)]
struct Style(char, &'static str, &'static str, [&'static str; 2]);

/// The style that needs no detection, which gives the expected values.
const PLAIN: Style = Style(',', "1234.5", "YYYY-MM-DD", ["0", "1"]);
const GERMAN: Style = Style('\t', "1.234,5", "DD/MM/YYYY", ["f", "t"]);
const AMERICAN: Style = Style('\t', "1,234.5", "MM/DD/YYYY", ["0", "1"]);

/// Styles, with the settings that their training tables need.
const STYLES: [(Style, &str); 12] = [
    (PLAIN, ""),
    (GERMAN, ""),
    (AMERICAN, ""),
    (Style(';', "1.234,5", "DD.MM.YYYY", ["FALSE", "TRUE"]), ""),
    (Style(',', "1.234,5", "DD-MM-YYYY", ["F", "T"]), ""),
    (Style(',', "1,234.5", "MM-DD-YYYY", ["no", "yes"]), ""),
    (Style('|', "1.234,5 EUR", "DD/MM/YYYY 08:30", ["0", "1"]), ""),
    (Style(',', "$1,234.5", "MM/DD/YYYY 8:30 PM", ["f", "t"]), ""),
    (Style(';', "1 234,5", "DD/MM/YY", ["0", "1"]), "date = 'D/M/YY'\nfirst_year = 1950"),
    (Style(';', "1'234.5", "MM-DD-YY", ["0", "1"]), "date = 'M/D/YY'\nfirst_year = 1950"),
    (Style(';', "1234,5", "YYYYMMDD", ["0", "1"]), "date = 'YYYYMMDD'"),
    (Style('\t', "1.234,5", "MM.DD.YYYY", ["0", "1"]), "date = 'M.D.YYYY'\ndecimal = ','"),
];

/// A record. Its amount has a whole part and cents.
#[derive(Debug, Clone, Copy)]
struct Record {
    amount: Option<(usize, usize)>,
    month: usize,
    day: usize,
    flag: usize,
    code: &'static str,
}

const CODES: [&str; 5] = ["007", "7", "1.1", "1.10", "NA"];

/// A whole amount on 5 December, of which most styles show neither the decimal mark nor the order.
const AMBIGUOUS: Record = Record { amount: Some((8500, 0)), month: 12, day: 5, flag: 0, code: "7" };

impl Record {
    /// Draws a record, whose amount and date are each ambiguous about one time in three.
    fn draw(rng: &mut ChaCha20Rng) -> Self {
        let mut below = |count| uniform_below(rng, count);
        let amount = (below(9000), if below(3) == 0 { 0 } else { 1 + below(99) });
        let amount = (below(10) > 0).then_some(amount);
        Self {
            amount,
            month: 1 + below(12),
            day: 1 + below(28),
            flag: below(2),
            code: CODES[below(5)],
        }
    }

    fn line(&self, Style(delimiter, number, date, truths): Style) -> String {
        let amount = self.amount.map_or("NA".to_owned(), |(whole, cents)| {
            let (prefix, rest) = number.split_once('1').unwrap();
            let (group, rest) = rest.split_once("234").unwrap();
            let (mark, suffix) = rest.split_once('5').unwrap();
            let grouped = format!("{}{group}{:03}", whole / 1000, whole % 1000);
            let whole = if whole < 1000 { whole.to_string() } else { grouped };
            let cents = if cents == 0 { String::new() } else { format!("{mark}{cents:02}") };
            format!("{prefix}{whole}{cents}{suffix}")
        });
        let date = date.replace("YYYY", "2024").replace("YY", "24");
        let date = date.replace("MM", &format!("{:02}", self.month));
        let date = date.replace("DD", &format!("{:02}", self.day));
        let quote = |cell: &str| {
            if cell.contains(delimiter) { format!("\"{cell}\"") } else { cell.to_owned() }
        };
        [&amount, &date, truths[self.flag], self.code].map(quote).join(&delimiter.to_string())
    }
}

fn lines(records: &[Record], style: Style) -> Vec<String> {
    records.iter().map(|record| record.line(style)).collect()
}

/// A folder with a model that has stored the notations of its sites' tables.
struct Trained(tempfile::TempDir);

impl Trained {
    fn new(sites: &[(Style, &str)], records: &[Record]) -> Self {
        let day = |text| Moment::parse(text).unwrap();
        let features = vec![
            FeatureSpec::numeric("amount", 0.0, 9000.0, Transform::Identity),
            DatePart::ALL[0].feature("seen", day("2024-01-01"), day("2024-12-31")),
            DatePart::ALL[1].feature("seen", day("2024-01-01"), day("2024-12-31")),
            FeatureSpec::numeric("flag", 0.0, 1.0, Transform::Identity),
            FeatureSpec::Category {
                column: "code".into(),
                values: CODES[..4].iter().map(|&code| code.into()).collect(),
            },
        ];
        let data = DataSpec::new(LabelSpec::binary("y", "1", "0"), features);
        let model = ModelDescription {
            job: None,
            data: DataSpec { dates: vec!["seen".into()], ..data },
            model: ModelSpec::Mlp(Mlp { hidden: vec![4] }),
            normalisation: Normalisation { mean: vec![0.0; 3], inverse_sd: vec![1.0; 3] },
            personal: Vec::new(),
            agency: None,
        };
        let trained = Self(tempfile::tempdir().unwrap());
        let (mut formats, mut notations) = (Vec::new(), Vec::new());
        for (style, settings) in sites {
            let format: TableFormat = toml::from_str(settings).unwrap();
            let table = trained.write(style.0, &lines(records, *style));
            let file = format.detect_file_format(&table, &NumberColumns::from_spec(&model.data));
            notations.extend(file.unwrap().source_notations());
            formats.push(format);
        }
        let rules = TableFormat::to_reading_rules(&formats, &notations, &model.data);
        assert!(!rules.to_entry().1.contains("date"), "release 0.7.0 refuses that setting");
        let (layout, mut metadata) = (model.layout(), model.to_metadata().unwrap());
        metadata.extend(rules.to_entries());
        let file = trained.0.path().join(MODEL);
        write_model(&file, &layout, &layout.initial_parameters(1), &metadata).unwrap();
        trained
    }

    fn write(&self, delimiter: char, lines: &[String]) -> PathBuf {
        let header = ["amount", "seen", "flag", "code"].join(&delimiter.to_string());
        let path = self.0.path().join("rows.csv");
        std::fs::write(&path, format!("{header}\n{}\n", lines.join("\n"))).unwrap();
        path
    }

    /// Returns the model's inputs for each line, or the refusal.
    fn inputs(
        &self,
        delimiter: char,
        lines: &[String],
        tables: TableOptions,
    ) -> Result<Vec<String>, String> {
        let out = self.0.path().join("out.csv");
        let request = prediction::Request { out: out.clone(), inputs: true, ..Default::default() };
        let (table, model) = (self.write(delimiter, lines), self.0.path().to_owned());
        let options = PredictOptions { table, model, request, assets: None, tables };
        predict(&options, TrainerKind::Reference).map_err(|error| error.to_string())?;
        Ok(std::fs::read_to_string(out).unwrap().lines().skip(1).map(str::to_owned).collect())
    }

    fn read(&self, records: &[Record], style: Style) -> Result<Vec<String>, String> {
        self.inputs(style.0, &lines(records, style), options(""))
    }
}

fn options(settings: &str) -> TableOptions {
    TableOptions { mapping: None, card: None, format: toml::from_str(settings).unwrap() }
}

/// Returns seeded records, of which the first is ambiguous.
fn records() -> Vec<Record> {
    let mut rng = stream(1, "notations", &[]);
    [AMBIGUOUS].into_iter().chain((0..120).map(|_| Record::draw(&mut rng))).collect()
}

/// Returns the inputs of the records, from a table that has no ambiguous cell.
fn expected(records: &[Record], style: Style) -> Vec<String> {
    // The time of day is part of the first feature of a date.
    let date = match style.2.split_once(' ') {
        Some((_, "08:30")) => "YYYY-MM-DD 08:30",
        Some(_) => "YYYY-MM-DD 20:30",
        None => PLAIN.2,
    };
    Trained::new(&[(PLAIN, "")], records).read(records, Style(',', PLAIN.1, date, PLAIN.3)).unwrap()
}

#[test]
fn a_rows_inputs_do_not_depend_on_the_other_rows_of_its_file() {
    let (records, mut rng) = (records(), stream(2, "notations", &[]));
    let (mut refused, mut accepted) = (0, 0);
    for (style, settings) in STYLES {
        let (model, expected) =
            (Trained::new(&[(style, settings)], &records), expected(&records, style));
        assert_eq!(model.read(&records, style).as_ref(), Ok(&expected), "{style:?}");
        let mut order = Vec::from_iter(0..records.len());
        for size in [1, 1, 1, 1, 1, 2, 2, 3, 5, 20] {
            let rows = Vec::from_iter(order[..size].iter().map(|at| records[*at]));
            let expected = Vec::from_iter(order[..size].iter().map(|at| expected[*at].clone()));
            assert_eq!(model.read(&rows, style).as_ref(), Ok(&expected), "{style:?} {rows:?}");
            // Rows in another style may cause a refusal, but cannot change these rows.
            let other = Style(
                style.0,
                STYLES[uniform_below(&mut rng, 12)].0.1,
                STYLES[uniform_below(&mut rng, 12)].0.2,
                style.3,
            );
            let foreign = &records[1..][..[1, 2, 60][uniform_below(&mut rng, 3)]];
            let mixed = [lines(&rows, style), lines(foreign, other)].concat();
            match model.inputs(style.0, &mixed, options("")) {
                Ok(found) => {
                    assert_eq!(found[..size], expected, "{style:?} {mixed:?}");
                    accepted += 1;
                }
                Err(problem) => {
                    assert!(
                        problem.contains("\"amount\"") || problem.contains("\"seen\""),
                        "{problem}"
                    );
                    refused += 1;
                }
            }
            shuffle(&mut order, &mut rng);
        }
    }
    assert!(refused > 10 && accepted > 10, "{refused} {accepted}");
}

#[test]
fn a_table_in_another_notation_is_refused_until_the_named_options_state_it() {
    let records = records();
    let (model, expected) = (Trained::new(&[(GERMAN, "")], &records), expected(&records, PLAIN));
    let read = |settings| model.inputs('\t', &lines(&records, AMERICAN), options(settings));
    assert!(read("").unwrap_err().contains("use --decimal \".\" or \",\""));
    assert!(read("decimal = '.'").unwrap_err().contains("use --date \"M/D/YYYY\""));
    assert_eq!(read("decimal = '.'\ndate = 'M/D/YYYY'").as_ref(), Ok(&expected));
    // Cells that have only one reading need no option.
    assert_eq!(model.read(&records, PLAIN), Ok(expected));
    let clear = [Record { amount: Some((1234, 50)), day: 31, ..AMBIGUOUS }];
    assert_eq!(model.read(&clear, AMERICAN).unwrap(), model.read(&clear, GERMAN).unwrap());
}

#[test]
fn where_sites_differ_a_table_must_show_its_notation() {
    let records = records();
    let model = Trained::new(&[(GERMAN, ""), (AMERICAN, "")], &records);
    let expected = expected(&records, PLAIN);
    for (style, settings) in [
        (GERMAN, "decimal = ','\ndate = 'D/M/YYYY'"),
        (AMERICAN, "decimal = '.'\ndate = 'M/D/YYYY'"),
    ] {
        assert_eq!(model.read(&records, style).as_ref(), Ok(&expected));
        let alone = |settings| model.inputs('\t', &lines(&[AMBIGUOUS], style), options(settings));
        assert!(alone("").unwrap_err().contains("--decimal"));
        assert!(alone(settings.lines().next().unwrap()).unwrap_err().contains("--date"));
        assert_eq!(alone(settings).unwrap(), expected[..1]);
    }
}

#[test]
fn notations_also_settle_a_table_that_is_read_through_a_mapping() {
    let records = records();
    let model = Trained::new(&[(GERMAN, "")], &records);
    let mapping = model.0.path().join("mapping.toml");
    std::fs::write(&mapping, "").unwrap();
    let read = |records: &[Record]| {
        let tables = TableOptions { mapping: Some(mapping.clone()), ..options("") };
        model.inputs('\t', &lines(records, GERMAN), tables).unwrap()
    };
    assert_eq!(read(&records[..1]), read(&records)[..1]);
}

//! Tests that sums computed in the database (pushdown) equal the node's own bit for bit, on the finest fixed-point
//! grid, for random queries over a random table.

use tributary_job::account::Fate;
use tributary_job::query::{Grid, Person, Tally};

use super::randomised::{CaseGenerator, MidpointRng};
use super::server::Server;

/// Number of queries per mapping and pushdown mode. The environment variable `TRIBUTARY_DRAWN_QUESTIONS` overrides this
/// number.
const QUERIES_PER_CASE: usize = 40;

/// Mappings, with the columns that they add.
const MAPPINGS: [(&str, &[&str]); 4] = [
    ("", &[]),
    (
        "missing = ['-99', '9.0', 'lung', '9999-12-31', '1900-01-01 00:00:00']\n\
         file.timezone = 'America/New_York'\n\
         columns.at = { from = 'tz' }\ncolumns.dose = { from = 'n', missing = ['7', '0.1'] }",
        &["at", "dose"],
    ),
    (
        "rows = \"i > 3 and s != 'lung'\"\nmissing = ['2020-01-01']\ndatabase.timezone = 'America/St_Johns'\n\
         written.u = { decimal = ',' }\nwritten.r = { decimal = ',' }",
        &[],
    ),
    (
        "database = { timezone = 'Europe/Amsterdam', date_order = 'DMY' }\n\
         file.timezone = '+05:45'\ncolumns.kg = { from = 'b', scale = -0.5, offset = 1 }\n\
         columns.top = { from = 'n', missing = ['Infinity'] }\n\
         columns.both = { expr = 'i + r' }\ncolumns.twice = { expr = 'i * 2' }\n\
         columns.organ = { from = 's', values = { 1 = 'heart', yes = 'lung', Heart = '9' }, default = 'x' }",
        &["kg", "both", "twice", "organ", "top"],
    ),
];

#[test]
fn database_sums_equal_node_sums_for_random_queries() {
    let Some(server) = Server::start() else { return };
    let mut generator = CaseGenerator::new(1);
    generator.table(800).iter().for_each(|statement| server.sql(None, statement));
    let count_override = std::env::var("TRIBUTARY_DRAWN_QUESTIONS").ok();
    let query_count =
        count_override.map_or(QUERIES_PER_CASE, |count_override| count_override.parse().unwrap());
    let (grid, query) = (Grid::finest(800), "SELECT * FROM t ORDER BY id");
    let (mut mismatches, mut nonempty_results, mut filtered_by_index) = (Vec::new(), 0, 0);
    for (mapping, mapped) in MAPPINGS {
        let local_snapshot = server.records_with(None, query, mapping, "").snapshot().unwrap();
        for pushdown_mode in ["sums", "indexed"] {
            let records = server.records_with(
                None,
                query,
                mapping,
                &format!("questions = '{pushdown_mode}'"),
            );
            for _ in 0..query_count {
                let mut spec = generator.random_query(mapped);
                if generator.random_below(6) == 0 {
                    // Which of a person's rows are kept depends on their positions among the transferred rows.
                    // Filtering by a database index changes those positions, so the `indexed` mode gets a limit per
                    // person that keeps every row.
                    let records = if pushdown_mode == "sums" { 2 } else { 256 };
                    spec.person = Some(Person { column: "who".into(), records });
                    spec.tables.push(Tally { rows: true, persons: true, ..Tally::default() });
                }
                spec.methods = tributary_job::query::Methods::Version14;
                let mut expected =
                    local_snapshot.compute_sums(&spec, &[], grid, &mut MidpointRng).unwrap();
                if pushdown_mode == "indexed" {
                    // The row account must not count the rows that fail the condition.
                    let account = &mut expected.sums[spec.layout().unwrap().len()..];
                    for (sum, item) in account.iter_mut().zip(spec.account_layout().items) {
                        *sum *=
                            i64::from(!matches!(item.fate, Fate::LeftOut(why) if why.is_filter()));
                    }
                }
                let actual =
                    records.compute_sums_at_source(&spec, &[], grid, &mut MidpointRng).unwrap();
                let case = format!("{pushdown_mode}\n{mapping}\n{spec:?}");
                assert!(actual.received.is_some(), "{case}\n{}", server.errors());
                let pairs = actual.sums.sums.iter().zip(&expected.sums).enumerate();
                // The positions of a person's rows also decide which of them gets the last step of the person's weight
                // in the row account. The weight has about 2^50 steps.
                let is_reordered = spec.person.is_some() && !actual.covers_all_rows;
                let account_start = spec.layout().unwrap().len();
                let rounding = |at| if is_reordered && at >= account_start { 800 } else { 0 };
                let differing = pairs.filter(|(at, (a, b))| a.abs_diff(**b) > rounding(*at));
                let differing: Vec<_> = differing.take(5).collect();
                assert!(actual.covers_all_rows || pushdown_mode == "indexed", "{case}");
                // If the whole table was read, the row counts that the node logs must match too.
                if !differing.is_empty() || (actual.covers_all_rows && actual.sums != expected) {
                    mismatches.push(format!("{differing:?} {case}"));
                }
                nonempty_results += usize::from(
                    expected.sums[..spec.layout().unwrap().len()].iter().any(|sum| *sum != 0),
                );
                filtered_by_index += usize::from(actual.sums.rows < expected.rows);
            }
        }
    }
    // Count the logged statements in which the database itself computed a fixed-point sum.
    let summed_in_sql = server
        .log()
        .split("statement: ")
        .filter(|statement| statement.contains("sum(ceil("))
        .count();
    println!(
        "of {} queries: {nonempty_results} non-empty, {filtered_by_index} filtered by an index, {summed_in_sql} with \
         values summed in SQL",
        8 * query_count
    );
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n\n"));
    assert_eq!(server.errors(), "", "no table value may make an SQL statement fail");
    // Four mappings in two modes give `8 * query_count` queries. To show that the comparison is not vacuous, more than
    // half must have a non-zero sum, and index filters and sums in SQL must each occur more than `query_count` times.
    assert!(
        nonempty_results > 4 * query_count
            && filtered_by_index > query_count
            && summed_in_sql > query_count
    );
}

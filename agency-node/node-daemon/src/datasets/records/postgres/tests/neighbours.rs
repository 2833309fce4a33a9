//! Databases that differ by one row: the node answers for both, or the statement is refused at registration.

use std::collections::BTreeMap;

use tributary_job::query::{Column, Grid, Key, Tally};

use super::randomised::{MidpointRng, row_count_query};
use super::server::Server;
use crate::datasets::records::postgres::{Hazard, Review};
use crate::datasets::records::{Kind, Records};

#[test]
fn a_text_that_has_no_utf8_form_costs_only_its_row() {
    let Some(server) = Server::start() else { return };
    let wards = Column::Text { values: vec!["heart".into(), "h\u{e4}nde".into()] };
    let query = row_count_query(
        BTreeMap::from([("ward".to_owned(), wards)]),
        None,
        vec![Key::Values { column: "ward".into() }],
        vec![Tally { rows: true, ..Tally::default() }],
    );
    // Each encoding has the bytes of the second ward, and bytes that the server cannot convert.
    for (encoding, umlaut, invalid) in [
        ("SQL_ASCII", r"\xc3\xa4", r"\xf1"),
        ("WIN1252", r"\xe4", r"\x81"),
        ("LATIN3", r"\xe4", r"\xa5"),
    ] {
        let database = encoding.to_lowercase();
        server.sql(
            None,
            &format!(
                "CREATE DATABASE {database} ENCODING {encoding} LOCALE 'C' TEMPLATE template0"
            ),
        );
        let sql = |statement: String| server.sql_in(None, &database, &statement);
        sql(format!(
            "CREATE TABLE t (ward text, note text); INSERT INTO t VALUES ('heart', ''), (E'h{umlaut}nde', '')"
        ));
        let counts = || {
            ["rows", "sums", "indexed"].map(|mode| {
                let path = server.path("query.toml");
                let settings = format!(
                    "socket = {:?}\ndatabase = '{database}'\nuser = 'owner'\nquestions = '{mode}'\n\
                     query = 'SELECT ward, note AS \"n\u{f6}te\" FROM t'",
                    server.path("")
                );
                std::fs::write(&path, settings).unwrap();
                let records =
                    Records::new(path, Kind::Postgres, None).unwrap().last_versions().unwrap();
                let outcome =
                    records.compute_sums_at_source(&query, &[], Grid::finest(10), &mut MidpointRng);
                outcome.unwrap().sums.sums
            })
        };
        let before = counts();
        let one = before[0][0];
        assert!(
            one > 0 && before.iter().all(|sums| sums[..2] == [one, one]),
            "{encoding}: {before:?}"
        );
        sql(format!("INSERT INTO t VALUES ('heart', E'{invalid}'), (E'{invalid}', '')"));
        let after = counts();
        assert!(after.iter().all(|sums| sums[..2] == [2 * one, one]), "{encoding}: {after:?}");
    }
}

#[test]
fn the_review_finds_what_lets_one_row_fail_the_query_or_change_others() {
    use Hazard::{Cast, Combination, Division, Limit, Subquery, Volatile, Window};
    let Some(server) = Server::start() else { return };
    server.sql(
        None,
        "CREATE TABLE t (id int, age text, \"Day\" varchar(10), at timestamp, dose numeric, more jsonb); \
         CREATE TABLE codes (id int, name text); CREATE VIEW v AS SELECT age::int AS years FROM t; \
         CREATE FUNCTION code_of(int) RETURNS text LANGUAGE sql AS 'SELECT name FROM codes WHERE id = $1'; \
         CREATE TABLE parts (id int, name text) PARTITION BY LIST (name); \
         CREATE TABLE base PARTITION OF parts FOR VALUES IN ('base'); CREATE TABLE rest PARTITION OF parts DEFAULT",
    );
    for (query, expected) in [
        ("SELECT * FROM t WHERE \"Day\" LIKE '% / (' ORDER BY id", &[][..]),
        (
            "SELECT at::date, dose::float8 / 2, id::text, length(age)::float8, (age = 'x')::int FROM t",
            &[],
        ),
        ("SELECT age::int FROM t", &[Cast]),
        ("SELECT code_of(id) FROM t", &[Volatile]),
        ("SELECT id FROM t WHERE CAST(\"Day\" AS date) > '2020-01-01'", &[Cast]),
        ("SELECT to_date(\"Day\", 'YYYYMMDD') FROM t", &[Cast]),
        ("SELECT (more ->> 'age')::int FROM t", &[Cast]),
        ("SELECT years FROM v", &[Cast]),
        ("SELECT CASE WHEN age::int > 65 THEN 1 END FROM t", &[Cast]),
        ("SELECT dose / id FROM t", &[Division]),
        // These two follow the remedies.
        ("SELECT CASE WHEN age ~ '^[0-9]{1,3}$' THEN age::int END FROM t", &[]),
        ("SELECT dose / NULLIF(id, 0) FROM t", &[]),
        ("SELECT * FROM t ORDER BY at LIMIT 1000", &[Limit]),
        ("SELECT dose - avg(dose) OVER () FROM t", &[Window]),
        ("SELECT name FROM t JOIN codes USING (id)", &[Combination]),
        ("SELECT (SELECT name FROM codes c WHERE c.id = t.id) FROM t", &[Subquery, Combination]),
        (
            "SELECT COALESCE((SELECT name FROM codes c WHERE c.id = t.id), 'none') FROM t",
            &[Subquery, Combination],
        ),
        (
            "SELECT (SELECT max(c.id) FROM codes c WHERE c.id = t.id GROUP BY name) FROM t",
            &[Subquery, Combination],
        ),
        ("SELECT (SELECT max(name) FROM codes c WHERE c.id = t.id) FROM t", &[Combination]),
        (
            "SELECT (SELECT name FROM codes c WHERE c.id = t.id AND t.dose > 0) FROM t",
            &[Subquery, Combination],
        ),
        (
            "SELECT dose - (SELECT c.id FROM codes c WHERE name = 'base') FROM t",
            &[Subquery, Combination],
        ),
        ("SELECT (SELECT name FROM parts p WHERE p.id = t.id) FROM t", &[Subquery, Combination]),
        (
            "SELECT id - (SELECT c.id FROM codes c WHERE c.name = 'base') FROM parts",
            &[Subquery, Combination],
        ),
        ("SELECT EXISTS (SELECT FROM parts p WHERE p.id > t.id) FROM t", &[Combination]),
        ("SELECT (SELECT array_agg(name) FROM codes c WHERE c.id = t.id) FROM t", &[Combination]),
        ("SELECT EXISTS (SELECT FROM codes c WHERE c.id > t.id) FROM t", &[Combination]),
        ("SELECT (SELECT name FROM codes c WHERE c.id = t.id LIMIT 1) FROM t", &[Combination]),
    ] {
        assert_eq!(Review::new(&server.records(query, "")).unwrap().hazards, expected, "{query}");
    }
}

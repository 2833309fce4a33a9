//! Compares the precision forecast of a simulated query with the forecast for real agencies.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use tributary_analysis_client::SqlQuery;
use tributary_catalogue::{DatasetCard, RegistrationFacts};
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::query::{Noise, PreparedQuery};
use tributary_sql::Forecast;
use tributary_wire::control::CatalogueEntry;

use tributary_federation::query::QueryRequest;
use tributary_federation::tables::user_tables::TableFormat;

const SQL: &str = "SELECT port, COUNT(*) AS n, AVG(delay) AS late FROM flights GROUP BY port";

/// Rows of each agency.
const ROWS: usize = 60;

/// Returns the forecast for real agencies whose dataset cards match the tables.
fn forecast_for_agencies(agencies: usize, noise: Noise) -> Forecast {
    let card = "title = \"Flights\"\ndescription = \"x\"\ncontact = { name = \"x\", email = \"a@b.example\" }\n\
                terms = { permission = \"GRU\" }\n[columns.delay]\nnumber = { min = 0, max = 9 }\n\
                [columns.port]\ncategory = { values = [\"EWR\", \"JFK\"] }\n";
    let entry = |agency: usize| {
        let facts = RegistrationFacts {
            agency: format!("a{agency}"),
            dataset: "flights".into(),
            records: ROWS as u64,
            unit: "record".into(),
            version: 1,
            date: "2026-12-01".into(),
        };
        let report = CatalogueEntry {
            manifest_version: tributary_job::manifest::MANIFEST_VERSION,
            agency: facts.agency.parse().unwrap(),
            dataset: "flights".parse().unwrap(),
            declared_records: facts.records,
            signing_key: [7; 32],
            card: None,
            away: false,
            untrusted: Vec::new(),
            limits: None,
        };
        Entry { report, card: Some(DatasetCard::from_toml(card, facts).unwrap()) }
    };
    let entries: Vec<Entry> = (0..agencies).map(entry).collect();
    let query = SqlQuery::parse(SQL, &[]).unwrap();
    let prepared = PreparedQuery::new(None, None, &query, &entries, None, noise).unwrap();
    prepared.forecast(&prepared.connected_agencies()).unwrap()
}

#[test]
fn simulated_and_real_forecasts_are_equal() {
    let folder = tempfile::tempdir().unwrap();
    let row = |row: usize| format!("{},{}\n", ["EWR", "JFK"][row % 2], row % 10);
    let table: String = std::iter::once("port,delay\n".into()).chain((0..ROWS).map(row)).collect();
    // Each iteration adds one agency's folder to those of the earlier iterations.
    for agencies in 1..=12 {
        // Folder names need not be valid agency names.
        let agency_dir = folder.path().join(format!("Agency {agencies}"));
        std::fs::create_dir(&agency_dir).unwrap();
        std::fs::write(agency_dir.join("flights.csv"), &table).unwrap();
        let (sql, data) = (SQL.to_owned(), folder.path().to_owned());
        let files = TableFormat::default();
        let request = QueryRequest {
            sql,
            derive: Vec::new(),
            data,
            files,
            noise: 20.0,
            epsilon: None,
            person: None,
            records_per_person: None,
            seed: None,
        };
        if agencies < 3 {
            assert!(request.plan().is_err());
            continue;
        }
        let (simulated, real) = (
            request.plan().unwrap().forecast,
            forecast_for_agencies(agencies, Noise::Multiplier(20.0)),
        );
        assert_eq!(simulated.cost, real.cost, "{agencies} agencies");
        assert_eq!(
            (simulated.count_half_width, simulated.widths),
            (real.count_half_width, real.widths),
            "{agencies}"
        );
        let simulated = QueryRequest { epsilon: Some(0.5), ..request }.plan().unwrap().forecast;
        assert_eq!(simulated.cost, forecast_for_agencies(agencies, Noise::Epsilon(0.5)).cost);
        assert!((0.498..=0.5).contains(&simulated.cost.epsilon), "{:?}", simulated.cost);
    }
}

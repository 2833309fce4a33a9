//! Tests of the time zone and the date order under which a statement is evaluated.

use tributary_data::mapping::DateOrder;

use super::server::Server;
use super::{SqlSettings, cells, default_settings};

#[test]
fn defaults_are_those_of_psql_for_a_role_without_privileges() {
    let Some(server) = Server::start() else { return };
    server.sql(None, "CREATE ROLE reader LOGIN");
    let path = server.records("SELECT 1", "").path().to_owned();
    let config = std::fs::read_to_string(&path).unwrap();
    std::fs::write(&path, config.replace("\"owner\"", "\"reader\"")).unwrap();
    let expect = |path, zone: &str, order| {
        let expected = SqlSettings { timezone: Some(zone.to_owned()), date_order: Some(order) };
        assert_eq!(default_settings(path).unwrap(), expected);
    };
    server.sql(None, "ALTER SYSTEM SET timezone = 'Asia/Tokyo'");
    server.sql(None, "SELECT pg_reload_conf()");
    while !server.log().contains("changed to \"Asia/Tokyo\"") {
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    expect(&path, "Asia/Tokyo", DateOrder::Mdy);
    server.sql(None, "ALTER DATABASE postgres SET timezone = 'Europe/Berlin'");
    server.sql(None, "ALTER DATABASE postgres SET datestyle = 'German'");
    expect(&path, "Europe/Berlin", DateOrder::Dmy);
    server.sql(None, "ALTER ROLE reader SET timezone = 'Etc/UTC'");
    expect(&path, "UTC", DateOrder::Dmy);
    let _pool = server.pool("transaction");
    server.records_via_pool(Some("transaction"), "SELECT 1", "");
    expect(&path, "Europe/Berlin", DateOrder::Dmy);
}

#[test]
fn expressions_follow_the_stored_settings_and_instants_stay_the_same() {
    let Some(server) = Server::start() else { return };
    server.sql(None, "ALTER DATABASE postgres SET timezone = 'Asia/Tokyo'");
    let read = |query: &str, mapping: &str| {
        let records = server.records(query, mapping);
        let [direct, copied] = [records.snapshot().unwrap(), records]
            .map(|records| cells(records.open().unwrap().as_mut(), &["x"]).concat());
        assert_eq!(direct, copied);
        direct
    };
    let local = "SELECT concat(extract(hour FROM timestamptz '2026-01-01 03:00Z'), ' ', date '1/2/2026') AS x";
    assert_eq!(read(local, ""), ["3 2026-01-02"]);
    let stored = "found.database = { timezone = 'America/Los_Angeles', date_order = 'DMY' }";
    assert_eq!(read(local, stored), ["19 2026-02-01"]);
    let instants = "SELECT unnest('{2026-07-01 03:00:00.25Z, 1880-01-01Z, 0001-01-01Z, 0001-12-31 23:30Z BC, \
                    9999-12-31 23:59:59Z, 294276-01-01Z, 4700-03-01Z BC, infinity}'::timestamptz[]) AS x";
    for zone in ["America/Los_Angeles", "Asia/Kathmandu", "Europe/London"] {
        assert_eq!(read(instants, &format!("database.timezone = '{zone}'")), read(instants, ""));
    }
}

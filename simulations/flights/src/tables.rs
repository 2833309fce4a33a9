//! Parses the source tables. Of the columns that are known only after departure, only the arrival delay is read, so the
//! others cannot leak into the features.

use std::collections::HashMap;

use anyhow::{Result, bail};

use crate::archive::Source;
use crate::calendar::Date;
use crate::fields::{Cell, for_each};

/// All four tables.
#[derive(Debug)]
pub struct Tables {
    /// Flights in the order of the source.
    pub flights: Vec<Flight>,
    /// Weather by airport, date and hour. For the hour that repeats when daylight saving time ends, the first row is
    /// used.
    pub weather: HashMap<(String, Date, u8), Weather>,
    /// Aircraft by tail number.
    pub planes: HashMap<String, Aircraft>,
    /// Airports by FAA code.
    pub airports: HashMap<String, Airport>,
}

/// A scheduled flight.
#[derive(Debug, Clone)]
pub struct Flight {
    /// Local day of the scheduled departure.
    pub date: Date,
    /// Scheduled departure, minutes since midnight at the origin.
    pub departure: u16,
    /// Scheduled arrival, minutes since midnight at the destination.
    pub arrival: u16,
    /// Arrival delay in minutes; none if the flight was cancelled or diverted.
    pub arrival_delay: Option<i32>,
    /// IATA code of the carrier.
    pub carrier: String,
    /// Tail number, empty if unknown.
    pub tail: String,
    /// FAA code of the origin airport.
    pub origin: String,
    /// FAA code of the destination airport.
    pub dest: String,
    /// Distance in miles.
    pub distance: u32,
}

/// One hour's weather: temperature, dew point, humidity, wind direction, wind speed, gust speed, precipitation,
/// pressure and visibility, as text. Missing values are empty.
pub type Weather = [String; 9];

/// An aircraft.
#[derive(Debug, Clone, Default)]
pub struct Aircraft {
    /// Year in which it was made.
    pub year: Option<u16>,
    /// The number of seats, the number of engines and the engine type.
    pub cells: [String; 3],
}

/// An airport's time zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Airport {
    /// Minutes that standard time is ahead of UTC.
    pub utc_offset: i32,
    /// Whether the airport observes US daylight saving time.
    pub daylight_saving: bool,
}

/// Airports of Puerto Rico and the Virgin Islands that the source's table lacks: Atlantic
/// standard time, no daylight saving.
const ATLANTIC: [&str; 4] = ["BQN", "PSE", "SJU", "STT"];

impl Tables {
    /// Parses the CSV text of all tables.
    pub fn parse(source: &Source) -> Result<Self> {
        Ok(Self {
            flights: flights(&source.flights)?,
            weather: weather(&source.weather)?,
            planes: planes(&source.planes)?,
            airports: airports(&source.airports)?,
        })
    }
}

fn flights(text: &[u8]) -> Result<Vec<Flight>> {
    let columns = [
        "year",
        "month",
        "day",
        "sched_dep_time",
        "sched_arr_time",
        "arr_delay",
        "carrier",
        "tailnum",
        "origin",
        "dest",
        "distance",
    ];
    let mut flights = Vec::new();
    for_each(("flights.csv", text), columns, |cells| {
        let [year, month, day, departure, arrival, delay, carrier, tail, origin, dest, miles] =
            cells;
        flights.push(Flight {
            date: date(year.required()?, month.required()?, day.required()?)?,
            departure: minutes_since_midnight(departure.required()?)?,
            arrival: minutes_since_midnight(arrival.required()?)?,
            arrival_delay: delay.optional()?,
            carrier: carrier.text(),
            tail: tail.text(),
            origin: origin.text(),
            dest: dest.text(),
            distance: miles.required()?,
        });
        Ok(())
    })?;
    Ok(flights)
}

fn weather(text: &[u8]) -> Result<HashMap<(String, Date, u8), Weather>> {
    let columns = [
        "origin",
        "year",
        "month",
        "day",
        "hour",
        "temp",
        "dewp",
        "humid",
        "wind_dir",
        "wind_speed",
        "wind_gust",
        "precip",
        "pressure",
        "visib",
    ];
    let mut weather = HashMap::new();
    for_each(("weather.csv", text), columns, |[origin, year, month, day, hour, rest @ ..]| {
        let date = date(year.required()?, month.required()?, day.required()?)?;
        let mut cells = rest.map(Cell::text);
        // Replace `wind_dir`, in degrees, by its compass sector.
        cells[3] = wind_sector(rest[3].optional()?).to_owned();
        weather.entry((origin.text(), date, hour.required()?)).or_insert(cells);
        Ok(())
    })?;
    Ok(weather)
}

fn planes(text: &[u8]) -> Result<HashMap<String, Aircraft>> {
    let (columns, mut planes) = (["tailnum", "year", "seats", "engines", "engine"], HashMap::new());
    for_each(("planes.csv", text), columns, |[tail, year, rest @ ..]| {
        planes
            .insert(tail.text(), Aircraft { year: year.optional()?, cells: rest.map(Cell::text) });
        Ok(())
    })?;
    Ok(planes)
}

fn airports(text: &[u8]) -> Result<HashMap<String, Airport>> {
    let atlantic = Airport { utc_offset: -240, daylight_saving: false };
    let mut airports = HashMap::from(ATLANTIC.map(|code| (code.to_owned(), atlantic)));
    for_each(("airports.csv", text), ["faa", "tz", "dst"], |[faa, tz, dst]| {
        // The UTC offset is in whole hours for every US airport. For some others it is missing or fractional. A `dst`
        // of "A" means US daylight saving time.
        if let Some(hours) = tz.optional::<f64>()? {
            let (utc_offset, daylight_saving) = ((hours * 60.0) as i32, dst.text() == "A");
            airports.insert(faa.text(), Airport { utc_offset, daylight_saving });
        }
        Ok(())
    })?;
    Ok(airports)
}

fn date(year: u16, month: u8, day: u8) -> Result<Date> {
    if (1..=12).contains(&month) && (1..=31).contains(&day) && (1900..=2100).contains(&year) {
        return Ok(Date { year, month, day });
    }
    bail!("{year}-{month}-{day} is not a date")
}

/// Minutes since midnight of a time written as `hhmm` in a number: 517 is 05:17. 2400 is midnight and gives 0.
fn minutes_since_midnight(hhmm: u16) -> Result<u16> {
    let (hours, minutes) = (hhmm / 100, hhmm % 100);
    if hhmm <= 2400 && minutes < 60 {
        return Ok((hours * 60 + minutes) % 1440);
    }
    bail!("{hhmm} is not a time of day")
}

/// Converts a wind direction in degrees to its compass sector. A direction of 0 means calm, 360 means north, and `None`
/// means variable wind.
fn wind_sector(degrees: Option<f64>) -> &'static str {
    const SECTORS: [&str; 8] = ["N", "NE", "E", "SE", "S", "SW", "W", "NW"];
    match degrees {
        Some(degrees) if degrees > 0.0 && degrees <= 360.0 => {
            let sector = ((degrees + 22.5) / 45.0) as usize % SECTORS.len();
            SECTORS.get(sector).copied().unwrap_or_default()
        }
        Some(0.0) => "calm",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_dates_are_validated() {
        assert_eq!(minutes_since_midnight(517).unwrap(), 317);
        assert_eq!(minutes_since_midnight(2400).unwrap(), 0);
        assert!(minutes_since_midnight(1261).is_err() && minutes_since_midnight(2459).is_err());
        assert!(date(2013, 13, 1).is_err());
    }

    #[test]
    fn wind_falls_into_eight_sectors() {
        for (degrees, sector) in
            [(10.0, "N"), (22.0, "N"), (23.0, "NE"), (90.0, "E"), (337.0, "NW"), (360.0, "N")]
        {
            assert_eq!(wind_sector(Some(degrees)), sector, "{degrees}");
        }
        assert_eq!((wind_sector(Some(0.0)), wind_sector(None)), ("calm", ""));
    }

    #[test]
    fn airports_without_a_time_zone_are_skipped() {
        let text = b"faa,tz,dst\nJFK,-5,A\nPHX,-7,N\nQQQ,NA,U\n";
        let airports = airports(text).unwrap();
        assert_eq!(airports["JFK"], Airport { utc_offset: -300, daylight_saving: true });
        assert!(!airports["PHX"].daylight_saving && !airports.contains_key("QQQ"));
        // `SJU` is not in the CSV text. It comes from `ATLANTIC`.
        assert_eq!(airports["SJU"].utc_offset, -240);
    }
}

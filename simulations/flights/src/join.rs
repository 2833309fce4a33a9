//! Joins a flight with its aircraft and with the weather in the hour before departure, and derives the flight's label
//! and split.

use std::collections::HashMap;

use crate::calendar::{Date, previous_hour};
use crate::columns::LATE_AFTER_MINUTES;
use crate::tables::{Airport, Flight, Tables};

/// The table to which a row belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Split {
    /// The carrier's own training table.
    Train,
    /// The common test table.
    Test,
}

impl Split {
    /// Every fifth day of the year is held out: `day_of_year % 5 == 4`. Whole days are held out because the flights of
    /// one day share its weather and its congestion.
    pub fn for_date(date: Date) -> Self {
        if date.day_of_year() % 5 == 4 { Self::Test } else { Self::Train }
    }
}

/// Returns the `count` carriers with the most flights, the largest carrier first. Ties are broken by carrier code.
pub fn largest_carriers(flights: &[Flight], count: usize) -> Vec<String> {
    let mut flight_counts: HashMap<&str, u64> = HashMap::new();
    for flight in flights {
        *flight_counts.entry(&flight.carrier).or_default() += 1;
    }
    let mut order: Vec<_> = flight_counts.into_iter().collect();
    order.sort_by(|(a, n), (b, m)| m.cmp(n).then_with(|| a.cmp(b)));
    order.into_iter().take(count).map(|(carrier, _)| carrier.to_owned()).collect()
}

/// Scheduled departures per airport, by hour and by day. Cancelled flights count, because they were on the schedule.
#[derive(Debug)]
pub struct Congestion<'a> {
    hours: HashMap<(&'a str, Date, u16), u32>,
    days: HashMap<(&'a str, Date), u32>,
}

impl<'a> Congestion<'a> {
    /// Counts the scheduled departures of all carriers.
    pub fn count(flights: &'a [Flight]) -> Self {
        let (mut hours, mut days) = (HashMap::new(), HashMap::new());
        for flight in flights {
            let hour = flight.departure / 60;
            *hours.entry((flight.origin.as_str(), flight.date, hour)).or_insert(0) += 1;
            *days.entry((flight.origin.as_str(), flight.date)).or_insert(0) += 1;
        }
        Self { hours, days }
    }
}

/// The cells of a flight in the order of [`crate::columns::COLUMNS`]; `None` if the flight was cancelled or diverted
/// and so has no arrival delay. Missing values are empty cells.
pub fn joined_row(
    flight: &Flight,
    tables: &Tables,
    congestion: &Congestion<'_>,
) -> Option<Vec<String>> {
    let late = flight.arrival_delay? > LATE_AFTER_MINUTES;
    let hour = flight.departure / 60;
    let (weather_date, weather_hour) = previous_hour(flight.date, hour as u8);
    let weather = tables.weather.get(&(flight.origin.clone(), weather_date, weather_hour));
    let plane = tables.planes.get(&flight.tail).cloned().unwrap_or_default();
    let aircraft_age = plane.year.and_then(|year_built| flight.date.year.checked_sub(year_built));
    let origin = flight.origin.as_str();
    let departures_in_hour = congestion.hours.get(&(origin, flight.date, hour)).copied();
    let departures_on_day = congestion.days.get(&(origin, flight.date)).copied();
    let mut cells = vec![
        flight.carrier.clone(),
        flight.date.month.to_string(),
        flight.date.day_of_week().to_string(),
        hour.to_string(),
        flight.departure.to_string(),
        flight.origin.clone(),
        flight.dest.clone(),
        flight.distance.to_string(),
        or_empty(block_minutes(flight, &tables.airports)),
        or_empty(departures_in_hour),
        or_empty(departures_on_day),
    ];
    cells.extend(weather.cloned().unwrap_or_default());
    cells.push(or_empty(aircraft_age));
    cells.extend(plane.cells);
    cells.push(u8::from(late).to_string());
    Some(cells)
}

/// Returns the scheduled minutes from gate to gate, in `[0, 1440)`: the difference of the local times, corrected for
/// the time zone difference on the day of departure.
fn block_minutes(flight: &Flight, airports: &HashMap<String, Airport>) -> Option<i32> {
    let is_daylight_saving = flight.date.us_daylight_saving();
    let offset = |code: &str| {
        let airport = airports.get(code)?;
        Some(
            airport.utc_offset + if is_daylight_saving && airport.daylight_saving { 60 } else { 0 },
        )
    };
    let zone_difference = offset(&flight.dest)? - offset(&flight.origin)?;
    let local_time_difference = i32::from(flight.arrival) - i32::from(flight.departure);
    Some((local_time_difference - zone_difference).rem_euclid(1440))
}

fn or_empty(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flight(origin: &str, dest: &str, month: u8, departure: u16, arrival: u16) -> Flight {
        Flight {
            date: Date { year: 2013, month, day: 15 },
            departure,
            arrival,
            arrival_delay: Some(0),
            carrier: "UA".into(),
            tail: String::new(),
            origin: origin.into(),
            dest: dest.into(),
            distance: 100,
        }
    }

    #[test]
    fn block_times_cross_time_zones_and_midnight() {
        let airport = |hours, daylight_saving| Airport { utc_offset: hours * 60, daylight_saving };
        let airports = HashMap::from([
            ("JFK".to_owned(), airport(-5, true)),
            ("SFO".to_owned(), airport(-8, true)),
            ("PHX".to_owned(), airport(-7, false)),
        ]);
        // SFO is three hours behind, so 18:00 to 21:30 takes 6 h 30 min. The second flight, 22:00 to 01:25, passes
        // midnight.
        assert_eq!(block_minutes(&flight("JFK", "SFO", 1, 1080, 1290), &airports), Some(390));
        assert_eq!(block_minutes(&flight("JFK", "SFO", 1, 1320, 85), &airports), Some(385));
        // Arizona is two hours behind in winter and three in summer.
        assert_eq!(block_minutes(&flight("JFK", "PHX", 1, 600, 780), &airports), Some(300));
        assert_eq!(block_minutes(&flight("JFK", "PHX", 7, 600, 720), &airports), Some(300));
        assert_eq!(block_minutes(&flight("JFK", "???", 7, 600, 720), &airports), None);
    }

    #[test]
    fn every_fifth_day_is_held_out() {
        let split = |month, day| Split::for_date(Date { year: 2013, month, day });
        assert_eq!(split(1, 4), Split::Test);
        assert_eq!(split(1, 5), Split::Train);
        assert_eq!(split(1, 9), Split::Test);
        // 3 February is day 34 of the year.
        assert_eq!(split(2, 3), Split::Test);
    }

    #[test]
    fn ties_between_carriers_are_broken_by_code() {
        let mut flights = vec![flight("JFK", "SFO", 1, 0, 0); 4];
        for (flight, carrier) in flights.iter_mut().zip(["B", "A", "C", "C"]) {
            flight.carrier = carrier.into();
        }
        assert_eq!(largest_carriers(&flights, 2), ["C", "A"]);
    }
}

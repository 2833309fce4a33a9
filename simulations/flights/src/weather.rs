//! Prepares NOAA's hourly weather of 2013 at three airports as arrays, with one agency for each airport.
//!
//! A record is a period of six hours at one airport, and says whether it rains or snows in the following period. Periods
//! do not overlap, and precipitation is not among a period's own measurements, so each measurement is in one record.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::Path;

use anyhow::Result;
use tributary_installer::{Cache, files};
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

use crate::archive;
use crate::calendar::Date;
use crate::fields::for_each;
use crate::prepare::fetch_archive;

/// The hours of a period.
const HOURS: usize = 6;

/// The centre and the unit of temperature and dew point (°F), humidity (%), wind from the east and from the north (mph),
/// pressure (hPa) and visibility (miles). They are round numbers, and not statistics of the records.
const SCALES: [(f32, f32); 7] = [
    (55.0, 20.0),
    (40.0, 20.0),
    (60.0, 20.0),
    (0.0, 10.0),
    (0.0, 10.0),
    (1015.0, 10.0),
    (9.0, 2.0),
];

/// The dataset card beside each file.
pub const CARD: &str = r#"title = "Hourly weather at an airport of New York, 2013"

[columns.hours]
about = "Six hours of temperature, dew point, humidity, two components of wind, pressure and visibility, each scaled"
array = { shape = [6, 7], min = -5, max = 5 }

[columns.rain]
about = "Whether it rains or snows in the following six hours"
number = { min = 0, max = 1, whole = true }
"#;

/// The measurements of one period, which are NaN where they are missing.
struct Period {
    hours: [[f32; SCALES.len()]; HOURS],
    has_precipitation: bool,
}

/// Writes `AIRPORT/periods.npz` with its card into the folder `out`, and every fifth week of all airports into
/// `test.npz`. Returns the number of records in each file.
///
/// # Errors
/// If the download or a file operation fails. The message gives the remedy.
pub fn prepare(cache: &Cache, out: &Path) -> Result<BTreeMap<String, usize>> {
    let lock = cache.lock()?;
    let [text] = archive::extract_members(&fetch_archive(cache, || Ok(()))?, ["weather.csv"])?;
    drop(lock);
    let periods = read_periods(&text)?;
    let mut tables: BTreeMap<String, [Vec<f32>; 2]> = BTreeMap::new();
    for ((airport, number), period) in &periods {
        let Some(next) = periods.get(&(airport.clone(), number + 1)) else { continue };
        let is_held_out = number * HOURS / (7 * 24) % 5 == 2;
        let name = if is_held_out { "test".to_owned() } else { format!("{airport}/periods") };
        let [hours, rain] = tables.entry(name).or_default();
        hours.extend(period.hours.as_flattened());
        rain.push(u8::from(next.has_precipitation).into());
    }
    for (name, [hours, rain]) in &tables {
        let path = out.join(format!("{name}.npz"));
        files::make_folder(path.parent().unwrap_or(out))?;
        let shape = format!("{HOURS}, {}", SCALES.len());
        let mut zip = ZipWriter::new(files::create(&path)?);
        for (column, shape, values) in [("hours", shape.as_str(), hours), ("rain", "", rain)] {
            let stored = SimpleFileOptions::default().compression_method(CompressionMethod::Stored);
            zip.start_file(format!("{column}.npy"), stored)?;
            zip.write_all(&encode_npy(&format!("({}, {shape})", rain.len()), values))?;
        }
        zip.finish()?;
        files::write(&path.with_extension("card.toml"), CARD)?;
    }
    Ok(tables.into_iter().map(|(name, [_, rain])| (format!("{name}.npz"), rain.len())).collect())
}

/// Returns the periods that have a measurement, by airport and by their number within the year.
fn read_periods(text: &[u8]) -> Result<BTreeMap<(String, usize), Period>> {
    let columns = [
        "origin",
        "month",
        "day",
        "hour",
        "precip",
        "temp",
        "dewp",
        "humid",
        "wind_dir",
        "wind_speed",
        "pressure",
        "visib",
    ];
    let mut periods = BTreeMap::new();
    for_each(("weather.csv", text), columns, |[airport, month, day, hour, precip, cells @ ..]| {
        let date = Date { year: 2013, month: month.required()?, day: day.required()? };
        let hour = usize::from(date.day_of_year() - 1) * 24 + hour.required::<usize>()?;
        let mut values = [f32::NAN; SCALES.len()];
        for (value, cell) in values.iter_mut().zip(cells) {
            *value = cell.optional()?.unwrap_or(f32::NAN);
        }
        let (direction, speed) = (values[3].to_radians(), values[4]);
        (values[3], values[4]) = (speed * direction.sin(), speed * direction.cos());
        for (value, (centre, unit)) in values.iter_mut().zip(SCALES) {
            *value = (*value - centre) / unit;
        }
        let empty = Period { hours: [[f32::NAN; SCALES.len()]; HOURS], has_precipitation: false };
        let period = periods.entry((airport.text().to_lowercase(), hour / HOURS)).or_insert(empty);
        if let Some(row) = period.hours.get_mut(hour % HOURS) {
            *row = values;
        }
        period.has_precipitation |= precip.required::<f32>()? > 0.0;
        Ok(())
    })?;
    Ok(periods)
}

/// Encodes an array in version 1.0 of NumPy's format. `shape` is a Python tuple.
fn encode_npy(shape: &str, values: &[f32]) -> Vec<u8> {
    // The header is padded, so that the values begin at byte 128.
    let header = format!("{{'descr': '<f4', 'fortran_order': False, 'shape': {shape}}}");
    let mut bytes = b"\x93NUMPY\x01\x00\x76\x00".to_vec();
    bytes.extend(format!("{header:117}\n").bytes());
    bytes.extend(values.iter().flat_map(|value| value.to_le_bytes()));
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measurements_fall_into_their_period_and_gaps_stay_missing() {
        let text =
            b"origin,month,day,hour,precip,temp,dewp,humid,wind_dir,wind_speed,pressure,visib\n\
            JFK,1,1,5,0,75,40,60,90,20,NA,10\nJFK,1,2,1,0.01,55,40,60,NA,5,1015,10\n";
        let periods = read_periods(text).unwrap();
        let [first, later] = [0, 4].map(|number| &periods[&("jfk".to_owned(), number)]);
        assert_eq!((periods.len(), first.hours[5][0], first.hours[5][3]), (2, 1.0, 2.0));
        assert!(
            [first.hours[5][5], first.hours[4][0], later.hours[1][3]].iter().all(|v| v.is_nan())
        );
        assert!(later.has_precipitation && !first.has_precipitation);
    }
}

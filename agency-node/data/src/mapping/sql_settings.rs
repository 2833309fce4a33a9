//! The session settings under which a database evaluates a dataset's SQL statement. This module knows no driver.
//!
//! They decide the values of rows, and thus their periods and keys. They are therefore stored with the mapping, and do not
//! follow later changes in the database.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Mapping, MappingError};
use crate::source::Zone;

/// The settings under which a database evaluates the dataset's SQL statement.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SqlSettings {
    /// The time zone, as `SHOW TimeZone` names it. If left out, it is the database's at registration, or else UTC.
    pub timezone: Option<String>,
    /// The order of the fields in a date such as `'1/2/2026'`. If left out, it is the database's at registration, or else `MDY`.
    pub date_order: Option<DateOrder>,
}

/// An order of day, month and year, as in PostgreSQL's setting `DateStyle`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum DateOrder {
    /// Month, day, year.
    #[default]
    Mdy,
    /// Day, month, year.
    Dmy,
    /// Year, month, day.
    Ymd,
}

impl DateOrder {
    /// Returns the name that mappings and PostgreSQL use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Mdy => "MDY",
            Self::Dmy => "DMY",
            Self::Ymd => "YMD",
        }
    }
}

impl SqlSettings {
    /// Takes the settings that are left out from `other`.
    #[must_use]
    pub fn or(&self, other: &Self) -> Self {
        Self {
            timezone: self.timezone.clone().or_else(|| other.timezone.clone()),
            date_order: self.date_order.or(other.date_order),
        }
    }

    /// Returns the time zone and the date order that are in force.
    pub fn values(&self) -> [&str; 2] {
        [self.timezone.as_deref().unwrap_or("UTC"), self.date_order.unwrap_or_default().name()]
    }

    /// Returns the zone of a mapping that names none under `[file]`.
    pub(super) fn default_zone(&self) -> Result<Option<Zone>, MappingError> {
        let Some(name) = &self.timezone else { return Ok(None) };
        // PostgreSQL counts an offset such as `+05:00` westwards, and its `localtime` is that of another machine.
        let is_portable = name.starts_with(char::is_alphabetic) && name != "localtime";
        Zone::new(name).ok().filter(|_| is_portable).map(Some).ok_or_else(|| {
            let problem = format!(
                "the database's time zone {name:?} is not in this machine's tzdata package. Install that package, or name the zone \
                 under [file] of the mapping, as in timezone = \"America/New_York\""
            );
            MappingError::new("file.timezone", problem)
        })
    }
}

impl Mapping {
    /// Returns the settings under which a database evaluates the dataset's statement.
    pub fn sql_settings(&self) -> SqlSettings {
        self.stated_sql_settings.or(&self.detected.database)
    }

    /// Returns those settings that the dataset's owner has stated under `[database]`.
    pub fn stated_sql_settings(&self) -> &SqlSettings {
        &self.stated_sql_settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_dated_in_the_databases_zone_unless_the_mapping_names_another() {
        let local = |mapping: &str| {
            let zone = Mapping::parse(mapping).map_err(|error| error.to_string())?.zone();
            Ok::<_, String>(zone.localised(b"2026-01-01 03:00:00+00").unwrap())
        };
        let found = "found.database.timezone = 'America/Los_Angeles'\n";
        assert_eq!(local(found).unwrap(), "2025-12-31T19:00:00");
        for stated in ["file.timezone = 'UTC'", "database.timezone = 'UTC'"] {
            assert_eq!(local(&format!("{found}{stated}")).unwrap(), "2026-01-01T03:00:00");
        }
        for name in ["+05:00", "UTC+3", "localtime"] {
            let found = format!("found.database.timezone = '{name}'\n");
            assert!(local(&found).unwrap_err().contains("under [file]"), "{name}");
            local(&format!("{found}file.timezone = '-05:00'")).unwrap();
        }
    }
}

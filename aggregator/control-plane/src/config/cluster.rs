//! The `[cluster]` section of `aggregator.toml`, for running several aggregator processes on one database.

use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The settings of one process in a cluster whose processes share a PostgreSQL database.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClusterConfig {
    /// The `host:port` at which the other processes reach this one. This address also serves as the process's name.
    /// Agencies do not need to reach it.
    pub address: String,
    /// The address on which the process listens for the other cluster processes. Set it only if it differs from
    /// `address`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listen: Option<SocketAddr>,
}

impl ClusterConfig {
    /// Validates the section. `has_postgres` states whether PostgreSQL is configured.
    pub(super) fn check(&self, has_postgres: bool) -> Result<(), String> {
        if !has_postgres {
            return Err(
                "[cluster]: several processes need PostgreSQL: set `database` under [store]".into(),
            );
        }
        let (host, port) = self.address.rsplit_once(':').unwrap_or_default();
        let is_wildcard =
            self.address.parse::<SocketAddr>().is_ok_and(|endpoint| endpoint.ip().is_unspecified());
        let is_host_char = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
        if is_wildcard
            || host.is_empty()
            || !host.chars().all(is_host_char)
            || port.parse().unwrap_or(0_u16) == 0
        {
            return Err(format!(
                "[cluster] address: {:?} is not an address at which other processes can reach this one, such as \"10.1.0.11:7444\"",
                self.address
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_address_must_be_reachable_by_other_processes() {
        let config_with =
            |address: &str| ClusterConfig { address: address.to_owned(), listen: None };
        for good in ["10.1.0.11:7444", "[fd00::1]:7444", "aggregator-0.internal:1"] {
            assert_eq!(config_with(good).check(true), Ok(()));
            assert!(config_with(good).check(false).unwrap_err().contains("PostgreSQL"));
        }
        for bad in ["0.0.0.0:7444", "[::]:1", "host", ":1", "host:0", "https://host:1", ""] {
            assert!(config_with(bad).check(true).unwrap_err().contains("such as"), "{bad}");
        }
    }
}

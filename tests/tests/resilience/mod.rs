//! Federations that survive crashes, bad networks, wrong clocks and restored backups.

mod backup;
mod chaos;
mod clock;
mod cluster;
mod competing_jobs;
mod copies;
mod exports;
mod hold;
mod lapsed_consent;
mod lost_disk;
mod lost_node;
mod lost_records;
mod misread_rows;
mod missing_weight;
mod network;
mod objects;
mod outage;
mod prepared;
mod running_node;
mod store;

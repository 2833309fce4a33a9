//! Maps the log targets of earlier releases to today's modules, so that an existing `RUST_LOG` filter keeps working.

/// Pairs of a former and a current module path.
pub const MOVED_MODULES: &[(&str, &str)] = &[
    ("tributary_daemon::follow", "tributary_daemon::notifications"),
    ("tributary_daemon::observe", "tributary_daemon::monitoring"),
    ("tributary_engine::engine::job::history", "tributary_engine::engine::job::checkpoints"),
    ("tributary_node", "tributary_node_daemon"),
    ("tributary_node::aside", "tributary_node_daemon::state::ledger_handover"),
    ("tributary_node::notices", "tributary_node_daemon::monitoring::notifications"),
    ("tributary_node::records", "tributary_node_daemon::datasets::records"),
    (
        "tributary_node::records::postgres::questions",
        "tributary_node_daemon::datasets::records::postgres::query_pushdown",
    ),
];

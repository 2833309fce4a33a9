//! The module paths under which earlier versions of Tributary logged, so that an operator's `RUST_LOG` keeps selecting
//! the same lines.

/// Former and current paths. The first entry makes `tributary_server` select the whole control plane.
pub const MOVED_MODULES: &[(&str, &str)] = &[
    ("tributary_server::", "tributary_control_plane"),
    ("tributary_server::admission", "tributary_control_plane::identity::admission"),
    ("tributary_server::arrange", "tributary_control_plane::jobs::queue"),
    ("tributary_server::control", "tributary_control_plane::api::control"),
    ("tributary_server::fairness", "tributary_control_plane::models::fairness"),
    ("tributary_server::job_list", "tributary_control_plane::jobs::job_list"),
    ("tributary_server::local", "tributary_control_plane::api::local"),
    ("tributary_server::notices", "tributary_control_plane::notices"),
    ("tributary_server::operations", "tributary_control_plane::jobs::cancellation"),
    ("tributary_server::operations", "tributary_control_plane::submission"),
    ("tributary_server::portal::links", "tributary_control_plane::identity::links"),
    ("tributary_server::projects", "tributary_control_plane::projects"),
    ("tributary_server::sign_in", "tributary_control_plane::identity::sign_in"),
    ("tributary_server::studies", "tributary_control_plane::studies"),
    ("tributary_server::trust", "tributary_control_plane::identity::trust"),
    ("tributary_server::portal", "tributary_portal"),
    ("tributary_server::portal::answers", "tributary_portal::content::answers"),
    ("tributary_server::portal::page_content", "tributary_portal::request::page_content"),
    (
        "tributary_server::portal::organisation::enter",
        "tributary_portal::organisation::sign_in_flow",
    ),
    ("tributary_server::studies::room", "tributary_control_plane::studies::quota"),
    ("tributary_server::hub::books", "tributary_server::hub::ledger_heads"),
    ("tributary_daemon::follow", "tributary_daemon::notifications"),
    ("tributary_daemon::observe", "tributary_daemon::monitoring"),
];

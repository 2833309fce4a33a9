//! The schema migrations of a node's database.

/// The database file inside a node's data directory.
pub const FILE: &str = "node.db";

/// The version, name and SQL of each migration in `migrations/`. Released migrations, including their names, never
/// change; see each SQL file for what it does. `book` is the budget ledger, `control` is the SCAFFOLD control variate,
/// `start` is the initial state of a job that continues another, `halt` is the reason why the node refuses to connect,
/// `follow` tracks sent notifications, `own` holds the tensors that stay at the agency, `pieces` holds the chunks of
/// large values, `shelf` means retired datasets, `told` records that the `on_request` hook succeeded, and `counted`
/// holds the heads of this agency's other ledgers whose charges were imported with `budget absorb`.
pub(crate) const STEPS: &[(i64, &str, &str)] = &[
    (1, "initial", include_str!("../../migrations/0001_initial.sql")),
    (2, "answered epoch", include_str!("../../migrations/0002_answered_epoch.sql")),
    (3, "book", include_str!("../../migrations/0003_book.sql")),
    (10, "consent", include_str!("../../migrations/0010_consent.sql")),
    (20, "checkpoint", include_str!("../../migrations/0020_checkpoint.sql")),
    (30, "source", include_str!("../../migrations/0030_source.sql")),
    (40, "control", include_str!("../../migrations/0040_control.sql")),
    (47, "own", include_str!("../../migrations/0047_own.sql")),
    (50, "pieces", include_str!("../../migrations/0050_pieces.sql")),
    (70, "steward and shelf", include_str!("../../migrations/0070_steward_and_shelf.sql")),
    (80, "start", include_str!("../../migrations/0080_start.sql")),
    (81, "told", include_str!("../../migrations/0081_told.sql")),
    (82, "card", include_str!("../../migrations/0082_card.sql")),
    (90, "studies", include_str!("../../migrations/0090_studies.sql")),
    (91, "withdrawal", include_str!("../../migrations/0091_withdrawal.sql")),
    (92, "ended approvals", include_str!("../../migrations/0092_ended_approvals.sql")),
    (
        93,
        "ended approvals of jobs",
        include_str!("../../migrations/0093_ended_approvals_of_jobs.sql"),
    ),
    (95, "halt", include_str!("../../migrations/0095_halt.sql")),
    (97, "held out", include_str!("../../migrations/0097_held_out.sql")),
    (98, "counted", include_str!("../../migrations/0098_counted.sql")),
    (120, "follow", include_str!("../../migrations/0120_follow.sql")),
    (240, "desk", include_str!("../../migrations/0240_desk.sql")),
    (241, "steward grants", include_str!("../../migrations/0241_steward_grants.sql")),
    (250, "evaluation sum", include_str!("../../migrations/0250_evaluation_sum.sql")),
    (260, "first months", include_str!("../../migrations/0260_first_months.sql")),
    (270, "state files", include_str!("../../migrations/0270_state_files.sql")),
    (280, "changing tables", include_str!("../../migrations/0280_changing_tables.sql")),
    (290, "standing sets", include_str!("../../migrations/0290_standing_sets.sql")),
    (291, "withdrawn cards", include_str!("../../migrations/0291_withdrawn_cards.sql")),
    (292, "unasked units", include_str!("../../migrations/0292_unasked_units.sql")),
];

//! The schema migrations of the aggregator's database.
//!
//! From number 100 on, each migration serves both SQLite and PostgreSQL. Such a migration may use only the column types
//! `TEXT`, `INTEGER` and `BLOB`, in capitals. A new table may also use `BIGINT`, and needs a primary key of `NOT NULL`
//! columns.

mod server;

use sqlx::migrate::Migrator;
use tributary_daemon::database;

pub(crate) use server::postgres_migrator;

/// Number, name and SQL of each migration in `migrations/`. A released migration, including its stored name, never
/// changes.
pub(crate) const MIGRATIONS: &[(i64, &str, &str)] = &[
    (1, "initial", include_str!("../../migrations/0001_initial.sql")),
    (10, "identity", include_str!("../../migrations/0010_identity.sql")),
    (40, "own record", include_str!("../../migrations/0040_own_record.sql")),
    (50, "pieces", include_str!("../../migrations/0050_pieces.sql")),
    (60, "queue", include_str!("../../migrations/0060_queue.sql")),
    (80, "from job", include_str!("../../migrations/0080_from_job.sql")),
    (81, "catalogue", include_str!("../../migrations/0081_catalogue.sql")),
    (90, "studies", include_str!("../../migrations/0090_studies.sql")),
    (91, "open jobs", include_str!("../../migrations/0091_open_jobs.sql")),
    (92, "waiver", include_str!("../../migrations/0092_waiver.sql")),
    (94, "book", include_str!("../../migrations/0094_book.sql")),
    (95, "former people", include_str!("../../migrations/0095_former_people.sql")),
    (96, "topics", include_str!("../../migrations/0096_topics.sql")),
    (98, "away", include_str!("../../migrations/0098_away.sql")),
    (100, "sign in", include_str!("../../migrations/0100_sign_in.sql")),
    (101, "refusals", include_str!("../../migrations/0101_refusals.sql")),
    (110, "projects", include_str!("../../migrations/0110_projects.sql")),
    (120, "follow", include_str!("../../migrations/0120_follow.sql")),
    (140, "federation", include_str!("../../migrations/0140_federation.sql")),
    (141, "objects", include_str!("../../migrations/0141_objects.sql")),
    (150, "owners", include_str!("../../migrations/0150_owners.sql")),
    (160, "manifest version", include_str!("../../migrations/0160_manifest_version.sql")),
    (170, "reason code", include_str!("../../migrations/0170_reason_code.sql")),
    (180, "object store", include_str!("../../migrations/0180_object_store.sql")),
    (181, "archive", include_str!("../../migrations/0181_archive.sql")),
    (190, "outage", include_str!("../../migrations/0190_outage.sql")),
    (200, "account roles", include_str!("../../migrations/0200_account_roles.sql")),
    (220, "agency limits", include_str!("../../migrations/0220_agency_limits.sql")),
    (221, "notifications", include_str!("../../migrations/0221_notifications.sql")),
    (240, "person details", include_str!("../../migrations/0240_person_details.sql")),
    (260, "plain card", include_str!("../../migrations/0260_plain_card.sql")),
    (261, "accepted loss", include_str!("../../migrations/0261_accepted_loss.sql")),
    (270, "tensor file", include_str!("../../migrations/0270_tensor_file.sql")),
    (280, "release list", include_str!("../../migrations/0280_release_list.sql")),
    (290, "required weight", include_str!("../../migrations/0290_required_weight.sql")),
    (295, "model fingerprint", include_str!("../../migrations/0295_model_fingerprint.sql")),
    (296, "study recipients", include_str!("../../migrations/0296_study_recipients.sql")),
    (300, "one card form", include_str!("../../migrations/0300_one_card_form.sql")),
    (310, "query text", include_str!("../../migrations/0310_query_text.sql")),
];

pub(crate) fn sqlite_migrator() -> Migrator {
    database::migrator(MIGRATIONS)
}

-- Datasets that no job uses again, for good: when that was said, the signature over it that others get, and why, which stays
-- here. Their budgets, versions and history stay.
CREATE TABLE withdrawal (
    dataset      TEXT PRIMARY KEY,
    unix_seconds INTEGER NOT NULL,
    signature    BLOB NOT NULL,
    reason       TEXT NOT NULL
) STRICT;

-- Datasets that no new job may use, and since when. Their budgets, versions and history stay.
CREATE TABLE retired (
    dataset TEXT PRIMARY KEY,
    since   TEXT NOT NULL
) STRICT;

-- Whether a data steward's word was asked for: the operator's program is called once for each request.
ALTER TABLE request ADD COLUMN asked INTEGER NOT NULL DEFAULT 0;

-- The list of releases, as JSON in a single row. `revision` is the hash of `text`.
CREATE TABLE release_list (
    id       BIGINT NOT NULL PRIMARY KEY,
    revision TEXT   NOT NULL,
    text     TEXT   NOT NULL
);

-- Whether an ended job has been considered for the list.
ALTER TABLE job ADD COLUMN release_checked INTEGER NOT NULL DEFAULT 0;
CREATE INDEX job_release_unchecked ON job (release_checked, submitted_at, id);

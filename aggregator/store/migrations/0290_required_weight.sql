-- The share of its weight that a job's rounds need, as a decimal number. Manifests before version 17 cannot state it. It is
-- stored before the job's row, so that no queued job lacks it.
CREATE TABLE required_weight (
    job       TEXT NOT NULL PRIMARY KEY,
    min_share TEXT NOT NULL
);

-- The agencies without which a user has let a job go on.
CREATE TABLE excused_agency (
    job    TEXT NOT NULL,
    agency TEXT NOT NULL,
    PRIMARY KEY (job, agency)
);

-- Processes that cannot store a round now, so that every other process and command gives the same reason. A row counts until
-- `until`, Unix milliseconds by the database's clock. `process` is empty where a file has one process.
CREATE TABLE outage (
    process TEXT NOT NULL PRIMARY KEY,
    kind TEXT NOT NULL,
    problem TEXT NOT NULL,
    until BIGINT NOT NULL
);

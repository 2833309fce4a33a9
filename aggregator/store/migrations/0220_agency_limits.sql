-- The limits that an agency publishes: a JSON object by dataset.
CREATE TABLE agency_limits (
    agency TEXT NOT NULL PRIMARY KEY,
    limits TEXT NOT NULL
);

-- Why this node opens no session until somebody acts; without a row it may.
CREATE TABLE halt (
    id      INTEGER PRIMARY KEY CHECK (id = 1),
    -- In words. NULL: somebody has acted.
    why     TEXT,
    -- The budget book of this agency that the aggregator has heard of and that is not here. Once somebody has acted, the
    -- one that is nothing to stop for: with entries alone any of at most so many, without both the next that is named.
    entries INTEGER,
    mark    BLOB
) STRICT;

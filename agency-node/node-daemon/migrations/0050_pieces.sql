-- SQLite takes no value and no row above 1 GB. What a large value of a job has beyond its first piece, which is
-- in its own column: a certified state (`state`) and what this agency keeps for itself (`own`).
CREATE TABLE piece (
    job    TEXT    NOT NULL,
    what   TEXT    NOT NULL,
    number INTEGER NOT NULL,
    bytes  BLOB    NOT NULL,
    PRIMARY KEY (job, what, number)
) STRICT;

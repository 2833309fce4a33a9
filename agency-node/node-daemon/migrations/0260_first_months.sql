-- The list that keeps each person or record in the period in which a job first read it. A block holds entries of 15 bytes:
-- a keyed hash of the identifier, the year and the month. `scope` names the kind of identifier and its column.
CREATE TABLE first_month (
    id      INTEGER PRIMARY KEY,
    budget  TEXT NOT NULL,
    dataset TEXT NOT NULL,
    scope   TEXT NOT NULL,
    block   BLOB NOT NULL
) STRICT;

-- The latest events that decide whether a list is complete. A gap means that the budget ledger has gained jobs on the dataset or
-- budget `name` that this database did not see. A later row without a gap declares one dataset's list complete again.
CREATE TABLE first_month_event (
    id     INTEGER PRIMARY KEY AUTOINCREMENT,
    name   TEXT NOT NULL,
    is_gap INTEGER NOT NULL,
    UNIQUE (name, is_gap)
) STRICT;

-- The pairs of datasets, in both orders, whose equal identifiers the agency has stated to be a coincidence.
CREATE TABLE unrelated_identifiers (
    dataset TEXT NOT NULL,
    other   TEXT NOT NULL,
    PRIMARY KEY (dataset, other)
) STRICT;

-- A job's model state (`what` is `state` or `start`) that is kept in a file beside the database. The state's own column is
-- then empty. `checksum` is the file's CRC-32.
CREATE TABLE state_file (
    job      TEXT    NOT NULL,
    what     TEXT    NOT NULL,
    name     TEXT    NOT NULL,
    checksum INTEGER NOT NULL,
    PRIMARY KEY (job, what)
) STRICT;

-- The random tag in the names of this database's state files. A restored backup gets another one, and so deletes none of them.
CREATE TABLE state_file_tag (
    one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
    tag TEXT    NOT NULL
) STRICT;

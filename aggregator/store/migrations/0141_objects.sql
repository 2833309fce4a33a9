-- The pieces of large values that lie in an object store, numbered from 0. Such a value's own column is empty.
CREATE TABLE object (
    job    TEXT   NOT NULL REFERENCES job (id),
    what   TEXT   NOT NULL,
    number BIGINT NOT NULL,
    sha256 BLOB   NOT NULL,
    size   BIGINT NOT NULL,
    PRIMARY KEY (job, what, number)
);
CREATE INDEX object_named ON object (sha256);

-- Objects that no row above named when they were looked at, and since when: Unix milliseconds. `deleting_since` is
-- set while a deletion is under way, and stays if nobody knows what became of it.
CREATE TABLE unnamed_object (
    sha256         BLOB   NOT NULL PRIMARY KEY,
    since          BIGINT NOT NULL,
    deleting_since BIGINT
);

-- This state's own folder in the object store. A copy or a restored backup has another one, and deletes nothing here.
CREATE TABLE object_folder (
    one  BIGINT NOT NULL PRIMARY KEY CHECK (one = 1),
    name TEXT   NOT NULL
);

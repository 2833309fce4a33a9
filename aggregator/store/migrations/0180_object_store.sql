-- The object store that belongs to this state. Its folder holds a file named after `marker`, and `location` is where that
-- was last found. There is no row until the service first uses an object store.
CREATE TABLE object_store (
    one      BIGINT NOT NULL PRIMARY KEY CHECK (one = 1),
    marker   TEXT   NOT NULL,
    location TEXT   NOT NULL
);

-- Objects that were found missing or changed. A row is deleted when its object is intact again.
CREATE TABLE lost_object (
    sha256     BLOB   NOT NULL PRIMARY KEY,
    is_changed BIGINT NOT NULL
);

-- A digest of each setting that the processes of a cluster must share, as JSON.
CREATE TABLE process_settings (
    name    TEXT NOT NULL PRIMARY KEY,
    digests TEXT NOT NULL
);

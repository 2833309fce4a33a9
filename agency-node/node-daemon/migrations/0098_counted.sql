-- Where other books of this agency stood after each of their entries that counts here, too: the aggregator may have heard of
-- any of these.
CREATE TABLE counted (
    length INTEGER NOT NULL,
    hash TEXT NOT NULL,
    PRIMARY KEY (length, hash)
) STRICT, WITHOUT ROWID;

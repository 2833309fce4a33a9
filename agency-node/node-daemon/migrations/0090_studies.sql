-- Access requests, as the aggregator has offered them: canonical text by its hash, hex. Decisions about them are among those
-- about jobs. As with jobs, `asked` says whether a data steward's word was asked for, and `told` whether the operator's
-- program has heard of it.
CREATE TABLE study (
    hash       TEXT PRIMARY KEY,
    text       TEXT NOT NULL,
    until      TEXT NOT NULL,
    first_seen TEXT NOT NULL,
    asked      INTEGER NOT NULL DEFAULT 0,
    told       INTEGER NOT NULL DEFAULT 0
) STRICT;

-- Those that a data steward was asked about, as long as nobody has decided and their last day is not over by the highest time
-- that this node has seen.
CREATE VIEW waiting_study AS
    SELECT hash, text, first_seen, told FROM study
    WHERE asked = 1 AND hash NOT IN (SELECT job FROM decision)
        AND until >= coalesce((SELECT substr(highest, 1, 10) FROM clock), '');

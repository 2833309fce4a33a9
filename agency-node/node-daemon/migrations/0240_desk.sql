-- Who asks for a job or a study, as JSON, if the aggregator has said so.
ALTER TABLE request ADD COLUMN requester TEXT;
ALTER TABLE study ADD COLUMN requester TEXT;

-- Passkeys that were created at the desk, as JSON. One counts only once the node's operator has registered it by its
-- fingerprint, which sets `added` (RFC 3339).
CREATE TABLE passkey (
    steward     TEXT NOT NULL,
    fingerprint TEXT NOT NULL,
    passkey     TEXT NOT NULL,
    added       TEXT,
    PRIMARY KEY (steward, fingerprint)
) STRICT;

CREATE UNIQUE INDEX registered_passkey ON passkey (steward) WHERE added IS NOT NULL;

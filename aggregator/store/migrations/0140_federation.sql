-- Whose state this is: the public key with which its aggregator signs. A server's database without this row holds none.
CREATE TABLE federation (
    one         BIGINT NOT NULL PRIMARY KEY CHECK (one = 1),
    signing_key BLOB   NOT NULL
);

-- A state that was copied to another place, and when: Unix seconds. With this row it is not opened.
CREATE TABLE moved (
    one         BIGINT NOT NULL PRIMARY KEY CHECK (one = 1),
    destination TEXT   NOT NULL,
    at          BIGINT NOT NULL
);

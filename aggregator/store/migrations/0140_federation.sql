-- Whose state this is: the public key with which its aggregator signs. A server's database without this row holds none.
CREATE TABLE federation (
    one         BIGINT NOT NULL PRIMARY KEY CHECK (one = 1),
    signing_key BLOB   NOT NULL
);

-- When the record last got a line about a refusal of somebody's sign-in, by its words.
CREATE TABLE account_refusal (
    account  TEXT   NOT NULL,
    reason   TEXT   NOT NULL,
    noted_at BIGINT NOT NULL,
    PRIMARY KEY (account, reason)
);

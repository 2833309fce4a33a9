-- People whom the organisation's provider vouches for. `name` is theirs for good, in every role: `person` has a row for
-- each role that they have used. `shown` is what the provider called them last.
CREATE TABLE account (
    name         TEXT   PRIMARY KEY,
    issuer       TEXT   NOT NULL,
    subject      TEXT   NOT NULL,
    shown        TEXT   NOT NULL,
    signed_in_at BIGINT NOT NULL,
    wrong_codes  BIGINT NOT NULL,
    wrong_since  BIGINT NOT NULL
);
CREATE UNIQUE INDEX account_subject ON account (issuer, subject);

-- Their groups at their last sign-in.
CREATE TABLE account_group (
    account TEXT NOT NULL,
    name    TEXT NOT NULL,
    PRIMARY KEY (account, name)
);

-- Sessions at the portal, by the hashes of their cookies. `vouched`: begun at the provider and not by a link.
CREATE TABLE portal_session (
    secret  BLOB   PRIMARY KEY,
    member  TEXT   NOT NULL,
    since   BIGINT NOT NULL,
    ends_at BIGINT NOT NULL,
    vouched BIGINT NOT NULL
);
CREATE INDEX portal_session_member ON portal_session (member);
CREATE INDEX portal_session_end ON portal_session (ends_at);

-- Commands that wait for somebody to type their code. `secret`, `code` and `token` are hashes. `state` goes from
-- 'waiting' to 'denied', or to 'allowed' and 'fetched'; `ends_at` is the end of the certificate that was allowed.
CREATE TABLE connect_code (
    secret     BLOB   PRIMARY KEY,
    code       BLOB   NOT NULL,
    machine    TEXT   NOT NULL,
    begun_at   BIGINT NOT NULL,
    expires_at BIGINT NOT NULL,
    state      TEXT   NOT NULL,
    member     TEXT,
    ends_at    BIGINT,
    token      BLOB
);
CREATE UNIQUE INDEX connect_code_code ON connect_code (code);
CREATE INDEX connect_code_token ON connect_code (token);
CREATE INDEX connect_code_end ON connect_code (expires_at);

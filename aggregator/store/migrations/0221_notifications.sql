-- What a person is told about their own jobs and studies. `project` and `agency` are empty where there is none.
CREATE TABLE notification (
    id       TEXT   NOT NULL PRIMARY KEY,
    member   TEXT   NOT NULL,
    at       BIGINT NOT NULL,
    kind     TEXT   NOT NULL,
    subject  TEXT   NOT NULL,
    project  TEXT   NOT NULL,
    agency   TEXT   NOT NULL,
    dataset  TEXT   NOT NULL,
    text     TEXT   NOT NULL,
    mail_due BIGINT NOT NULL
);
CREATE INDEX notification_member ON notification (member, at);
CREATE INDEX notification_mail_due ON notification (mail_due);

-- Where a person gets mail. `address` is confirmed. `pending_address` waits for its code, of which `code` is the hash once
-- it has been sent. `requests` counts the addresses that were given since `requests_since`.
CREATE TABLE mail_setting (
    member          TEXT   NOT NULL PRIMARY KEY,
    wants_mail      BIGINT NOT NULL DEFAULT 1,
    address         TEXT,
    pending_address TEXT,
    pending_since   BIGINT NOT NULL DEFAULT 0,
    code            BLOB,
    requests        BIGINT NOT NULL DEFAULT 0,
    requests_since  BIGINT NOT NULL DEFAULT 0
);

-- Whether the owner has been notified of a job's end or an agency's answer. Earlier events are no news.
ALTER TABLE job ADD COLUMN end_notified INTEGER NOT NULL DEFAULT 0;
UPDATE job SET end_notified = 1 WHERE state IN ('done', 'failed');
CREATE INDEX job_unnotified ON job (end_notified, submitted_at, id);

ALTER TABLE study_answer ADD COLUMN notified INTEGER NOT NULL DEFAULT 0;
UPDATE study_answer SET notified = 1;
CREATE INDEX study_answer_unnotified ON study_answer (notified);

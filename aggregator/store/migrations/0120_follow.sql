-- How far each target of `[[follow]]` has been told: the number of the next entry of the aggregator's own record.
CREATE TABLE follow_place (
    target TEXT   NOT NULL PRIMARY KEY,
    place  BIGINT NOT NULL
);

-- What holds at the moment and stands in that record, such as that an agency is away: opaque words.
CREATE TABLE noted_condition (
    subject TEXT NOT NULL PRIMARY KEY
);

-- Whether the record has its entry for a job's end, an answer, a withdrawal. What has happened before is no news.
-- Not BIGINT, which the strict tables of a file do not know.
ALTER TABLE job ADD COLUMN end_noted INTEGER NOT NULL DEFAULT 0;
UPDATE job SET end_noted = 1 WHERE state IN ('done', 'failed');
CREATE INDEX job_unnoted ON job (end_noted, submitted_at, id);

ALTER TABLE study_answer ADD COLUMN noted INTEGER NOT NULL DEFAULT 0;
UPDATE study_answer SET noted = 1;
CREATE INDEX study_answer_unnoted ON study_answer (noted, answer);

ALTER TABLE withdrawal ADD COLUMN noted INTEGER NOT NULL DEFAULT 0;
UPDATE withdrawal SET noted = 1;
CREATE INDEX withdrawal_unnoted ON withdrawal (noted);

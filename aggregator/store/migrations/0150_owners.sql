-- Processes that serve one state. Each is there until its lease ends, Unix milliseconds by the database's clock.
CREATE TABLE process (
    name TEXT NOT NULL PRIMARY KEY,
    run BIGINT NOT NULL,
    is_alone BIGINT NOT NULL,
    since BIGINT NOT NULL,
    software TEXT NOT NULL,
    authority TEXT NOT NULL,
    release_key TEXT NOT NULL,
    until BIGINT NOT NULL
);

-- Whoever takes a job adds 1 to its term, and only commits of the newest term are stored.
ALTER TABLE job ADD COLUMN owner TEXT;
ALTER TABLE job ADD COLUMN term INTEGER NOT NULL DEFAULT 0;

-- Empty where a file has one process.
ALTER TABLE session ADD COLUMN process TEXT NOT NULL DEFAULT '';

-- A process reads what an agency has told the others when it gets its session.
CREATE INDEX study_answer_agency ON study_answer (agency);

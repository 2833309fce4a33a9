-- Hashes of some trained values of a job's model, by which an upload of them is recognised. They outlive the archiving of the job.
CREATE TABLE model_fingerprint (
    job    TEXT NOT NULL PRIMARY KEY,
    hashes BLOB NOT NULL
);

-- Projects. What agencies are asked is in `study`: one charter for each dataset.
CREATE TABLE project (
    name      TEXT NOT NULL PRIMARY KEY,
    text      TEXT NOT NULL,
    closed_at BIGINT
);

-- A role and a name, or "group:" and a group of the organisation's sign-in.
CREATE TABLE project_member (
    project TEXT NOT NULL,
    member  TEXT NOT NULL,
    PRIMARY KEY (project, member)
);

-- Written before the job's own row, so that no job is ever seen without it.
CREATE TABLE project_job (
    job     TEXT NOT NULL PRIMARY KEY,
    project TEXT NOT NULL
);

-- 1 if the study was proposed since requests say that members outside a job may receive its model.
ALTER TABLE study ADD COLUMN names_recipients INTEGER NOT NULL DEFAULT 0;

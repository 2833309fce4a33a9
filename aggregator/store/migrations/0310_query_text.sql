-- The SQL of a query as its submitter wrote it, which is only displayed and searched.
ALTER TABLE topic ADD COLUMN sql_text TEXT NOT NULL DEFAULT '';

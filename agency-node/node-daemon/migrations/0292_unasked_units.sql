-- The datasets that were registered before an agency had to say whether a person can have several rows.
CREATE TABLE unasked_unit (dataset TEXT PRIMARY KEY);
INSERT INTO unasked_unit SELECT name FROM dataset;

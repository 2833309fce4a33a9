-- The approval of a study can end before the study does, and then a data steward is asked again. So a decision takes
-- the question back, and `asked` alone says whether a study waits.
UPDATE study SET asked = 0 WHERE hash IN (SELECT job FROM decision);
DROP VIEW waiting_study;
CREATE VIEW waiting_study AS
    SELECT hash, text, first_seen, told FROM study
    WHERE asked = 1 AND until >= coalesce((SELECT substr(highest, 1, 10) FROM clock), '');

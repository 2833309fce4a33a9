-- As with studies: the approval of a job can end while the job runs, and then a data steward is asked again. So a decision
-- takes the question back, and `asked` alone says whether a job waits.
UPDATE request SET asked = 0 WHERE job IN (SELECT job FROM decision) OR job IN (SELECT hash FROM job);

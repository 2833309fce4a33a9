-- The tensor file of a custom network, in pieces that are numbered from 0. It is stored before the job's row, so that no
-- queued job lacks it.
CREATE TABLE tensor_piece (
    job    TEXT   NOT NULL,
    number BIGINT NOT NULL,
    bytes  BLOB   NOT NULL,
    PRIMARY KEY (job, number)
);

-- Creates the ledger's database, and an unprivileged role that may create one schema per venue in it.
-- Run it once with psql, as the superuser on the primary. It asks for the role's password.
\set ON_ERROR_STOP on

CREATE ROLE tapmesh LOGIN;
CREATE DATABASE tapmesh;
REVOKE ALL ON DATABASE tapmesh FROM PUBLIC;
GRANT CONNECT, CREATE ON DATABASE tapmesh TO tapmesh;
-- For the metrics of replication. It also shows the role the statements of other sessions, without their parameters.
GRANT pg_read_all_stats TO tapmesh;

\password tapmesh

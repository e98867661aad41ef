-- Creates the ledger's database, and an unprivileged role that may create one schema per venue in it.
-- Run it with psql on the primary, as a user with CREATEROLE and CREATEDB. It asks for the role's password, and can be repeated.
\set ON_ERROR_STOP on

SELECT 'CREATE ROLE tapmesh LOGIN' WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = 'tapmesh') \gexec
SELECT $$CREATE DATABASE tapmesh TEMPLATE template0 ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C'$$
WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = 'tapmesh') \gexec
REVOKE ALL ON DATABASE tapmesh FROM PUBLIC;
GRANT CONNECT, CREATE ON DATABASE tapmesh TO tapmesh;

-- For the metrics of replication. It also shows the role the statements of other sessions, without their parameters.
DO $$ BEGIN
    GRANT pg_read_all_stats TO tapmesh;
EXCEPTION WHEN insufficient_privilege THEN
    RAISE WARNING 'You may not grant pg_read_all_stats. The ledger works without it, but reports no replication lag.';
END $$;

\password tapmesh

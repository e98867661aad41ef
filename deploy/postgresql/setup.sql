-- Creates the ledger's database, and an unprivileged role that may create one schema per venue in it.
-- Run it once with psql, as the superuser on the primary. It asks for the role's password.
\set ON_ERROR_STOP on

CREATE ROLE tapmesh LOGIN;
CREATE DATABASE tapmesh;
REVOKE ALL ON DATABASE tapmesh FROM PUBLIC;
GRANT CONNECT, CREATE ON DATABASE tapmesh TO tapmesh;

\password tapmesh

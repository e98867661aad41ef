"""The ledger on PostgreSQL (docs/adr/0172). These modules need psycopg, so `opening` imports them only on demand."""

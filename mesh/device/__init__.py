"""Device logic shared by the real runtime and the simulator: writing logs (`own_logs`) and sending them (`outbox`)."""

"""The shell simulator: the production I/O code on simulated machines. Start reading at `run`."""

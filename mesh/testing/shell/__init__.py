"""The shell simulator: the production I/O layer (`mesh.shell`) on simulated machines. Start reading at `run`."""

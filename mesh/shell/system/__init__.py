"""Independent operating-system helpers: atomic files, locks, standard streams, clocks and threads."""

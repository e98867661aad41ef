"""Independent operating-system helpers: atomic files, locks, standard streams and threads."""

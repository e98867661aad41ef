"""`tapmesh board`: set a machine up as one device of an event under systemd, and retire it afterwards."""

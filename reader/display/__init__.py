"""Pure formatting of screens as console lines (`lines`) and panels (`panels`), and their translation."""

"""`tapmesh demo --play`: a small festival of real programs, with one page to play it. Start with :mod:`.festival`."""

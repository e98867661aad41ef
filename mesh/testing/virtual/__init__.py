"""Building blocks of the simulators: virtual clock, network, storage, keys and trace. Start reading at `clock`."""

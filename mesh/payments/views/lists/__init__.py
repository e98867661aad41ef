"""Lists that managers publish: prices and staff (both built on `published`), and stock deliveries."""

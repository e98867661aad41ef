"""Development and build tools. A regular package, so that an installed package named `tools` cannot shadow it."""

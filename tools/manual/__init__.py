"""The manual's tooling: `reference` generates pages from the code, and `site` builds all pages with Sphinx."""

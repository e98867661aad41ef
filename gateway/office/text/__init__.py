"""The office's results as sentences, tables and JSON documents, for both the commands and the pages."""

"""The check that follows people through several evenings, and asks whether each night is complete."""

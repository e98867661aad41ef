"""The rows that measure how soon a distant bar declines a copied wristband, and what that costs."""

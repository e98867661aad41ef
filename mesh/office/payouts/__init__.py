"""Bank payouts after the event: claims, payout runs and bank files. Start with `procedure`."""

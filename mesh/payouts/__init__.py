"""Bank payouts after the event: claims, payout runs and bank files. No I/O."""

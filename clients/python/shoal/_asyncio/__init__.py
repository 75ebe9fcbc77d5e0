"""AsyncShoal, with its event loops and connections."""

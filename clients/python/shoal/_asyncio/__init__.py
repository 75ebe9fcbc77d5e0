"""The event loops and connections of AsyncShoal."""

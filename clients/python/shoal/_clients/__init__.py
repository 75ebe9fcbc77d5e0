"""Shoal and AsyncShoal: the methods that users call."""

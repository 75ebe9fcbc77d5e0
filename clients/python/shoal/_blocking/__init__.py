"""Shoal, with its threads and sockets."""

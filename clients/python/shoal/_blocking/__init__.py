"""The threads and sockets of Shoal."""

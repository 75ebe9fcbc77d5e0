"""The bytes on a connection, as plain HTTP or as a stream. Nothing here waits."""

"""The logic of both clients, written once.

It consists of coroutines that await only the methods of a Runtime and a Transport. In AsyncShoal,
those methods suspend, as usual in asyncio. In Shoal, they block the thread instead, so the same
coroutines run to their end without an event loop.
"""

-- Takes a slot of KEYS[1] for the holder ARGV[1], for 10 s, if fewer than 1,000 are taken.
local now = redis.call("TIME")[1]
redis.call("ZREMRANGEBYSCORE", KEYS[1], 0, now)
if redis.call("ZCARD", KEYS[1]) >= 1000 then return redis.error_reply("denied") end
redis.call("ZADD", KEYS[1], now + 10, ARGV[1])
return redis.call("EXPIRE", KEYS[1], 10)

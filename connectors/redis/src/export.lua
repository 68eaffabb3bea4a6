-- One atomic step of an export. It returns 1, or 0 if the writer is fenced.
-- KEYS: the marker, the set of keys that the current snapshot has written, and the keys of rows.
-- ARGV: the six values below, and then for each row its field count, names and values.
local marker, written = KEYS[1], KEYS[2]
local step, owner, epoch, expected, checkpoint, is_snapshot = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5], ARGV[6] == '1'
local stored = redis.call('HMGET', marker, 'owner', 'epoch', 'checkpoint')
-- Lua's stack limits the size of `unpack`.
local MAX_ARGUMENTS = 2000

if step == 'acquire' then
  if stored[1] == owner and (tonumber(stored[2]) or 0) > tonumber(epoch) then return 0 end
  redis.call('HSET', marker, 'owner', owner, 'epoch', epoch, 'checkpoint', stored[1] == owner and stored[3] or '')
  return 1
end

if step == 'release' then
  if stored[1] == owner then redis.call('UNLINK', written) end
  return 1
end

-- The checkpoint differs if a proxy has failed over to a replica that lacks some writes.
if stored[1] ~= owner or stored[2] ~= epoch or (stored[3] or '') ~= expected then return 0 end

-- Redis checks maxmemory only at the first write of a script, and not at a delete.
if step == 'write' then redis.call('HSET', marker, 'epoch', epoch) end

if step == 'begin' then
  redis.call('UNLINK', written)
  if is_snapshot then redis.call('SADD', written, '') end
elseif is_snapshot and redis.call('EXISTS', written) == 0 then
  -- Without the set, the sweep would delete current rows. The snapshot must start again.
  redis.call('HSET', marker, 'checkpoint', '')
  return 0
elseif step == 'write' then
  local at = 7
  for i = 3, #KEYS do
    local last = at + 2 * tonumber(ARGV[at])
    redis.call('UNLINK', KEYS[i])
    for first = at + 1, last, MAX_ARGUMENTS do
      redis.call('HSET', KEYS[i], unpack(ARGV, first, math.min(first + MAX_ARGUMENTS - 1, last)))
    end
    if is_snapshot then redis.call('SADD', written, KEYS[i]) end
    at = last + 1
  end
elseif step == 'sweep' then
  for i = 3, #KEYS do
    if redis.call('SISMEMBER', written, KEYS[i]) == 0 then redis.call('UNLINK', KEYS[i]) end
  end
elseif step == 'finish' then
  redis.call('UNLINK', written)
end

if checkpoint ~= expected then redis.call('HSET', marker, 'checkpoint', checkpoint) end
return 1

-- Watches a prefix through the JSON gateway, and prints the keys of the events. Like lua-resty-etcd, it keeps the
-- revision in a Lua number, which lua-cjson writes with 14 digits.
local cjson = require("cjson")
local host, port = os.getenv("ETCD_URL"):match("//(.+):(%d+)")
local base64 = ngx.encode_base64

-- Returns a function that reads the next message of the response. HTTP/1.0 has no chunks to decode.
local function post(path, request)
  local socket, body = ngx.socket.tcp(), cjson.encode(request)
  assert(socket:connect(host, tonumber(port)))
  assert(socket:send({ "POST ", path, " HTTP/1.0\r\nContent-Length: ", #body, "\r\n\r\n", body }))
  assert(socket:receiveuntil("\r\n\r\n")())
  return function(pattern) return cjson.decode((assert(socket:receive(pattern)))) end
end

local function put(key)
  return tonumber(post("/v3/kv/put", { key = base64(key) })("*a").header.revision)
end

-- The next revision ends in 56, so that it is rounded up if it has 15 or 16 digits.
local revision
repeat revision = put("/other") until revision % 100 == 55
local read = post("/v3/watch", {
  create_request = { key = base64("/routes/"), range_end = base64("/routes0"), start_revision = revision + 1 },
})
assert(read("*l").result.created)
-- There are more changes than the rounding can skip, so the last one always arrives.
for n = 1, 100 do put("/routes/" .. n) end
local key
repeat
  for _, event in ipairs(read("*l").result.events) do
    key = ngx.decode_base64(event.kv.key)
    io.stdout:write(key, "\n")
  end
until key == "/routes/100"

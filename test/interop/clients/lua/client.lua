-- Uses a cluster through lua-resty-etcd, the client of Apache APISIX. See test/README.md.
--
-- The library uses the members in turn, and resumes nothing by itself. Like APISIX, this program
-- counts revisions in Lua's numbers, of which its JSON encoder writes 14 digits.

local EVENTS = 9
local RESUMED_WATCHES = 20

local hosts = {}
for endpoint in os.getenv("ENDPOINTS"):gmatch("[^,]+") do
  table.insert(hosts, "http://" .. endpoint)
end
local client = assert(require("resty.etcd").new({ http_host = hosts, timeout = 60 }))

local function body(response, failure)
  assert(response, failure)
  assert(response.status == 200, require("cjson").encode(response.body))
  return response.body
end

local function expect(found, wanted)
  if found ~= wanted then
    error(("expected %s, found %s"):format(tostring(wanted), tostring(found)), 2)
  end
end

-- Calls a method until a member answers it.
local function on_any_member(method, ...)
  while true do
    local response, failure = method(client, ...)
    if response and response.status == 200 then
      return response.body
    end
    io.stderr:write(tostring(failure), "\n")
    ngx.sleep(0.1)
  end
end

-- Passes the events from a revision on to `on_event`, until that returns true or the watch fails.
local function watch(prefix, revision, on_event)
  local options = { start_revision = revision, progress_notify = true, need_cancel = true }
  local read, failure, connection = client:watchdir(prefix, options)
  while read do
    local message
    message, failure = read()
    if not (message and message.result) then
      break
    end
    for _, event in ipairs(message.result.events or {}) do
      if on_event(event.kv) then
        client:watchcancel(connection)
        return true
      end
    end
  end
  return nil, failure
end

local function put_range_and_transaction()
  assert(body(client:version()).etcdserver:match("^3%.%d+%.%d+$"))
  body(client:set("routes/2", { uri = "/b" }))
  expect(body(client:setnx("routes/1", { uri = "/a" })).succeeded, true)
  expect(body(client:setnx("routes/1", { uri = "/other" })).succeeded, nil)
  local routes = body(client:readdir("routes/")).kvs
  expect(#routes, 2)
  expect(routes[1].value.uri, "/a")

  local revision = tonumber(routes[1].mod_revision)
  local is_current = { key = "routes/1", target = "MOD", result = "EQUAL", mod_revision = revision }
  local change = { requestPut = { key = "routes/1", value = { uri = "/c" } } }
  expect(body(client:txn({ is_current }, { change })).succeeded, true)
  expect(body(client:txn({ is_current }, { change })).succeeded, nil)
  expect(body(client:get("routes/1", { revision = revision })).kvs[1].value.uri, "/a")
  expect(body(client:delete("routes/2")).deleted, "1")
end

-- A watch that begins after a known revision receives the next change first.
local function resume_watches()
  local revision = tonumber(body(client:set("resumed/0", 0)).header.revision)
  for number = 1, RESUMED_WATCHES do
    body(client:set("resumed/" .. number, number))
    assert(watch("resumed/", revision + 1, function(kv)
      expect(kv.value, number)
      revision = tonumber(kv.mod_revision)
      return true
    end))
  end
end

-- Needs all events in order, and a lease that stays alive, although each member is killed once.
local function watch_and_lease()
  local lease = body(client:grant(10)).ID
  local revision = tonumber(body(client:set("leased", "", { lease = lease })).header.revision)
  ngx.thread.spawn(function()
    while true do
      on_any_member(client.keepalive, lease)
      ngx.sleep(2)
    end
  end)

  io.stderr:write("watching\n")
  local received = 0
  local function on_event(kv)
    received = received + 1
    expect(kv.key, "events/" .. received)
    revision = tonumber(kv.mod_revision)
    return received == EVENTS
  end
  while not watch("events/", revision + 1, on_event) do
    ngx.sleep(0.1)
  end
  assert(on_any_member(client.get, "leased").kvs, "the lease has expired")
end

resume_watches()
put_range_and_transaction()
watch_and_lease()

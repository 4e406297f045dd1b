-- Gives each call its own ID, checks every response, and counts the successes in a time window.
-- Arguments: the window's start and end on the monotonic clock, the number of connections, the
-- seconds between their first calls, the text that marks a success, the placeholder for the ID, and
-- a file with a request for each session.

local ffi = require("ffi")
ffi.cdef([[
  typedef struct { long seconds; long nanoseconds; } timespec;
  int clock_gettime(int clock, timespec *time);
]])
local CLOCK_MONOTONIC = 1
local time = ffi.new("timespec")

local function now()
  ffi.C.clock_gettime(CLOCK_MONOTONIC, time)
  return tonumber(time.seconds) + tonumber(time.nanoseconds) / 1e9
end

local from, to, alone, mark, sent_at, worker
local requests = {}
local id = 2000000000

function setup(thread)
  worker = thread
end

-- Returns wrk's `delay` function, which gives the milliseconds to wait before each call.
local function stagger(connections, interval)
  local began, started = now(), 0
  return function()
    if started == connections then return 0 end
    started = started + 1
    return math.max(0, (began + started * interval - now()) * 1000)
  end
end

function init(args)
  from, to, alone, mark = tonumber(args[1]), tonumber(args[2]), args[3] == "1", args[5]
  -- With a `delay` function wrk sets a timer for each call, so other workloads have none.
  if tonumber(args[4]) > 0 then delay = stagger(tonumber(args[3]), tonumber(args[4])) end
  for place = 7, #args do
    local file = assert(io.open(args[place], "rb"))
    local text = file:read("*a")
    file:close()
    local first, last = text:find(args[6], 1, true)
    table.insert(requests, { text:sub(1, first - 1), text:sub(last + 1) })
  end
  -- Globals, because `done` reads them from another Lua state.
  successes, measured, failures, first_failure, latencies = 0, 0, 0, "", {}
end

function request()
  id = id + 1
  local parts = requests[id % #requests + 1]
  local text = parts[1] .. string.format("%d", id) .. parts[2]
  if alone then sent_at = now() end
  return text
end

function response(status, _, body)
  local at = now()
  -- The search for `isError` starts at its capital letter, which is rare and so found quickly.
  if status ~= 200 or not body:find(mark, 1, true) or body:find('Error":true', 1, true) then
    failures = failures + 1
    if failures == 1 then first_failure = "HTTP " .. status .. ": " .. body:sub(1, 300) end
    return
  end
  successes = successes + 1
  if at >= from and at < to then
    measured = measured + 1
    -- wrk's own percentiles include the ramp-up, and samples that it adds for stalls.
    if alone then latencies[measured] = at - sent_at end
  end
end

function done(summary, latency)
  local errors, times = summary.errors, worker:get("latencies")
  table.sort(times)
  print(string.format(
    "result %d %d %d %d %.1f %d %s",
    worker:get("successes"),
    worker:get("measured"),
    worker:get("failures"),
    errors.connect + errors.read + errors.write + errors.timeout,
    (times[math.ceil(#times / 2)] or 0) * 1e6,
    latency:percentile(50),
    worker:get("first_failure")
  ))
end

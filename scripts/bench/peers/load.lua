-- One round on one wrk thread. After SECONDS, or when every path has been used, no new request is sent, and the round
-- ends with the last response. So the servers do no work for a request that is not counted.
--
-- PATHS names a file of request targets. With ONCE=1 each is used once, in order; otherwise they are picked at random.
-- A GET response must contain MARKER or, if that is empty, have SIZE bytes.
-- A PUT body is the first SIZE bytes of the file BODY, with NONCE and the request's number in every block.
-- A POST sends the same as a form, and the fileUrl of each response is appended to the file FILE_URLS.

dofile(debug.getinfo(1, "S").source:match("^@(.*/)") .. "../report.lua")

local ffi = require("ffi")
ffi.cdef([[
  typedef struct { long seconds, nanoseconds; } timespec;
  int clock_gettime(int clock, timespec *time);
  int getpid(void);
  int kill(int pid, int signal);
]])

local CLOCK_MONOTONIC, SIGINT = 1, 2
local NEVER_MS = 3600 * 1000
-- Smaller than any block that a store deduplicates.
local BLOCK_BYTES = 4096
local BOUNDARY = "------------------------5f0c2a7e91d3b648"
local FORM_START = "--" .. BOUNDARY .. '\r\nContent-Disposition: form-data; name="file"; filename="photo.jpg"\r\n'
  .. "Content-Type: image/jpeg\r\n\r\n"
local FORM_END = "\r\n--" .. BOUNDARY .. "--\r\n"

local method = os.getenv("METHOD")
local size, seconds = tonumber(os.getenv("SIZE")), tonumber(os.getenv("SECONDS"))
local connections, nonce = tonumber(os.getenv("CONNECTIONS")), tonumber(os.getenv("NONCE"))
local once, marker = os.getenv("ONCE") == "1", os.getenv("MARKER")

local clock = ffi.new("timespec")
local function now()
  ffi.C.clock_gettime(CLOCK_MONOTONIC, clock)
  return tonumber(clock.seconds) + tonumber(clock.nanoseconds) / 1e9
end

local paths, buffers, headers, body, started = {}, {}, nil, nil, nil
local admitted, sent, parked = 0, 0, 0
local file_urls = io.open(os.getenv("FILE_URLS"), "a")

function init()
  for path in io.lines(os.getenv("PATHS")) do
    paths[#paths + 1] = "/" .. path
  end
  math.randomseed(nonce)
  headers = " HTTP/1.1\r\nHost: " .. os.getenv("HOST") .. "\r\n"
  if os.getenv("RECONNECT") == "1" then
    headers = headers .. "Connection: close\r\n"
  end
  if method == "PUT" then
    body = io.open(os.getenv("BODY"), "rb"):read(size)
    headers = headers .. "Content-Type: application/octet-stream\r\nContent-Length: " .. size .. "\r\n"
  elseif method == "POST" then
    body = io.open(os.getenv("BODY"), "rb"):read(size) .. FORM_END
    headers = headers .. "Content-Type: multipart/form-data; boundary=" .. BOUNDARY .. "\r\nContent-Length: "
      .. (#FORM_START + #body) .. "\r\n"
  end
  headers = headers .. "\r\n" .. (method == "POST" and FORM_START or "")
  -- Globals, for done().
  elapsed, not_2xx, wrong_length, first_failure = 0, 0, 0, ""
end

-- wrk calls this before each request of a connection.
function delay()
  started = started or now()
  if now() - started < seconds and (not once or admitted < #paths) then
    admitted = admitted + 1
    return 0
  end
  parked = parked + 1
  if parked == connections then
    elapsed = now() - started
    file_urls:flush()
    wrk.thread:stop()
    -- Wakes wrk's main thread, which otherwise sleeps for the whole of --duration.
    ffi.C.kill(ffi.C.getpid(), SIGINT)
  end
  return NEVER_MS
end

-- Overwrites a string in place, because allocating 16 MiB per request would take CPU from the servers.
-- wrk copies the string before it asks for the next one.
local function put_request(head)
  buffers[#head] = buffers[#head] or head .. body
  local bytes = ffi.cast("char *", buffers[#head])
  ffi.copy(bytes, head, #head)
  for offset = 0, size - 8, BLOCK_BYTES do
    local stamp = ffi.cast("uint32_t *", bytes + #head + offset)
    stamp[0], stamp[1] = nonce, sent
  end
  return buffers[#head]
end

function request()
  -- wrk parses one request before it connects, and never sends that one.
  if not once or not started then
    return "GET " .. paths[math.random(#paths)] .. (started and headers or " HTTP/1.1\r\n\r\n")
  end
  sent = sent + 1
  local head = method .. " " .. paths[math.min(sent, #paths)] .. headers
  return method == "GET" and head or put_request(head)
end

local function is_expected(content)
  if marker == "" then
    return #content == size
  end
  return content:find(marker, 1, true) ~= nil
end

-- With this function defined, wrk copies every response body into Lua.
if os.getenv("INSPECT") == "1" then
  function response(status, _, content)
    if status < 200 or status > 299 then
      not_2xx = not_2xx + 1
      if not_2xx == 1 then
        first_failure = status .. " " .. content:sub(1, 200):gsub('[^ -~]', " "):gsub('["\\]', "'")
      end
    elseif method == "GET" and not is_expected(content) then
      wrong_length = wrong_length + 1
    elseif method == "POST" then
      local url = content:match('"fileUrl":%s*"([^"]+)"')
      file_urls:write(url or "", "\n")
      wrong_length = wrong_length + (url and 0 or 1)
    end
  end
end

local worker

function setup(thread)
  worker = thread
end

function done(summary, latency)
  write_report(summary, latency, string.format(
    ',"elapsed":%f,"not_2xx":%d,"wrong_length":%d,"first_failure":"%s"',
    worker:get("elapsed"), worker:get("not_2xx"), worker:get("wrong_length"), worker:get("first_failure")))
end

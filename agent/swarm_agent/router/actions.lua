-- What HAProxy's own rules cannot do: wait for a task, log a slow answer, and ask a service whether a request may pass.
-- config.py defines ROUTES, QUESTIONS, WAIT, MAX_WAITING, MAX_WAITING_IN_ALL and MAX_SESSION before this text.
-- An action can end at any pause, when its client leaves. So none may rely on cleaning up.

local routes = Map.new(ROUTES, Map._beg)
local POLL = 100 -- milliseconds
local ANSWER_TIMEOUT = 10 -- seconds
local MAX_REFUSAL = 32000 -- bytes of headers and body; HAProxy's own answers must fit into one buffer

local function set_of(text)
  local found = {}
  for word in text:gmatch("[^,]+") do found[word] = true end
  return found
end

local function is_true(sample)
  return sample == true or sample == 1 -- it depends on HAProxy's version
end

-- Waiting. Each request counts itself again in every second, so one that has vanished is soon forgotten. --------------

local second, present, previous = 0, {}, {}

local function tick()
  local now = core.now().sec
  if now ~= second then
    previous, present, second = now == second + 1 and present or {}, {}, now
  end
  return now
end

local function count(counts, backend, change)
  counts[backend], counts.all = (counts[backend] or 0) + change, (counts.all or 0) + change
end

local function wait(backend, is_over)
  local counted = tick()
  for _, counts in ipairs({ previous, present }) do
    if (counts[backend] or 0) >= MAX_WAITING or (counts.all or 0) >= MAX_WAITING_IN_ALL then return end
  end
  count(previous, backend, 1)
  count(present, backend, 1)
  for _ = 1, WAIT * 1000 // POLL do
    core.msleep(POLL)
    if tick() ~= counted then
      counted = second
      count(present, backend, 1)
    end
    if is_over() then break end
  end
  count(previous, backend, -1)
  count(present, backend, -1)
end

-- In a frontend. The route may lead elsewhere afterwards, and its former slot to another service.
core.register_action("await_route", { "http-req" }, function(txn)
  local key = txn:get_var("req.key") or txn:get_var("txn.host") .. (txn:get_var("req.path") or "") .. "/"
  local wildcard = key:gsub("^[^./:]*", "*")
  local route = txn:get_var("txn.route")
  txn:unset_var("txn.route")
  txn:set_var("txn.awaited", route) -- it stays set only if the client leaves (request_lines.py)
  wait(route:match("^[^:]*"), function()
    route = routes:lookup(key) or routes:lookup(wildcard)
    return not route or route:sub(-5) ~= ":wait" or is_true(txn.f:stopping())
  end)
  txn:unset_var("txn.awaited")
  if route then txn:set_var("txn.route", route) end
end)

-- In a backend that belongs to one service.
core.register_action("await_server", { "http-req", "tcp-req" }, function(txn)
  local backend = txn.f:be_name()
  wait(backend, function() return txn.c:nbsrv(backend) > 0 or is_true(txn.f:stopping()) end)
end)

-- Slow requests (request_lines.py). At any other level, HAProxy would copy the line to the journal. -------------------

core.register_action("log_slow", { "http-res" }, function(txn)
  core.log(core.debug, txn:get_var("txn.slow"))
end)

-- Forward auth ------------------------------------------------------------------------------------------------------

local OF_THE_CONNECTION = set_of("connection,content-length,expect,keep-alive,te,trailer,transfer-encoding,upgrade")

local function question(txn, listener)
  local lines = {
    "GET " .. txn:get_var("req.ask") .. " HTTP/1.1",
    "host: " .. txn:get_var("req.ask_host"), -- oauth2-proxy ignores an X-Forwarded-Host that equals Host
    "connection: close",
    "x-forwarded-route: auth:" .. listener .. "/",
    "x-forwarded-method: " .. txn.f:method(),
    "x-forwarded-uri: " .. txn:get_var("req.ask_about"),
  }
  for line, name in txn.f:req_hdrs():gmatch("(([^:\r\n]+):[^\r\n]*)") do
    if not OF_THE_CONNECTION[name] and name ~= "host" then lines[#lines + 1] = line end
  end
  return table.concat(lines, "\r\n") .. "\r\n\r\n"
end

-- The status, the values of each header, and their size. HAProxy has parsed the answer and written it anew.
local function read_head(socket)
  local status = tonumber((socket:receive("*l") or ""):match("^HTTP/%S+ (%d+)") or "")
  local headers, size = {}, 0
  while status do
    local line = socket:receive("*l")
    if not line then return end
    if line == "" and status < 200 then return read_head(socket) end
    if line == "" then return status, headers, size end
    local name, value = line:match("^([^:]+): ?(.*)")
    name, size = name:lower(), size + #line
    headers[name] = headers[name] or {}
    table.insert(headers[name], value)
  end
end

-- Returns nil if the body has more than `room` bytes or an unknown length.
local function read_body(socket, headers, room)
  if not headers["transfer-encoding"] then
    local length = tonumber(headers["content-length"] and headers["content-length"][1] or "")
    return length == 0 and "" or length and length <= room and socket:receive(length) or nil
  end
  local body = ""
  while true do
    local length = tonumber(socket:receive("*l") or "", 16)
    if length == 0 then return body end
    local chunk = length and #body + length <= room and socket:receive(length + 2)
    if not chunk then return end
    body = body .. chunk:sub(1, length)
  end
end

local function refuse(txn, status, headers, body)
  if not body then
    body, headers["content-type"], headers["content-encoding"] = "Access is denied.\n", { "text/plain" }, nil
  end
  for name in pairs(OF_THE_CONNECTION) do headers[name] = nil end
  txn:done(txn:reply({ status = status, headers = headers, body = body }))
end

-- Where a browser signs in, or nil. Other clients cannot use such a page, and a page that is guarded itself would loop.
local function sign_in_address(txn)
  local page, site = txn:get_var("req.sign_in"), "https://" .. txn.f:req_fhdr("x-forwarded-host")
  if not page or not (txn.f:req_fhdr("accept") or ""):find("text/html", 1, true) then return end
  local place, path = page:match("^[^?]*"), txn.f:path()
  if place == path or place == site .. path then return end
  local back = (site .. txn.f:pathq()):gsub("[^%w._~-]", function(byte) return ("%%%02X"):format(byte:byte()) end)
  return page .. (place == page and "?" or "&") .. "rd=" .. back
end

local function turn_away(txn, status, headers, body)
  if txn:get_var("req.preflight") then return refuse(txn, 204, {}, "") end
  local address = status == 401 and sign_in_address(txn)
  if not address then return refuse(txn, status, headers, body) end
  local kept = headers["set-cookie"]
  refuse(txn, 303, { location = { address }, ["cache-control"] = { "no-store" }, ["set-cookie"] = kept }, "")
end

-- The cookies for the client, one on each line. Those of this answer replace those of an earlier question by name.
local function with_cookies(earlier, cookies)
  local names, lines = {}, {}
  for _, cookie in ipairs(cookies) do names[cookie:match("^[^=]*")] = true end
  for cookie in earlier:gmatch("[^\n]+") do
    if not names[cookie:match("^[^=]*")] then lines[#lines + 1] = cookie end
  end
  return table.concat(table.move(cookies, 1, #cookies, #lines + 1, lines), "\n")
end

-- It sets txn.admitted if the request may pass. guards.py sets the variables that describe the question.
core.register_action("authorize", { "http-req" }, function(txn, listener, identity)
  local had_tasks = txn.c:nbsrv(txn.f:be_name()) > 0
  local socket = core.tcp()
  socket:settimeout(WAIT + ANSWER_TIMEOUT)
  txn:set_var("txn.awaited", txn:get_var("txn.route"))
  local status, headers, size
  if socket:connect(QUESTIONS) and socket:send(question(txn, listener)) then
    status, headers, size = read_head(socket)
  end
  txn:unset_var("txn.awaited")
  local body = status and status >= 300 and read_body(socket, headers, MAX_REFUSAL - size)
  socket:close()
  if not status or status >= 502 then return end
  if status >= 300 then return turn_away(txn, status, headers, body) end
  local cookies = with_cookies(txn:get_var("txn.cookies") or "", headers["set-cookie"] or {})
  local added = 0
  for name in pairs(set_of(identity)) do
    txn.http:req_del_header(name)
    for _, value in ipairs(headers[name] or {}) do
      txn.http:req_add_header(name, value)
      added = added + #name + #value
    end
  end
  if math.max(added, #cookies) > MAX_SESSION then return end -- HAProxy may drop a part of them without a word
  if cookies ~= "" then txn:set_var("txn.cookies", cookies) end
  txn:set_var("txn.admitted", had_tasks and "served" or "unserved")
end, 2)

-- A service that admits a request may renew its session.
core.register_action("add_cookies", { "http-res" }, function(txn)
  for cookie in txn:get_var("txn.cookies"):gmatch("[^\n]+") do txn.http:res_add_header("set-cookie", cookie) end
end)

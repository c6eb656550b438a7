-- What wrk sends. After --: the system's dialect, the kind of request, the bytes of a value, the number of keys, and six
-- digits for the keys that are new in this run.
local dialect, kind, size, keys, run
local sent = 0

local function key(number)
    return string.format("key-%016d", number)
end

local function get(number)
    if dialect == "webdis" then return wrk.format("GET", "/GET/" .. key(number) .. ".txt") end
    if dialect == "etcd" then return wrk.format("GET", "/v2/keys/" .. key(number)) end
    return wrk.format("GET", "/map?k=" .. key(number))
end

local value, form
local function put(name)
    if dialect == "webdis" then return wrk.format("PUT", "/SET/" .. name, nil, value) end
    if dialect == "etcd" then
        return wrk.format("PUT", "/v2/keys/" .. name, { ["Content-Type"] = "application/x-www-form-urlencoded" }, form)
    end
    return wrk.format("PUT", "/map?k=" .. name, nil, value)
end

function init(arguments)
    dialect, kind = arguments[1], arguments[2]
    size, keys, run = tonumber(arguments[3]), tonumber(arguments[4]), arguments[5]
    value = string.rep("x", size)
    form = "value=" .. value
end

function request()
    sent = sent + 1
    local number = sent * 7919 % keys
    if kind == "PUT new" then return put(string.format("new-%s-%09d", run, sent)) end
    if kind == "PUT over" then return put(key(number)) end
    return get(number)
end

function done(summary, latency)
    local errors = summary.errors
    io.write(string.format(
        '\n{"requests": %d, "us": %d, "p50_us": %d, "p99_us": %d, "failed": %d, "refused": %d}\n',
        summary.requests, summary.duration, latency:percentile(50), latency:percentile(99),
        errors.connect + errors.read + errors.write + errors.timeout, errors.status))
end

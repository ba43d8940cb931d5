-- For wrk: every request names an endpoint that was never asked for before.
local count = 0

function request()
    count = count + 1
    wrk.headers["x-piko-endpoint"] = "none-" .. count
    return wrk.format()
end

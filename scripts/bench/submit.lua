-- Uploads 1 KiB with each request, as `curl -F` does.

dofile(debug.getinfo(1, "S").source:match("^@(.*/)") .. "report.lua")

wrk.method = "POST"
wrk.headers["Content-Type"] = "multipart/form-data; boundary=boundary"
wrk.body = '--boundary\r\nContent-Disposition: form-data; name="file"; filename="a.jpg"\r\n\r\n'
  .. string.rep("x", 1024) .. "\r\n--boundary--\r\n"

function done(summary, latency)
  write_report(summary, latency)
end

# Rotates the access log of the process SERVER_PID by size, until that process ends. It needs only BusyBox.
# Arguments: FILE MAX_BYTES KEPT_FILES SERVER_PID CHECK_SECONDS
while sleep "$5" && kill -0 "$4" 2>/dev/null; do
  [ -f "$1" ] && [ "$(stat -c %s "$1")" -ge "$2" ] || continue
  # The server has closed the earlier files, because it has created this one since.
  for earlier in "$1".*Z; do
    [ ! -f "$earlier" ] || gzip -f "$earlier"
  done
  mv "$1" "$1.$(date -u +%Y%m%dT%H%M%SZ)" && kill -HUP "$4"
  ls -r "$1".* | tail -n "+$(($3 + 1))" | xargs rm -f
done

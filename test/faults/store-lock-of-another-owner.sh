#!/bin/bash
# Makes db-lock inaccessible to the member's user, as maintenance by another user can.
# Expected: the member either starts, or logs the cause and exits without a native crash.
. "${0%/*}/lib.bash"
needs setpriv
one
kill "$pid"
wait "$pid"
chown 65534 "$dir/m/db-lock" 2>/dev/null
chmod 000 "$dir/m/db-lock"
rm "$dir/m.log"
# Without capabilities, root is subject to normal file permissions.
wrap=(setpriv --bounding-set=-all --inh-caps=-all)
member m 23000
has_settled() { has_ended "$pid" || serves 23000 3; }
within 40 has_settled || wrong "it neither serves nor ends"
has_ended "$pid" || right
wait "$pid"
rc=$?
[ $rc = 139 ] && wrong "segmentation fault (exit code 139)"
[ $rc = 134 ] && wrong "aborted (exit code 134)"
grep -v '"level":"info"' "$dir/m.log" | grep -qi 'db-lock\|permission\|EACCES' ||
	wrong "it ends with $rc and does not say that db-lock cannot be opened"
right

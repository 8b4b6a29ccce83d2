#!/bin/bash
# Restarts one of three members on different ports without running kvctl member update.
# Expected: it serves again, because it can still connect to its peers.
. "${0%/*}/lib.bash"
three
kvctl put k v >/dev/null
kill "${pids[2]}"
wait "${pids[2]}"
member c 23030
serves 23030 20 || wrong "it does not serve within 20 s"
[ "$(endpoints=127.0.0.1:23030 kvctl get k --print-value-only)" = v ] || wrong "it serves without the data"
right

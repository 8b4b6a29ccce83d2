#!/bin/bash
# Starts a second container on a volume that a running member still uses.
# Expected: the second member does not serve, the first is unaffected, and a new member can start
# after the first crashes.
. "${0%/*}/lib.bash"
wrap=("${container[@]}")
member m 23000
first=$pid
enter "$first"
serves 23000 || wrong "the member does not start"
kvctl put k before >/dev/null

# Running another process first gives this member a different PID from the first member.
wrap=("${process1[@]}" --net bash -c 'ip link set lo up; (true); "$@" & wait' -)
member m 23000
second=$pid
enter "$second"
sleep 1
serves 23000 10 && wrong "both members serve the same data, and each loses what the other took"
enter "$first"
kvctl put k after >/dev/null || wrong "the first member takes no writes"

kill -9 "$first" "$second"
wait "$first" "$second" 2>/dev/null
wrap=("${container[@]}")
member m 23000
enter "$pid"
serves 23000 || wrong "no member starts on the volume after the crash of the one that had it"
[ "$(kvctl get k --print-value-only)" = after ] || wrong "a write is lost"
right

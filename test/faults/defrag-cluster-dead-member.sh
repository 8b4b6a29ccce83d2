#!/bin/bash
# Runs kvctl defrag --cluster while one of three members is down.
# Expected: it finishes promptly, names the dead member, defragments the others and exits nonzero.
. "${0%/*}/lib.bash"
three
kill -9 "${pids[1]}"
# The killed member may have been the leader.
serves 23000,23020 || wrong "the other members do not serve"
SECONDS=0
said=$(kvctl defrag --cluster 2>&1)
[ $? = 0 ] && wrong "the exit code is 0 although a member was not defragmented"
[ $SECONDS -lt 40 ] || wrong "it needs $SECONDS s"
[[ $said == *23010* ]] || wrong "it does not name the dead member: $said"
for port in 23000 23020; do
	grep -qi "finished.*$port" <<<"$said" || wrong "the member at $port is not defragmented: $said"
done
right

#!/bin/bash
# Starts a new member with the environment variables that kvctl member add prints, unchanged.
# Expected: it joins the cluster and serves the existing data.
. "${0%/*}/lib.bash"
one
kvctl put k v >/dev/null
lines=$(kvctl member add n --peer-urls http://127.0.0.1:23011 | grep -E '^[A-Z_]+=')
[ -n "$lines" ] || wrong "kvctl member add prints no settings"
set -a
eval "$lines"
set +a
kvd n --listen-peer-urls http://127.0.0.1:23011 --listen-client-urls http://127.0.0.1:23010 \
	--advertise-client-urls http://127.0.0.1:23010
serves 23010 || wrong "the new member does not serve"
value=$(endpoints=127.0.0.1:23010 kvctl get k --print-value-only)
[ "$value" = v ] || wrong "it founds a cluster of its own, in which the keys are missing"
right

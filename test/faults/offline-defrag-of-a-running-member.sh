#!/bin/bash
# Runs kvctl defrag --data-dir on the host against the volume of a member running in a container.
# Expected: the command fails, because the member would keep writing to the replaced file.
. "${0%/*}/lib.bash"
wrap=("${container[@]}")
member m 23000
enter "$pid"
serves 23000 || wrong "the member does not start"
kvctl put k v >/dev/null
net=()
timeout 20 node dist/bin/kvctl.cjs defrag --data-dir "$dir/m" >/dev/null 2>&1 &&
	wrong "the store is replaced under the member that writes to it"
enter "$pid"
kvctl put k v2 >/dev/null || wrong "the member takes no writes any more"
right

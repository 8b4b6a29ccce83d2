# Sourced first by every script in this directory. Re-executes the script in its own network, PID
# and mount namespaces, so that all ports are free, scripts can run concurrently, and processes and
# mounts are cleaned up on exit. $dir is a temporary directory; set KEEP=1 to keep it.
#
# The last line of a script is `right` (exit code 0), `wrong: …` (1) or `skipped: …` (77).
right() { echo right; exit 0; }
wrong() { echo "wrong: $*"; exit 1; }
skip() { echo "skipped: $*"; exit 77; }

# needs PROGRAM...: skips the script unless all are installed.
needs() {
	local program
	for program; do command -v "$program" >/dev/null || skip "needs $program"; done
}

if [ -z "${FAULT_DIRECTORY-}" ]; then
	script=$(realpath "$0")
	cd "${script%/*}/../.." || exit 1
	[ -f dist/bin/kvd.cjs ] || skip "needs npm run setup"
	needs unshare ip mount
	box=(unshare --net --pid --fork --kill-child --mount-proc)
	"${box[@]}" true 2>/dev/null || box+=(--map-root-user)
	"${box[@]}" true 2>/dev/null || skip "needs root, or namespaces for users"
	FAULT_DIRECTORY=$(mktemp -d)
	export FAULT_DIRECTORY
	clean() { if [ -n "${KEEP-}" ]; then echo "logs and data: $FAULT_DIRECTORY"; else rm -rf "$FAULT_DIRECTORY"; fi; }
	timeout -s KILL 110 "${box[@]}" bash "$script" "$@" 2>"$FAULT_DIRECTORY/stderr" &
	pid=$!
	trap 'kill -ALRM $pid; wait $pid 2>/dev/null; clean; exit 130' INT TERM HUP
	wait $pid 2>/dev/null
	rc=$?
	clean
	[ $rc = 137 ] && wrong "no end after 110 s"
	exit $rc
fi
dir=$FAULT_DIRECTORY
ip link set lo up

# Command prefixes for starting a member: process1 runs it as PID 1, and container also gives it its
# own network.
process1=(unshare --pid --fork --kill-child --mount-proc)
container=("${process1[@]}" --net bash -c 'ip link set lo up; exec "$@"' -)
wrap=()
# Command prefix for clients. `enter PID` makes them join the network of the container that PID
# started.
net=()
enter() { net=(nsenter --target "$(child "$1")" --net); }
child() {
	local pids=
	until [ -n "$pids" ] || ! kill -0 "$1"; do read -r pids _ <"/proc/$1/task/$1/children"; done
	echo "$pids"
}

# kvd NAME [FLAG...]: starts a kvd with its data in $dir/NAME and its log in $dir/NAME.log. Sets $pid.
kvd() {
	local name=$1
	shift
	"${wrap[@]}" node dist/bin/kvd.cjs --data-dir "$dir/$name" "$@" >>"$dir/$name.log" 2>&1 &
	pid=$!
}

# member NAME PORT [FLAG...]: starts a named kvd with client port PORT and peer port PORT+1. For a
# multi-member cluster, $cluster lists all members.
member() {
	local name=$1 url=http://127.0.0.1:$2 peer=http://127.0.0.1:$(($2 + 1))
	shift 2
	kvd "$name" --name "$name" --listen-client-urls "$url" --advertise-client-urls "$url" \
		--listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" \
		--initial-cluster "${cluster:-$name=$peer}" "$@"
}

# one [FLAG...]: starts member m on port 23000 and waits until it is healthy.
one() {
	member m 23000 "$@"
	serves 23000 || wrong "the member does not start"
}

# three [FLAG...]: starts members a, b and c on ports 23000, 23010 and 23020 and waits until they
# are healthy. Sets $pids and $all.
three() {
	local name port=23000
	cluster=a=http://127.0.0.1:23001,b=http://127.0.0.1:23011,c=http://127.0.0.1:23021
	all=127.0.0.1:23000,127.0.0.1:23010,127.0.0.1:23020
	pids=()
	for name in a b c; do
		member $name $port "$@"
		pids+=("$pid")
		port=$((port + 10))
	done
	serves 23000,23010,23020 || wrong "the cluster does not start"
}

# kvctl ARG...: runs kvctl against port 23000. Override with `endpoints=… kvctl ARG...`.
endpoints=127.0.0.1:23000
kvctl() { KVCTL_ENDPOINTS=$endpoints "${net[@]}" node dist/bin/kvctl.cjs "$@"; }

# js [ARG...]: runs the module on standard input, which may import the project's packages.
js() { "${net[@]}" node --input-type=module - "$@"; }

# within SECONDS COMMAND...: retries the command until it succeeds. Fails on timeout.
within() {
	local until=$((SECONDS + $1))
	shift
	until "$@"; do
		[ $SECONDS -lt $until ] || return 1
		sleep .1
	done
}

# ends PID [SECONDS]: waits for the process to exit. Fails on timeout.
ends() { within "${2:-8}" has_ended "$1"; }
has_ended() { ! kill -0 "$1" 2>/dev/null; }

# serves PORT[,PORT...] [SECONDS]: waits until /health returns 200. Fails on timeout.
serves() {
	js "$1" "${2:-40}" <<-'JS'
		const [ports, seconds] = process.argv.slice(2);
		setTimeout(() => process.exit(1), seconds * 1000);
		for (const port of ports.split(',')) {
		  for (let isServing = false; !isServing; ) {
		    await new Promise((resolve) => setTimeout(resolve, 100));
		    const signal = AbortSignal.timeout(1000);
		    const response = await fetch(`http://127.0.0.1:${port}/health`, { signal }).catch(() => {});
		    isServing = response?.ok === true;
		  }
		}
		process.exit(0);
	JS
}

# fill BYTES COUNT: puts COUNT values of BYTES bytes to $endpoints.
fill() {
	js "$endpoints" "$@" <<-'JS' || wrong "the member does not accept the initial data"
		import { Client } from 'quorate/client';
		const [endpoint, bytes, count] = process.argv.slice(2);
		const client = new Client({ endpoints: [endpoint] });
		const value = 'x'.repeat(Number(bytes));
		for (let i = 0; i < count; i++) await client.kv.put(`k${i}`, value, {}, { timeoutMs: 30_000 });
		process.exit(0);
	JS
}

# find_leader: waits for a leader. Sets $leader, its position in $pids, and $term.
find_leader() { within 30 read_leader || wrong "the cluster has no leader"; }
read_leader() {
	read -r leader term < <(js "$all" <<-'JS'
		import { Client } from 'quorate/client';
		const endpoints = process.argv[2].split(',');
		const client = new Client({ endpoints });
		const states = await Promise.all(endpoints.map((one) => client.maintenance.status(one, { timeoutMs: 5000 })));
		const leader = states.findIndex((state) => state.header.memberId === state.leader);
		if (leader !== -1) console.log(leader, states[leader].raftTerm);
		process.exit(0);
	JS
	)
}

#!/bin/bash
# Kills a follower, writes 0.6 MB, and restarts it with 25% of a CPU while clients read from the
# leader.
# Expected: it receives the missing data once and becomes healthy, and the leader does not change.
. "${0%/*}/lib.bash"
three
find_leader
before=$term
follower=$(((leader + 1) % 3))
endpoints=127.0.0.1:230${leader}0
kill -9 "${pids[follower]}"
fill 2000 300

# 200 reads/s.
js "$endpoints" <<'JS' &
import { Client } from 'quorate/client';
const client = new Client({ endpoints: [process.argv[2]] });
const read = () => client.kv.get('k1').catch(() => {});
setInterval(() => Array.from({ length: 10 }, read), 50);
JS
# sent: prints the total bytes that the leader has sent to its peers.
sent() {
	js "$endpoints" <<-'JS'
		const text = await (await fetch(`http://${process.argv[2]}/metrics`)).text();
		const counts = [...text.matchAll(/^etcd_network_peer_sent_bytes_total\{.*\} (.*)/gm)];
		console.log(Math.round(counts.reduce((sum, [, count]) => sum + Number(count), 0)));
	JS
}
bytes=$(sent)
names=(a b c)
member "${names[follower]}" "230${follower}0"
slow=$pid
while sleep .02 && kill -STOP "$slow" && sleep .06 && kill -CONT "$slow"; do :; done 2>/dev/null &
serves "230${follower}0" || wrong "the follower does not serve after 40 s"
bytes=$(($(sent) - bytes))
[ "$bytes" -lt 2000000 ] || wrong "600,000 bytes are missing, and $bytes are sent"
find_leader
[ "$term" = "$before" ] || wrong "the leader has lost its role"
right

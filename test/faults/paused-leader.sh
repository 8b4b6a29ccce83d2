#!/bin/bash
# Pauses the leader for 6 s under load, as a VM migration would.
# Expected: at most one election, and bounded memory usage on every member.
. "${0%/*}/lib.bash"
three
find_leader
# Counts the elections that were won. Terms would also count a split vote, which Raft allows at any time.
elections() { cat "$dir"/[abc].log | grep -c '"became leader"'; }
before=$(elections)
[ "$before" -gt 0 ] || wrong "the logs show no election"
js "$all" <<'JS' &
import { Client } from 'quorate/client';
const client = new Client({ endpoints: process.argv[2].split(',') });
const value = 'x'.repeat(300);
// 300 writes/s and 200 reads/s.
setInterval(() => {
  for (let i = 0; i < 15; i++) client.kv.put(`k/${i}`, value, {}, { timeoutMs: 5000 }).catch(() => {});
  for (let i = 0; i < 10; i++) client.kv.get('k/1', {}, { timeoutMs: 3000 }).catch(() => {});
}, 50);
JS
sleep 3
kill -STOP "${pids[leader]}"
sleep 6
kill -CONT "${pids[leader]}"
largest=0
for ((n = 0; n < 20; n++)); do
	sleep .5
	for pid in "${pids[@]}"; do
		kb=$(awk '/RssAnon/ {print $2}' "/proc/$pid/status")
		[ "$kb" -gt "$largest" ] && largest=$kb
	done
done
find_leader
count=$(($(elections) - before))
[ $count -le 1 ] || wrong "$count elections for one pause"
[ "$largest" -lt 150000 ] || wrong "a member holds $((largest / 1000)) MB"
right

#!/bin/bash
# Deletes 250,000 keys from a three-member cluster in one call.
# Expected: the leader does not change, so other clients are only delayed.
. "${0%/*}/lib.bash"
three --max-txn-ops 1000
js "$all" <<'JS'
import { Client, op } from 'quorate/client';
const client = new Client({ endpoints: process.argv[2].split(',') });
/** Retries until the call succeeds, because calls can time out under load. */
const insist = (call) => call().catch(() => insist(call));
const write = async (from) => {
  for (let i = from; i < from + 62_500; i += 500) {
    const puts = Array.from({ length: 500 }, (_, n) => op.put(`k/${i + n}`, 'v'));
    await insist(() => client.kv.txn({ success: puts }));
  }
};
await Promise.all([0, 62_500, 125_000, 187_500].map(write));
process.exit(0);
JS
find_leader
before=$term
within 60 kvctl del k/ --prefix >/dev/null || wrong "the keys are not deleted"
sleep 2
find_leader
[ "$term" = "$before" ] || wrong "the deletion costs $((term - before)) election(s)"
right

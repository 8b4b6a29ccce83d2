#!/bin/bash
# Kills deploy/backup.sh during its trial restore, and then fills its volume with snapshots that have not expired.
# Expected: the next run fails and deletes none of them, and a run with a lower KEEP_DAYS succeeds.
. "${0%/*}/lib.bash"
needs setsid flock
one
fill 1000000 4
mkdir "$dir/bin" "$dir/backups"
mount -t tmpfs -o size=48m tmpfs "$dir/backups" || skip "needs tmpfs"
printf '#!/bin/sh\nexec node "%s/dist/bin/kvctl.cjs" "$@"\n' "$PWD" >"$dir/bin/kvctl"
chmod +x "$dir/bin/kvctl"
export PATH=$dir/bin:$PATH KVCTL_ENDPOINTS=$endpoints
last=$dir/backups/kvd-last.db
kvctl snapshot save "$last" >/dev/null || wrong "no snapshot"

setsid sh deploy/backup.sh "$dir/backups" >/dev/null &
job=$!
# A busy host can miss the temporary name, which the restore replaces with the final one.
until compgen -G "$dir/backups/trial*" >/dev/null || has_ended $job; do sleep .005; done
kill -KILL -- -$job || wrong "the backup ended before its trial restore"
wait $job
# The lock is free once the script's children have exited too.
flock "$dir/backups" true

for days in $(seq 20); do
	copy=$dir/backups/kvd-$days.db
	cp "$last" "$copy" || { rm "$copy"; break; }
	touch -d "$days days ago" "$copy"
done
before=$(ls "$dir"/backups/kvd-*.db)
sh deploy/backup.sh "$dir/backups" >"$dir/out" 2>&1 && wrong "the backup succeeds on a full volume"
grep -q 'does not fit' "$dir/out" || wrong "it does not say why: $(tail -n 1 "$dir/out")"
[ "$(ls "$dir"/backups/kvd-*.db)" = "$before" ] || wrong "it deletes an unexpired snapshot"
KEEP_DAYS=1 sh deploy/backup.sh "$dir/backups" >"$dir/out" 2>&1 || wrong "the backup fails: $(tail -n 1 "$dir/out")"
[ -e "$last" ] && [ -e "$dir/backups/kvd-1.db" ] || wrong "it deletes too much"
kvctl snapshot status "$dir"/backups/kvd-*-*.db >/dev/null || wrong "there is no new snapshot"
leftovers=$(ls "$dir/backups" | grep -v '^kvd-.*\.db$')
[ -z "$leftovers" ] || wrong "it leaves" $leftovers
right

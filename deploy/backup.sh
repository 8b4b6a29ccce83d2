#!/bin/sh
# Saves a timestamped snapshot, tests it with a restore, and only then deletes those older than KEEP_DAYS (30).
#
#   KVCTL_ENDPOINTS=http://10.0.0.1:2379,http://10.0.0.2:2379 deploy/backup.sh /var/backups/kvd
#
# Prefers the first endpoint that can reach a quorum. kvctl's environment variables apply, such as KVCTL_USER=root:password. The test
# needs free space for one more copy of the data.
set -eu
directory=${1:?name the directory for backups}
backup=$directory/kvd-$(date -u +%Y%m%d-%H%M%S).db
trial=$directory/trial
endpoints=$(echo "${KVCTL_ENDPOINTS:-http://127.0.0.1:2379}" | tr , ' ')
trap 'rm -rf "$trial"' EXIT

# A partitioned member still serves snapshots, but no linearizable read. Unlike `endpoint health`, a read also succeeds during an alarm.
current_endpoint() {
  for endpoint in $endpoints; do
    if KVCTL_ENDPOINTS=$endpoint kvctl get health >/dev/null; then
      echo "$endpoint"
      return
    fi
  done
  echo 'Warning: no endpoint served a linearizable read, so a snapshot may lack recent writes' >&2
}

save() {
  for endpoint in $(current_endpoint) $endpoints; do
    if KVCTL_ENDPOINTS=$endpoint kvctl snapshot save "$backup"; then return; fi
  done
  return 1
}

save
rm -rf "$trial"
kvctl snapshot restore "$backup" --data-dir "$trial"
kvctl verify --data-dir "$trial"
# systemd passes a symbolic link, which find follows only with -H.
find -H "$directory" -name 'kvd-*.db' -mtime +"${KEEP_DAYS:-30}" -exec rm {} +

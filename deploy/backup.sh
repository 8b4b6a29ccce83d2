#!/bin/sh
# Saves a timestamped snapshot, tests it with a restore, and only then deletes those older than KEEP_DAYS (30).
#
#   KVCTL_ENDPOINTS=http://10.0.0.1:2379,http://10.0.0.2:2379 deploy/backup.sh /var/backups/kvd
#
# Uses the first endpoint that returns a snapshot. kvctl's environment variables apply, such as KVCTL_USER=root:password. The test
# needs free space for one more copy of the data.
set -eu
directory=${1:?name the directory for backups}
backup=$directory/kvd-$(date -u +%Y%m%d-%H%M%S).db
trial=$directory/trial
trap 'rm -rf "$trial"' EXIT

save() {
  for endpoint in $(echo "${KVCTL_ENDPOINTS:-http://127.0.0.1:2379}" | tr , ' '); do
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

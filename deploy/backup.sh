#!/bin/sh
# Saves a snapshot, tests it with a restore, gives it a timestamped name, and then deletes those older than KEEP_DAYS (30).
#
#   KVCTL_ENDPOINTS=http://10.0.0.1:2379,http://10.0.0.2:2379 deploy/backup.sh /var/backups/kvd
#
# Prefers the first endpoint that can reach a quorum. kvctl's environment variables apply, such as KVCTL_USER=root:password.
# If snapshots fill the volume, deletes the oldest snapshots early, but never the last tested one. See "Nightly backups" in docs/backup.md.
set -eu
directory=${1:?name the directory for backups}
backup=$directory/kvd-$(date -u +%Y%m%d-%H%M%S).db
untested=$directory/untested.db
trial=$directory/trial
keep_days=${KEEP_DAYS:-30}
endpoints=$(echo "${KVCTL_ENDPOINTS:-http://127.0.0.1:2379}" | tr , ' ')

main() {
  lock
  trap remove_temporary_files EXIT
  attempt || { lacked_space && free_space && attempt; } || exit 1
  echo "Snapshot saved at $backup"
  # systemd passes a symbolic link, which find follows only with -H. Only root can read lost+found.
  find -H "$directory" -name lost+found -prune -o -name 'kvd-*.db' ! -name "${backup##*/}" -mtime +"$keep_days" -exec rm {} +
}

# Locks the directory itself, which needs no free space and leaves nothing behind after a kill.
lock() {
  # A caller such as `flock DIRECTORY backup.sh DIRECTORY` passes on the descriptor that holds the lock.
  for fd in 3 4 5 6 7 8 9; do
    if [ "/dev/fd/$fd" -ef "$directory" ] && flock -n $fd 2>/dev/null; then return; fi
  done
  exec 9<"$directory"
  # Only status 1 means a conflict. A host or file system without flock runs unlocked.
  flock -n 9 2>/dev/null || [ $? != 1 ] || {
    echo "Error: another backup is running in $directory" >&2
    exit 1
  }
}

remove_temporary_files() {
  rm -rf "$trial" "$trial.restoring" "$untested.part" "$directory"/kvd-*.db.part
}

# Runs one backup, and keeps its error output in $errors, because a full volume has no space for a log file.
attempt() {
  status=0
  { errors=$(back_up 2>&1 >&3) || status=$?; } 3>&1
  [ -z "$errors" ] || printf '%s\n' "$errors" >&2
  return $status
}

back_up() {
  remove_temporary_files &&
    save &&
    kvctl snapshot restore "$untested" --data-dir "$trial" &&
    kvctl verify --data-dir "$trial" &&
    mv "$untested" "$backup"
}

save() {
  for endpoint in $(current_endpoint) $endpoints; do
    output=$(KVCTL_ENDPOINTS=$endpoint kvctl snapshot save --overwrite "$untested") || continue
    # Callers read the path from this line, so main prints it with the final name.
    printf '%s\n' "$output" | sed '/^Snapshot saved at /d'
    return
  done
  return 1
}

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

lacked_space() {
  case $errors in
    *ENOSPC* | *[Nn]'o space left'*) return 0 ;;
    *) return 1 ;;
  esac
}

# Deletes just enough snapshots for a backup to fit. Fails, and deletes none, if it fits already or never would.
free_space() {
  remove_temporary_files
  size_kib=$(snapshot_size_kib) || return 1
  # The snapshot and its trial restore, each with a margin of 10%, and the trial's WAL.
  missing_kib=$((size_kib * 22 / 10 + 16384 - $(df -Pk "$directory/" | awk 'NR == 2 { print $4 }')))
  [ "$missing_kib" -gt 0 ] || return 1
  if fills_volume; then
    candidates=$(expendable_snapshots)
    advice='deleting older snapshots would not free that; enlarge the volume'
  else
    candidates=$(expendable_snapshots | only_expired)
    advice='other files have filled the volume; free up space, or give these backups their own volume'
  fi
  selected=$(printf '%s\n' "$candidates" | first_totaling "$missing_kib") || {
    echo "Error: a backup needs $missing_kib KiB more in $directory, and $advice" >&2
    return 1
  }
  printf '%s\n' "$selected" | while IFS= read -r file; do
    echo "Warning: the volume is full, so deleting $file; enlarge the volume or lower KEEP_DAYS" >&2
    rm "$file" || exit 1
  done
}

# Succeeds if this directory's nightly snapshots take at least 9 times as much space as the files that are neither its manual snapshots nor
# part of any cluster's nightly or continuous backups, and at least 90% of the used space can be listed. Otherwise, other files would take what is freed.
fills_volume() {
  root=$(volume_root)
  own_kib=$(files_kib "$directory/" -maxdepth 1 \( -name 'kvd-*.db' -o -name untested.db \))
  manual_kib=$(files_kib "$directory/" -maxdepth 1 -name '*.db' ! -name 'kvd-*.db' ! -name 'untested.db*' ! -name '[0-9]*T*Z.db')
  # Files that keep growing must not pass for manual snapshots.
  [ "$manual_kib" -le $((own_kib / 2)) ] || manual_kib=0
  other_kib=$(files_kib "$root" -xdev \( -name trial -o -name trial.restoring \) -prune -o \
    ! -name 'kvd-*.db*' ! -name 'untested.db*' ! -name '[0-9]*T*Z.db' ! -name '[0-9]*T*Z.changes' ! -name full.part)
  used_kib=$(df -Pk "$directory/" | awk 'NR == 2 { print $3 }')
  # Up to 10% of the used space may be the file system's metadata. Beyond that, it is files that cannot be listed.
  [ "$own_kib" -ge $(((other_kib - manual_kib) * 9)) ] && [ "$(files_kib "$root" -xdev)" -ge $((used_kib * 9 / 10)) ]
}

# Prints the total size of the files that these arguments of find select. Counts each inode once.
files_kib() {
  find "$@" -type f -exec ls -iks {} + 2>/dev/null | awk '!seen[$1]++ { sum += $2 } END { printf "%.0f\n", sum }'
}

# Prints the highest directory that contains the backups and is on their volume.
# The mount point that df prints is not enough, because the directory itself can be a bind mount.
volume_root() {
  root=$(cd "$directory" >/dev/null && pwd -P) || return
  while [ "$root" != / ] && [ "$(volume_of "$root/..")" = "$(volume_of "$root")" ]; do root=$(dirname "$root"); done
  printf '%s\n' "$root"
}

volume_of() {
  df -Pk "$1" | awk 'NR == 2 { print $1, $2 }'
}

# Downloads a snapshot only to count its bytes, because the store's size includes the gaps in its pages.
snapshot_size_kib() {
  for endpoint in $(current_endpoint) $endpoints; do
    # The count is the second line only if the download succeeded.
    { { KVCTL_ENDPOINTS=$endpoint kvctl snapshot save - && echo complete >&4; } | wc -c; } 4>&1 |
      awk 'NR == 2 { printf "%d\n", $1 / 1024 } END { exit NR != 2 }' && return
  done
  return 1
}

# Lists the snapshots that may be deleted, in that order. It omits the newest one and, in case that is corrupt, the newest intact one.
expendable_snapshots() {
  newest=$(snapshots | head -n 1)
  intact=$(snapshots | while IFS= read -r file; do
    if kvctl snapshot status "$file" </dev/null >/dev/null; then
      printf '%s\n' "$file"
      break
    fi
  done)
  if [ -e "$untested" ]; then printf '%s\n' "$untested"; fi
  snapshots -r | while IFS= read -r file; do
    if [ "$file" != "$newest" ] && [ "$file" != "$intact" ]; then printf '%s\n' "$file"; fi
  done
}

# Copies the names of the expired snapshots, and of the untested one, from standard input.
only_expired() {
  while IFS= read -r file; do
    if [ "$file" = "$untested" ]; then printf '%s\n' "$file"; else find "$file" -mtime +"$keep_days"; fi
  done
}

# Lists the snapshots from newest to oldest, or in reverse with -r.
snapshots() {
  ls -dt "$@" "$directory"/kvd-*.db 2>/dev/null || true
}

# Copies file names from standard input until their sizes total $1 KiB, and fails if they never do.
first_totaling() {
  remaining_kib=$1
  while IFS= read -r file; do
    [ "$remaining_kib" -gt 0 ] && [ -n "$file" ] || continue
    printf '%s\n' "$file"
    remaining_kib=$((remaining_kib - $(du -k "$file" | cut -f 1)))
  done
  [ "$remaining_kib" -le 0 ]
}

main

#!/bin/sh
# Creates three simulated hosts for the network benchmark: lan.sh DIRECTORY DELAY COMMAND…
#
#   host1 ───────────────────────── lan (10.77.0.254, where COMMAND runs)
#   host2, host3 ── DELAY ───────── lan
#
# Run it as root in new namespaces (unshare --net --mount --pid), so that everything is removed on exit.
# DELAY is the binary built from bench/go/delay.go. Its control sockets, DIRECTORY/delay2 and delay3,
# set the packet delay.
set -e
directory=$1
delay=$2
shift 2
delays=
# ip netns registers namespaces under /run, so give it a private copy.
mount -t tmpfs tmpfs /run
ip link set lo up
ip link add lan type bridge
ip address add 10.77.0.254/24 dev lan
ip link set lan up
for i in 1 2 3; do
  ip netns add "host$i"
  ip link add "link$i" type veth peer name eth0 netns "host$i"
  ip link set "link$i" master lan up
  ip -n "host$i" address add "10.77.0.$i/24" dev eth0
  ip -n "host$i" link set lo up
  ip -n "host$i" link set eth0 up
done
for i in 2 3; do
  ip tuntap add "near$i" mode tap
  ip tuntap add "far$i" mode tap
  ip link add "cable$i" type bridge
  ip link set "cable$i" up
  ip link set "link$i" master "cable$i"
  ip link set "near$i" master "cable$i" up
  ip link set "far$i" master lan up
  "$delay" "near$i" "far$i" "$directory/delay$i" </dev/null &
  delays="$delays $!"
done
status=0
"$@" || status=$?
# Wait for the delay processes, so that their CPU time is attributed to the benchmark.
kill $delays || true
wait
exit "$status"

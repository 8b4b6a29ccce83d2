#!/bin/bash
# Two containers share the host network and mount different volumes at the same path.
# Expected: both members serve.
. "${0%/*}/lib.bash"
mkdir "$dir/volume1" "$dir/volume2" "$dir/m"
for n in 1 2; do
	wrap=("${process1[@]}" --mount bash -c 'mount --bind "$1" "$2" && shift 2 && exec "$@"' -
		"$dir/volume$n" "$dir/m")
	member m 230${n}0
	serves 230${n}0 || wrong "member $n is refused: $(grep -o '[^"]*in use by[^"]*' "$dir/m.log")"
done
right

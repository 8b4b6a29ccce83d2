#!/bin/bash
# Wipes a member's data while an application watches a key and follows a prefix.
# Expected: the watch fails with an error, and the followed map reflects the new store.
. "${0%/*}/lib.bash"
one
js >"$dir/told" <<-'JS' &
	import { Client } from 'quorate/client';
	const client = new Client({ endpoints: ['127.0.0.1:23000'] });
	for (let i = 0; i < 20; i++) await client.text.put('setting/color', 'red');
	const watch = client.watch('setting/color');
	await watch.created;
	const settings = await client.text.follow('setting/', {
	  onChange: ({ value }) => value === 'blue' && console.log('the map has it'),
	});
	console.log(`watching ${settings.size}`);
	try {
	  for await (const _update of watch);
	} catch (error) {
	  console.log(error.name);
	}
JS
within 20 grep -q 'watching 1' "$dir/told" || wrong "the program does not start"
kill $pid
wait $pid
rm -r "$dir/m"
one
kvctl put setting/color blue >/dev/null
within 20 grep -q StoreReplacedError "$dir/told" || wrong "the watch hears nothing"
within 20 grep -q 'the map has it' "$dir/told" || wrong "the map keeps the old value"
right

/**
 * Measures the time and the peak RSS of a startup. Results are medians over alternating rounds.
 *
 *   npm run bench -- startup [--load rebuild|open] [--rounds 3] [--baseline CHECKOUT]
 *     [--keys 1000000,10000000] [--value-bytes 256] [--directory DIR] [--output DIR]
 *
 * --baseline alternates with another built checkout.
 *
 * rebuild, the default, is the slowest kind of startup, which has no saved index and reads every row.
 * A member starts this way if it is killed shortly after it has installed a snapshot. The rows are
 * written directly to the store, as a snapshot writes them. Startup lasts until kvd's /health
 * succeeds. Ten million keys need 4 GB of disk space, and as much page cache.
 *
 * open times a whole process that opens a store of one key, puts, gets and closes. It compares the
 * default options, and `shared` with `thread`, with plain lmdb and `node:sqlite`, which needs
 * Node.js 22.13 or later. All stores sync the put.
 */
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { choose, positiveInteger } from '../common/choose.ts';
import { resultsDirectory, root, writeResults } from '../common/results.ts';
import { measureOpen } from './open.ts';
import { measureRebuild } from './rebuild.ts';

const { values } = parseArgs({
  options: {
    load: { type: 'string', default: 'rebuild' },
    keys: { type: 'string', default: '1000000,10000000' },
    'value-bytes': { type: 'string', default: '256' },
    rounds: { type: 'string', default: '3' },
    baseline: { type: 'string' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-startup') },
    output: { type: 'string', default: resultsDirectory },
  },
});
const [load] = choose('load', values.load, ['rebuild', 'open']);
const settings = {
  checkouts: values.baseline === undefined ? [root] : [resolve(values.baseline), root],
  roundCount: positiveInteger('--rounds', values.rounds),
  directory: values.directory,
};
const sizes = { keyCounts: values.keys.split(',').map(Number), valueBytes: Number(values['value-bytes']) };

const { rows, table } = load === 'open' ? measureOpen(settings) : await measureRebuild({ ...settings, ...sizes });
process.stdout.write(`${table}\n\nwritten to ${writeResults(values.output, { rows })}\n`);

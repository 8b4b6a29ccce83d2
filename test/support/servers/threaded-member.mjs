/** Runs an embedded member with `thread` in place of kvd. It accepts the flags that the soak tests pass. */
import { parseArgs } from 'node:util';
import { open } from 'quorate';

const names = [
  ...['name', 'data-dir', 'listen-client-urls', 'advertise-client-urls', 'listen-peer-urls', 'initial-cluster'],
  ...['initial-advertise-peer-urls', 'log-level', 'quota-backend-bytes', 'heartbeat-interval', 'election-timeout'],
];
const { values: flags } = parseArgs({ options: Object.fromEntries(names.map((name) => [name, { type: 'string' }])) });

await open({
  thread: true,
  name: flags.name,
  dataDir: flags['data-dir'],
  listenClientUrls: [flags['listen-client-urls']],
  cluster: { members: Object.fromEntries(flags['initial-cluster'].split(',').map((member) => member.split('='))) },
  logger: { debug: () => {}, info: () => {}, warn: console.warn, error: console.error },
  tuning: {
    // As in kvd. A compaction would drop the previous values that a scenario's watches must not fit.
    autoCompaction: false,
    quotaBackendBytes: Number(flags['quota-backend-bytes']),
    heartbeatMs: Number(flags['heartbeat-interval'] ?? 100),
    electionMs: Number(flags['election-timeout'] ?? 1_000),
  },
});

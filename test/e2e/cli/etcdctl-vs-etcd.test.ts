/**
 * Checks that etcdctl prints the same against kvd as against etcd, apart from listed exceptions.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { ByteResult } from '../../support/cli/byte-command.ts';
import { runEtcdctl } from '../../support/cli/etcdctl.ts';
import { type EtcdInstallation, needsEtcd, newestEtcds } from '../../support/servers/etcd-process.ts';
import { grpcJsFlags } from '../../support/servers/kvd-process.ts';
import { etcdTwin, kvdTwin, normalize, type Twin } from '../../support/servers/paired-clusters.ts';
import { type CtlCase, ctlCases, quotaCases } from './ctl-cases.ts';
import { afterQuotaCases, rejectedEverywhere, serverCases } from './server-cases.ts';

const installations = newestEtcds();
const server = installations.at(-1)!;

/** The cases in which kvd's response differs from etcd's, with the reason. */
const knownDifferences: readonly {
  readonly client: RegExp;
  readonly when: (words: string, urls: boolean) => boolean;
  readonly ours: { readonly code: number; readonly stdout: RegExp; readonly stderr: RegExp };
}[] = [
  {
    // For status and hash requests, etcdctl 3.4 sends the whole URL as `:authority`, which is
    // invalid. Node's HTTP/2 resets such a request before any handler sees it.
    client: /^3\.4/,
    when: (words, urls) =>
      /^(?:-w \w+ )?endp\w* (?:stat|hash)/.test(words) && (urls || /--cluster(?!=false)/.test(words)),
    ours: { code: 1, stdout: /^[^<]*$/, stderr: /PROTOCOL_ERROR/ },
  },
];

for (const client of installations) {
  describe(`etcdctl ${client.version}, etcd ${server.version}`, needsEtcd, () => {
    // Commands that etcdctl rejects locally do not test the server.
    const asking = ctlCases.filter((line) => line.endpoints === undefined && line.compared !== 'rejection');
    compare(client, [...serverCases, ...asking], []);
  });
  describe(`etcdctl ${client.version}, etcd ${server.version}, with a full store`, needsEtcd, () => {
    compare(client, [...quotaCases, ...afterQuotaCases], ['--quota-backend-bytes', '200000']);
  });
}

describe(`etcdctl ${server?.version}, with kvd serving through grpc-js`, needsEtcd, () => {
  compare(server, serverCases, [], grpcJsFlags);
});

describe('transactions that make etcd members diverge', needsEtcd, () => {
  let twin: Twin;
  beforeAll(async () => {
    twin = await kvdTwin(server.etcdctl);
  });
  afterAll(() => twin?.close());

  // In etcd, all members except the serving one drop a transaction's reads before validating it
  // (etcd issue 18667), so they apply a write that the serving member rejects.
  test.each(rejectedEverywhere.map((line) => ({ line, name: nameOf(line) })))(
    '$name changes nothing on any kvd member',
    async ({ line }) => {
      const hashes: CtlCase = { args: ['endpoint', 'hashkv'] };
      await run(server, { args: ['put', 'guarded', '1'] }, twin, 0);
      const before = await run(server, hashes, twin, 0);
      expect(new Set(before.stdout.match(/\d+$/gm))).toHaveProperty('size', 1);
      expect(await run(server, line, twin, 1)).toMatchObject({
        code: 1,
        stderr: expect.stringContaining('Error: etcdserver: mvcc: required'),
      });
      expect(await run(server, hashes, twin, 0)).toEqual(before);
    },
  );
});

function compare(
  client: EtcdInstallation,
  cases: readonly CtlCase[],
  flags: readonly string[],
  kvdFlags: readonly string[] = [],
): void {
  const twins: Twin[] = [];
  beforeAll(async () => {
    twins.push(await kvdTwin(client.etcdctl, ['--max-txn-ops', '128', ...flags, ...kvdFlags]));
    twins.push(await etcdTwin(client.etcdctl, server, flags));
  });
  afterAll(async () => {
    for (const twin of twins) await twin.close();
  });

  // The commands run in order, and each depends on the earlier ones.
  test.each(cases.map((line, i) => ({ line, i, name: nameOf(line) })))('$i $name', async ({ line, i }) => {
    const [ours, theirs] = await Promise.all(twins.map((twin) => run(client, line, twin, i)));
    const known = knownDifferences.find((one) => one.client.test(client.version) && one.when(wordsOf(line), asUrls(i)));
    if (known !== undefined && ours!.code !== theirs!.code) {
      const { code, stdout, stderr } = known.ours;
      expect(ours).toEqual({ code, stdout: expect.stringMatching(stdout), stderr: expect.stringMatching(stderr) });
      return;
    }
    expect(ours, twins[0]!.log().slice(-2_000)).toEqual(theirs);
  });
}

/** Endpoints may be given with and without a scheme. */
function asUrls(i: number): boolean {
  return i % 5 === 0;
}

async function run(client: EtcdInstallation, line: CtlCase, twin: Twin, i: number): Promise<ByteResult> {
  const { args } = line;
  const everybody = args.includes('endpoint') && i % 2 === 0;
  const asked = everybody ? twin.members : [twin.members[i % 3]!];
  const endpoints = asked.map(({ endpoint }) => (asUrls(i) ? `http://${endpoint}` : endpoint)).join(',');
  const result = await runEtcdctl(client.etcdctl, ['--endpoints', endpoints, ...args], line);
  return normalize(result, twin, args);
}

/** Formats a command line with its environment variables. */
function wordsOf({ args, env }: CtlCase): string {
  const cluster = env?.['CLUSTER'] === 'true' ? ['--cluster'] : [];
  return [...args, ...cluster].join(' ');
}

function nameOf({ args, stdin, env }: CtlCase): string {
  const words = args.map((word) =>
    /^[\x21-\x7e]+$/.test(word) && word.length < 40 ? word : JSON.stringify(word.slice(0, 40)),
  );
  const input = stdin === undefined ? '' : ` < ${JSON.stringify(stdin.slice(0, 60))}`;
  const variables = Object.entries(env ?? {}).map(([name, value]) => `${name}=${value} `);
  return `${variables.join('')}${words.join(' ')}${input}`;
}

/**
 * Runs the same scenario with etcdctl and with kvctl and compares the results. Each program has its
 * own etcd, and both servers have the same ids.
 */
import { afterAll, afterEach, beforeAll, expect } from 'vitest';
import { type EtcdInstallation, EtcdProcess } from '../servers/etcd-process.ts';
import { kvctlProgram, waitFor } from '../servers/kvd-process.ts';
import { CommandSession, type SessionResult } from './command-session.ts';
import { type KvctlLine, runKvctlHere } from './kvctl.ts';

const peerUrl = 'http://127.0.0.1:2380';

/** Either etcdctl or kvctl, with its own etcd. */
export class Side {
  /** 0 for etcdctl, 1 for kvctl. */
  readonly number: number;
  readonly #program: readonly string[];
  readonly #prefix: string;
  readonly #etcdctl: string;
  readonly #etcd: EtcdProcess;
  readonly #sessions: CommandSession[] = [];

  constructor(number: number, etcdctl: string, etcd: EtcdProcess) {
    this.number = number;
    this.#program = number === 0 ? [etcdctl] : [process.execPath, kvctlProgram];
    this.#prefix = number === 0 ? 'ETCDCTL' : 'KVCTL';
    this.#etcdctl = etcdctl;
    this.#etcd = etcd;
  }

  /** Starts the program. A string is split into arguments at spaces. */
  start(line: string | readonly string[], env: Readonly<Record<string, string>> = {}): CommandSession {
    const args = typeof line === 'string' ? wordsOf(line) : line;
    const own = Object.entries(env).map(([name, value]) => [`${this.#prefix}_${name}`, value]);
    return this.#start([...this.#program, ...args], Object.fromEntries(own));
  }

  /** Runs a command that exits on its own and spawns no child process. kvctl runs it in-process. */
  async run(line: string, more: Pick<KvctlLine, 'stdin' | 'env'> = {}): Promise<SessionResult> {
    if (this.number === 0) {
      const session = this.start(line, more.env);
      session.type(more.stdin ?? '');
      session.closeInput();
      return normalizeSession(await session.ended());
    }
    const { code, stdout, stderr } = await runKvctlHere({ args: wordsOf(line), ...more }, this.#etcd.endpoint);
    return normalizeSession({ end: code!, stdout, stderr });
  }

  /** Starts the other side's program against this side's etcd. */
  startOther(line: string): CommandSession {
    const program = this.number === 0 ? [process.execPath, kvctlProgram] : [this.#etcdctl];
    return this.#start([...program, ...line.split(' ')]);
  }

  /**
   * Runs a helper command alongside the program under test and returns its output. Both sides use
   * kvctl for this, since its output matches etcdctl's.
   */
  async ctl(line: string, endpoint: string = this.#etcd.endpoint): Promise<string> {
    const { code, stdout, stderr } = await runKvctlHere({ args: line.split(' ') }, endpoint);
    if (code !== 0) throw new Error(`${line}: ${stderr}`);
    return stdout;
  }

  /** Repeats a command until its output matches `pattern`. */
  async until(line: string, pattern: RegExp, endpoint?: string): Promise<void> {
    await waitFor(`${line} to match ${pattern}`, 30_000, async () =>
      pattern.test(await this.ctl(line, endpoint)) ? true : undefined,
    );
  }

  async revision(): Promise<number> {
    return Number(/"revision":(\d+)/.exec(await this.ctl('get nothing -w json'))![1]);
  }

  get #endpoint(): Record<string, string> {
    return { ETCDCTL_ENDPOINTS: this.#etcd.endpoint, KVCTL_ENDPOINTS: this.#etcd.endpoint };
  }

  async endAll(): Promise<void> {
    for (const session of this.#sessions.splice(0)) await session.kill();
  }

  async close(): Promise<void> {
    await this.endAll();
    this.#etcd.stop();
  }

  #start(words: readonly string[], env?: Readonly<Record<string, string>>): CommandSession {
    const session = new CommandSession(words, { ...this.#endpoint, ...env });
    this.#sessions.push(session);
    return session;
  }
}

function wordsOf(line: string): string[] {
  return line.split(' ').filter((word) => word !== '');
}

/** Runs a scenario on both sides and asserts that the results are equal. */
export type Compare = (scenario: (side: Side) => Promise<unknown>) => Promise<unknown>;

export function sides(installation: EtcdInstallation): {
  same: Compare;
  each: (run: (side: Side) => Promise<void>) => Promise<void>;
} {
  const both: Side[] = [];
  beforeAll(async () => {
    const { etcdctl } = installation;
    for (const number of [0, 1])
      both.push(new Side(number, etcdctl, await EtcdProcess.start({ installation, peerUrl })));
  });
  afterEach(async () => {
    for (const side of both) await side.endAll();
  });
  afterAll(async () => {
    for (const side of both) await side.close();
  });
  return {
    same: async (scenario) => {
      const [theirs, ours] = await Promise.all(both.map(scenario));
      expect(ours).toEqual(theirs);
      return ours;
    },
    each: async (run) => {
      await Promise.all(both.map(run));
    },
  };
}

/**
 * Normalizes a result by removing the Go client's log lines and unifying the environment variable
 * prefix.
 */
export function normalizeSession({ end, stdout, stderr }: SessionResult): SessionResult {
  const said = stderr
    .replace(/^(?:\{"level":.*|Warning: endpoint .*)\n/gm, '')
    .replace(/^\d{4}-\d\d-\d\d .*\n/gm, '')
    .replaceAll('ETCDCTL_', 'KVCTL_')
    // etcdctl 3.4 capitalizes this message.
    .replace('Error: Error reading', 'Error: error reading');
  return { end, stdout, stderr: said };
}

/** Masks the lease ids in a result, including those embedded in keys. */
export function leveledKeys({ end, stdout, stderr }: SessionResult): SessionResult {
  const out = stdout.replace(/^(.*\w\/)[0-9a-f]{10,16}("?)$/gm, '$1<lease>$2').replace(/("Lease" : )\d+/g, '$1<lease>');
  return { end, stdout: out, stderr };
}

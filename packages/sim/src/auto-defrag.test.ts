/** The invariants of automatic defragmentation, in virtual time. */
import { DefragmentError } from '@quorate/backend';
import { StorageError } from '@quorate/base';
import { AlarmType, services } from '@quorate/proto';
import { expect, test, vi } from 'vitest';
import { SimCluster, type SimConfig } from './cluster/sim-cluster.ts';
import type { SimMember } from './cluster/sim-member.ts';

const { put } = services.kv.methods;
/** The number of values that add up to the quota. */
const quotaValues = 200;

class Scenario {
  readonly cluster: SimCluster;
  readonly host: SimMember;
  readonly warnings: string[] = [];
  /** The largest part of the quota that was reported to queues as live data. */
  liveFractionMax = 0;
  readonly #value: Buffer;
  #records = 0;

  constructor(size: number, settings: SimConfig = {}) {
    const autoCompaction = { mode: 'periodic', periodMs: 3_600_000, versionsMax: 6 } as const;
    const config = { quotaBackendBytes: 1e6, compactOnNoSpace: true, disarmNoSpace: true, autoCompaction, ...settings };
    this.cluster = new SimCluster({ seed: 1, size, config });
    this.cluster.gapFraction = 0.9;
    this.host = this.cluster.members[0]!;
    this.#value = Buffer.alloc(config.quotaBackendBytes / quotaValues);
    vi.spyOn(this.cluster.output.logger, 'warn').mockImplementation((message) => void this.warnings.push(message));
  }

  get copies(): number {
    return this.cluster.hits.get('defragBeforeCopy') ?? 0;
  }

  get isAlarmed(): boolean {
    return this.host.running!.state.alarms.any(AlarmType.NOSPACE);
  }

  run(main: () => Promise<void>): Promise<void> {
    this.cluster.start();
    return this.cluster.simulate(() => this.cluster.converge().then(main));
  }

  /** Adds lasting records between updates, through all members, up to a part of the quota. Returns the first error. */
  async fillTo(fraction: number, updates = 2): Promise<string | undefined> {
    const { members, requests, scheduler } = this.cluster;
    for (; this.#records < fraction * quotaValues; this.#records++) {
      const host = members[this.#records % members.length]!;
      for (const key of [`record/${this.#records}`, ...Array<string>(updates).fill('session')]) {
        const { error } = await requests.send(host, put, { key: Buffer.from(key), value: this.#value });
        if (error !== undefined) return error;
      }
      const { dbSizeLive = 0, dbSizeQuota } = host.running!.maintenance.status();
      this.liveFractionMax = Math.max(this.liveFractionMax, dbSizeLive / dbSizeQuota);
      await scheduler.sleep(50);
    }
    return undefined;
  }

  async restart(settings: SimConfig = {}): Promise<void> {
    await this.cluster.scheduler.sleep(1_000);
    this.host.crash('process');
    Object.assign(this.host.config, settings);
    this.host.start();
    await this.cluster.converge();
  }
}

test.each([1, 3])('%i members accept writes without a warning while a copy fits in 70% of the quota', async (size) => {
  const scenario = new Scenario(size);
  await scenario.run(async () => expect(await scenario.fillTo(0.68)).toBeUndefined());
  expect(scenario.warnings).toEqual([]);
  expect(scenario.liveFractionMax).toBeLessThan(0.9);
  expect(scenario.copies / size).toBeLessThanOrEqual(6);
});

test('slows down writers that would outrun a copy that takes longer than their timeout', async () => {
  const scenario = new Scenario(1, { quotaBackendBytes: 10e6 });
  await scenario.run(async () => {
    const { backend } = scenario.host.running!.state;
    const defragment = backend.defragment.bind(backend);
    vi.spyOn(backend, 'defragment').mockImplementation((clock, priority) =>
      defragment(
        { ...clock, soon: (run) => void clock.after(backend.runningCopy.sizeBytes > 1e5 ? 1_500 : 0, run) },
        priority,
      ),
    );
    expect(await scenario.fillTo(0.5, 0)).toBeUndefined();
    expect(await scenario.fillTo(0.68, 4)).toBeUndefined();
  });
  expect(scenario.liveFractionMax).toBeLessThan(0.9);
});

test('a full store rejects writes and does not copy itself, even after a restart', async () => {
  const scenario = new Scenario(1);
  await scenario.run(async () => {
    expect(await scenario.fillTo(2, 0)).toBe('noSpace');
    await scenario.restart();
    expect(await scenario.fillTo(2, 0)).toBe('noSpace');
  });
  expect([scenario.copies, scenario.isAlarmed]).toEqual([0, true]);
});

test('a wrong estimate causes only one copy', async () => {
  const scenario = new Scenario(1);
  await scenario.run(async () => {
    vi.spyOn(scenario.host.running!.state.backend, 'estimateGapBytes').mockResolvedValue(300_000);
    expect(await scenario.fillTo(2, 0)).toBe('noSpace');
  });
  expect(scenario.copies).toBe(1);
});

test.each<SimConfig>([{ autoDefrag: 'off' }, { compactOnNoSpace: false }])(
  'gaps raise the alarm with %o, until the member restarts with the feature',
  async (settings) => {
    const scenario = new Scenario(1, settings);
    await scenario.run(async () => {
      expect([await scenario.fillTo(0.5), scenario.copies, scenario.isAlarmed]).toEqual(['noSpace', 0, true]);
      await scenario.restart({ autoDefrag: 'on' });
      expect([await scenario.fillTo(0.5), scenario.isAlarmed]).toEqual([undefined, false]);
    });
  },
);

test('warns once while it cannot run, and recovers without a write', async () => {
  const scenario = new Scenario(1);
  const { scheduler } = scenario.cluster;
  await scenario.run(async () => {
    const failure = new DefragmentError(new StorageError('backend', 'write', 'not enough disk space'));
    const defragment = vi.spyOn(scenario.host.running!.state.backend, 'defragment').mockRejectedValue(failure);
    expect(await scenario.fillTo(0.5)).toBe('noSpace');
    await scheduler.sleep(30_000);
    expect(defragment).toHaveBeenCalledTimes(4);
    defragment.mockRestore();
    await scheduler.sleep(11_000);
  });
  expect(scenario.warnings.filter((text) => text === 'automatic defragmentation failed')).toHaveLength(1);
  expect([scenario.copies, scenario.isAlarmed]).toEqual([1, false]);
});

test('silently abandons its copy while a snapshot arrives', async () => {
  const scenario = new Scenario(1);
  const { cluster, host } = scenario;
  await scenario.run(async () => {
    host.at('defragBeforeCopy', () => {
      vi.spyOn(host.running!.parts.live, 'isReceivingSnapshot', 'get').mockReturnValue(true);
      host.hangDisk(500);
    });
    expect(await scenario.fillTo(0.27)).toBeUndefined();
    await cluster.scheduler.sleep(15_000);
  });
  expect([scenario.copies, cluster.hits.get('defragAfterCopy'), host.backends.names]).toEqual([1, undefined, ['db']]);
  expect(scenario.warnings).not.toContain('automatic defragmentation failed');
});

import fc from 'fast-check';
import { expect, test } from 'vitest';
import { StandbyAdmin } from './admin.ts';
import { Machine } from './testing/machine.ts';
import { World } from './testing/world.ts';

const fault = fc.record({
  machine: fc.nat(2),
  what: fc.constantFrom(
    ...['cut', 'cut after write', 'reconnect', 'refuse', 'admit', 'close', 'compact', 'switch', 'delay', 'end leases'],
  ),
  ms: fc.nat(15_000),
});

test('runs one program at a time with increasing tokens under any faults, and recovers', async () => {
  const property = fc.asyncProperty(fc.array(fault, { maxLength: 10 }), async (faults) => {
    const world = new World();
    const admin = new StandbyAdmin(world.line().client, 'g');
    const all: Machine[] = [];
    const tokens: number[] = [];
    const clashes: string[] = [];
    const add = (name: string): Machine => {
      const machine = new Machine(world, name);
      const { work } = machine;
      machine.work = (role) => {
        const active = all.filter((one) => one.role !== undefined).map((one) => one.name);
        if (active.length > 1) clashes.push(`${active} at ${world.clock.nowMs()}`);
        tokens.push(role.token);
        return work(role);
      };
      all.push(machine);
      return machine;
    };
    const machines = ['a', 'b', 'c'].map(add);
    await world.clock.run(1_000);
    for (const { machine: i, what, ms } of faults) {
      const { line, name } = machines[i]!;
      if (what === 'cut') line.cut();
      if (what === 'cut after write') line.cutAfterWrite();
      if (what === 'reconnect') line.reconnect();
      if (what === 'refuse') line.refuse('authFailed');
      if (what === 'admit') line.refuse(undefined);
      if (what === 'end leases') world.endAllLeases();
      if (what === 'compact') world.cluster.compact();
      if (what === 'switch') void admin.switch(name, { timeoutMs: 20_000 }).catch(() => undefined);
      if (what === 'delay') await world.during(admin.set({ failoverDelay: 2 + (ms % 10) }));
      if (what === 'close') {
        line.client.close();
        machines[i] = add(name);
      }
      await world.clock.run(ms);
    }
    for (const { line } of machines) {
      line.reconnect();
      line.refuse(undefined);
    }
    await world.clock.run(60_000);
    expect(clashes).toEqual([]);
    expect(machines.filter(({ role }) => role !== undefined)).toHaveLength(1);
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b));
    for (const { line } of all) line.client.close();
  });
  await fc.assert(property, { numRuns: 30 });
});

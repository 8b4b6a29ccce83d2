import type { RangeRequest } from '@quorate/proto';
import { expect, test, vi } from 'vitest';
import { rangeParts } from './range.ts';
import { del, get, put } from './testing/requests.ts';
import { TestStateMachine } from './testing/test-state-machine.ts';

const [create, ascend, descend] = [2, 1, 2];

test.each<Partial<RangeRequest>>([
  { sortOrder: ascend, limit: 1 },
  { sortOrder: ascend, limit: 2, keysOnly: true },
  { sortOrder: descend, limit: 1, maxCreateRevision: 30 },
  { sortOrder: descend, limit: 2, maxCreateRevision: 4 },
  { sortOrder: descend, limit: 1, maxCreateRevision: -1 },
])('reads the end of a long queue without a scan, with the result of one: %o', async (options) => {
  const machine = await TestStateMachine.open();
  const request = get('q/', 'q0', { sortTarget: create, ...options });
  for (let i = 50; i > 0; i--) machine.do({ put: put(`q/${i}`, 'owner') });
  rangeParts(machine.store.read(), request);
  machine.do({ deleteRange: del('q/50') });
  machine.do({ put: put('q/new', 'owner') });
  const view = machine.store.read();
  // A read at an explicit revision is always a scan.
  const scanned = rangeParts(view, { ...request, revision: view.revision });
  const rangeByCreation = vi.spyOn(view, 'rangeByCreation');

  expect(rangeParts(view, request)).toEqual(scanned);
  expect(rangeByCreation).toHaveReturnedWith(expect.objectContaining({ count: 50 }));
});

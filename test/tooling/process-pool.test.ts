/** Unit tests also run on the other supported versions of Node.js. */
import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { otherNodes } from '../support/vitest/process-pool.ts';

const nodes = otherNodes();

test.each(nodes)('the unit tests run on Node.js $line, too', ({ line, program }) => {
  expect(spawnSync(program, ['--version'], { encoding: 'utf8' }).stdout).toMatch(new RegExp(`^v${line}\\.`));
});

if (nodes.length === 0) test.skip('the unit tests on newer versions of Node.js, which .ci/setup installs', () => {});

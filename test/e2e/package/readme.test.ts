/** Runs the README on a tarball of the existing build, which is much faster than building a fresh checkout. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished, test } from 'vitest';
import { followReadme, runShell } from '../../support/deploy/get-started.ts';
import { root } from '../../support/root.ts';

test('the installed tarball behaves as the README describes', async () => {
  const app = mkdtempSync(join(tmpdir(), 'quorate-readme-'));
  onTestFinished(() => rmSync(app, { recursive: true, force: true }));
  await runShell('npm pack --silent --ignore-scripts --pack-destination "$APP"', root, { APP: app });
  await runShell('npm init -y\nnpm install ./quorate-*.tgz', app);
  await followReadme(app);
});

/** Runs the README on a package that npm builds from this repository's last commit. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findProgram, needs } from '@quorate/base/testing';
import { onTestFinished, test } from 'vitest';
import { expectThreadToRun, followReadme, runShell } from '../../support/deploy/get-started.ts';
import { root } from '../../support/root.ts';

/** Some git subcommands are shell scripts. */
const canClone = existsSync(join(root, '.git')) && ['git', 'sed'].every((name) => findProgram(name) !== undefined);

// npm clones the repository, installs the build dependencies, and builds.
test('the package can be installed from git', { timeout: 600_000, ...needs('git', canClone) }, async () => {
  const app = mkdtempSync(join(tmpdir(), 'quorate-from-git-'));
  onTestFinished(() => rmSync(app, { recursive: true, force: true }));
  await runShell(`npm init -y\nnpm install git+file://${root}`, app);
  await followReadme(app);
  expectThreadToRun(app);
});

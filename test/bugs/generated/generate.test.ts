import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { mutationPlugin } from '../bug.ts';
import { generateMutants } from './generate.ts';

test('mutates only the given lines, even if their text occurs twice, and leaves strings alone', async () => {
  const root = mkdtempSync(join(tmpdir(), 'quorate-generate-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const line = "use('é', a + b, a ?? b);\n";
  writeFileSync(join(root, 'sample.ts'), line + line);

  const mutants = await generateMutants(root, new Map([['sample.ts', [2]]]));

  const sources = mutants.map((one) => mutationPlugin(root, () => one).transform(line + line, join(root, 'sample.ts')));
  expect(sources).toEqual([`${line}use('é', a - b, a ?? b);\n`, `${line}use('é', a + b, (a && b));\n`]);
});

/**
 * Removes development-only fields from package.json for publishing, because npm warns users who
 * install a package that has scripts. npm packs the file from disk, so this script replaces it
 * before packing, and `--restore` puts the original back afterward.
 */
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const manifest = join(root, 'package.json');
/** The original is saved under node_modules, which npm does not pack. */
const kept = join(root, 'node_modules', '.package.json');

if (process.argv.includes('--restore')) {
  renameSync(kept, manifest);
} else {
  const text = readFileSync(manifest, 'utf8');
  const { scripts, workspaces, devDependencies, overrides, allowScripts, ...published } = JSON.parse(text);
  writeFileSync(kept, text);
  writeFileSync(manifest, `${JSON.stringify(published, undefined, 2)}\n`);
}

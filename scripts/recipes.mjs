/**
 * Lists the recipes. Each file directly in packages/recipes/src is published as `quorate/NAME`.
 * Their internal modules are in subdirectories.
 */
import { readdirSync } from 'node:fs';

const source = new URL('../packages/recipes/src/', import.meta.url);

export function recipeNames() {
  const files = readdirSync(source).filter((file) => file.endsWith('.ts') && !file.endsWith('.test.ts'));
  return files.map((file) => file.slice(0, -'.ts'.length));
}

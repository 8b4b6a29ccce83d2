/**
 * The recipes: every file directly in packages/recipes/src is published as a module of its own,
 * `quorate/NAME`. What only one of them needs is in a folder beside it.
 */
import { readdirSync } from 'node:fs';

const source = new URL('../packages/recipes/src/', import.meta.url);

export function recipeNames() {
  const files = readdirSync(source).filter((file) => file.endsWith('.ts') && !file.endsWith('.test.ts'));
  return files.map((file) => file.slice(0, -'.ts'.length));
}

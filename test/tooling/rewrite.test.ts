/** The build's edits of generated code must fail when their patterns no longer match. */
import { expect, test } from 'vitest';

// The build scripts have no types.
const load = (name: string) => import(new URL(`../../scripts/${name}`, import.meta.url).href);
const { rewrite, rewriteChunks } = await load('rewrite.mjs');

const chunkOf = (code: string, fileName = 'a.js') => ({ type: 'chunk', code, fileName });

test('replaces every match with literal text', () => {
  expect(rewrite('rename a', 'a + a', 'a', '$&b')).toBe('$&b + $&b');
});

test('fails if the pattern does not match, or if the replacement keeps every match', () => {
  expect(() => rewrite('rename a', 'b', /a/g, 'c')).toThrow('cannot rename a: replacing /a/g changed nothing');
  expect(() => rewrite('rename a', 'a', /a/g, ([match]: string[]) => match)).toThrow('cannot rename a');
});

test('needs a match in only one chunk of a bundle', () => {
  const bundle = { a: chunkOf('load(x)'), b: chunkOf('y', 'b.js'), license: { type: 'asset' } };
  const replacement = ([, id]: string[], { fileName }: { fileName: string }): string => `${id} in ${fileName}`;
  rewriteChunks('inline', bundle, /load\((\w)\)/g, replacement);
  expect([bundle.a.code, bundle.b.code]).toEqual(['x in a.js', 'y']);
  expect(() => rewriteChunks('inline', bundle, /load\((\w)\)/g, replacement)).toThrow('cannot inline');
});

import { expect, test } from 'vitest';
import { loadError } from './load-lmdb.ts';

test.each([
  ['libc.so.6', 'GLIBC_2.34'],
  ['libc.so.6', 'GLIBC_2.33'],
  ['libstdc++.so.6', 'GLIBCXX_3.4.29'],
  ['libstdc++.so.6', 'CXXABI_1.3.13'],
])('reports the required glibc version when %s lacks %s', (library, version) => {
  const linker = new Error(
    `/lib/x86_64-linux-gnu/${library}: version \`${version}' not found (required by /app/node_modules/@lmdb/lmdb-linux-x64/node.napi.glibc.node)`,
  );
  expect(loadError(linker)).toMatchObject({
    subject: 'data-dir',
    message: expect.stringContaining('cannot open data-dir: the lmdb library needs glibc 2.34 or newer'),
    cause: linker,
  });
});

test.each([
  'The "path" argument must be of type string. Received undefined',
  'Dynamic require of "fs" is not supported',
])('advises marking lmdb as external when it was bundled: %s', (reason) => {
  expect(loadError(new Error(reason)).message).toContain(`${reason}; mark lmdb as external in your bundler`);
  expect(loadError(new Error(reason)).message).toContain("serverExternalPackages: ['quorate']");
});

test('names the platform package when lmdb was deployed without it', () => {
  const lines = [
    'No native build was found for platform=linux arch=x64',
    "Error resolving package: Cannot find module '@lmdb/lmdb-linux-x64'",
  ];
  const { message } = loadError(new Error(lines.join('\n')));
  expect(message).toMatch(/optional dependency @lmdb\/lmdb-linux-x64 before building/);
  expect(message).not.toContain('external');
});

test('reports any other load failure on one line', () => {
  const missing = new Error(
    "Cannot find package 'lmdb' imported from /app/bundle.js\nRequire stack:\n- /app/bundle.js",
  );
  expect(loadError(missing).message).toBe(
    "cannot open data-dir: cannot load the lmdb library: Cannot find package 'lmdb' imported from /app/bundle.js",
  );
});

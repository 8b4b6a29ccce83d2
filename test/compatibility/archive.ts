/**
 * The format of frozen data: a Brotli-compressed JSON object that maps paths to contents in hex, which compresses better than base64.
 * Directories have a trailing slash and no contents.
 */
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib';

export const archiveSuffix = '.json.br';

export function pack(directory: string): Buffer {
  const entries = readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .sort()
    .map((name) => {
      const path = join(directory, name);
      return statSync(path).isDirectory() ? [`${name}/`, ''] : [name, readFileSync(path, 'hex')];
    });
  const params = { [constants.BROTLI_PARAM_LGWIN]: constants.BROTLI_MAX_WINDOW_BITS };
  return brotliCompressSync(JSON.stringify(Object.fromEntries(entries)), { params });
}

export function unpack(archive: Buffer, directory: string): void {
  const entries: Record<string, string> = JSON.parse(brotliDecompressSync(archive).toString());
  for (const [name, hex] of Object.entries(entries)) {
    if (name.endsWith('/')) mkdirSync(join(directory, name), { mode: 0o700 });
    else writeFileSync(join(directory, name), hex, { encoding: 'hex', mode: 0o600 });
  }
}

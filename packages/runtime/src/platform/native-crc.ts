/**
 * Computes the CRC-32C of large inputs with the CPU's instructions. The native library is optional,
 * and is loaded on first use. Without it, as in a bundle, JavaScript computes the same checksums.
 */
import { createRequire } from 'node:module';
import { crc32c } from '@quorate/wal';

type Checksum = typeof crc32c;

/** A native call has the fixed cost of about 200 bytes in JavaScript, and loading the library takes 10 ms. */
const nativeBytesMin = 1_024;

/** Returns a CRC-32C function that passes large inputs to the result of `load`, unless that throws. */
export function acceleratedCrc32c(load: () => Checksum = loadNativeCrc32c): Checksum {
  let large: Checksum | undefined;
  return (bytes, seed) => {
    if (bytes.length < nativeBytesMin) return crc32c(bytes, seed);
    large ??= orJavaScript(load);
    return large(bytes, seed >>> 0);
  };
}

/** Throws if the library is not installed, or has no build for this platform. */
export function loadNativeCrc32c(): Checksum {
  // Bundlers would follow a direct call, and fail on the native file.
  const load: NodeJS.Require = Reflect.apply(createRequire, undefined, [import.meta.url]);
  return (load('@node-rs/crc32') as { readonly crc32c: Checksum }).crc32c;
}

function orJavaScript(load: () => Checksum): Checksum {
  try {
    return load();
  } catch {
    return crc32c;
  }
}

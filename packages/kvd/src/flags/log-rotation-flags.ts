/** Converts `--enable-log-rotation` and `--log-rotation-config-json`, which has etcd's format. */
import { isStandardStream, type Rotation } from '../log-file.ts';
import type { ParsedFlags } from './parse.ts';
import { FlagError } from './settings.ts';

const defaults = { maxsize: 100, maxage: 0, maxbackups: 0, localtime: false, compress: false };

/**
 * Returns the rotation settings, or undefined if rotation is off. As in etcd, the JSON is parsed
 * only if rotation is on. Throws FlagError.
 */
export function rotationOf({ values, given }: ParsedFlags): Rotation | undefined {
  const { enableLogRotation, logRotationConfigJson, logOutputs } = values;
  // An explicit `false` turns rotation off on purpose.
  if (logRotationConfigJson !== '' && !given.has('enableLogRotation')) {
    throw new FlagError('--log-rotation-config-json requires --enable-log-rotation', false);
  }
  if (!enableLogRotation) return undefined;
  if (logOutputs.every(isStandardStream)) {
    throw new FlagError('--enable-log-rotation requires a file in --log-outputs', false);
  }
  const { maxsize, maxage, maxbackups, localtime, compress } = parseSettings(logRotationConfigJson || '{}');
  return {
    sizeBytesMax: (maxsize || defaults.maxsize) * 1024 * 1024,
    filesMax: maxbackups,
    ageMsMax: maxage * 86_400_000,
    isLocalTime: localtime,
    isCompressed: compress,
  };
}

function parseSettings(json: string): typeof defaults {
  let given: unknown;
  try {
    given = JSON.parse(json);
  } catch (error) {
    throw invalid((error as Error).message);
  }
  if (typeof given !== 'object' || given === null || Array.isArray(given)) throw invalid('must be a JSON object');
  const settings: Record<string, unknown> = { ...defaults };
  for (const [written, value] of Object.entries(given)) {
    // Go matches JSON keys case-insensitively.
    const key = written.toLowerCase();
    if (!Object.hasOwn(defaults, key)) {
      throw invalid(`unknown key ${JSON.stringify(written)}; use ${Object.keys(defaults).join(', ')}`);
    }
    if (typeof settings[key] === 'boolean') {
      if (typeof value !== 'boolean') throw invalid(`${key} must be true or false`);
    } else if (!Number.isSafeInteger(value) || value < 0) throw invalid(`${key} must be a non-negative integer`);
    settings[key] = value;
  }
  return settings as typeof defaults;
}

function invalid(reason: string): FlagError {
  return new FlagError(`invalid --log-rotation-config-json: ${reason}`, false);
}

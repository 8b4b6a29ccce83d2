/** The error for an invalid configuration. */
import type { FlagValues } from './flags/flag-table.ts';

/** Invalid or conflicting settings. Uses etcd's message where etcd has the same check. */
export class ConfigError extends Error {
  /** The flag most likely at fault. */
  readonly flag: keyof FlagValues | undefined;

  constructor(message: string, flag?: keyof FlagValues) {
    super(message);
    this.name = 'ConfigError';
    this.flag = flag;
  }
}

/** A disk as seen by a process that can be killed. After that, none of its calls reach the disk. */
import type { Disk, DiskFile } from '@quorate/base';

export interface KillableDisk {
  readonly disk: Disk;
  kill(): void;
}

export function killableDisk(real: Disk): KillableDisk {
  let isDead = false;
  /** Calls of a killed process never settle. */
  const wrap = <T extends object>(target: T): T =>
    new Proxy(target, {
      get: (_, name) => {
        const member: unknown = Reflect.get(target, name, target);
        if (typeof member !== 'function') return member;
        return async (...args: unknown[]): Promise<unknown> => {
          if (isDead) await new Promise(() => undefined);
          const result: unknown = await Reflect.apply(member, target, args);
          return isFile(result) ? wrap(result) : result;
        };
      },
    });
  return {
    disk: wrap(real),
    kill: () => {
      isDead = true;
    },
  };
}

function isFile(result: unknown): result is DiskFile {
  return typeof result === 'object' && result !== null && 'truncate' in result;
}

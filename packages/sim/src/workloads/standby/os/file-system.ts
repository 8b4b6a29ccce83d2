/** The calls of `node:fs` that the runner and the guard use: files, /proc and the watchdog. */
import type { OperatingSystem } from '@quorate/standby/runner';
import type { Host, OsProcess } from './host.ts';
import { watchdogPath } from './watchdog-device.ts';

const watchdogState = '/sys/class/watchdog/watchdog0/state';
/** The only file that is opened by descriptor is the watchdog. */
const descriptor = 3;

export function fileSystemOf(self: OsProcess): OperatingSystem['fs'] {
  const { host, pid } = self;
  const { files, watchdog } = host;
  const find = (path: string): { readonly bytes: Buffer; readonly version: number } => {
    const file = files.get(path);
    if (file === undefined) throw Object.assign(new Error(`ENOENT: no such file: ${path}`), { code: 'ENOENT' });
    return file;
  };
  self.onExit(() => watchdog.close(pid));
  const calls: Record<keyof OperatingSystem['fs'], unknown> = {
    existsSync: (path: string) => path === watchdogState || files.has(path),
    realpathSync: (path: string) => path,
    readdirSync: () => [...host.processes.keys()].map(String),
    readFileSync: (path: string) => kernelFile(host, path) ?? find(path).bytes,
    statSync: (path: string) => {
      const file = files.get(path);
      return file && { ino: 1, size: file.bytes.length, mtimeNs: file.version, mtimeMs: file.version };
    },
    lstatSync: () => ({ isSymbolicLink: () => false }),
    readlinkSync: undefined,
    writeFileSync: (path: string, data: Buffer | string) => host.writeFile(path, Buffer.from(data)),
    rmSync: (path: string) => files.delete(path),
    openSync: (path: string) => {
      if (path !== watchdogPath) throw new Error(`${path} is not a simulated device`);
      watchdog.open(pid);
      return descriptor;
    },
    fstatSync: () => ({ isCharacterDevice: () => true }),
    writeSync: (_descriptor: number, text: string) => watchdog.write(text),
    closeSync: () => watchdog.close(pid),
  };
  return calls as OperatingSystem['fs'];
}

function kernelFile({ processes, watchdog }: Host, path: string): string | undefined {
  if (path === watchdogState) return watchdog.isArmed ? 'active\n' : 'inactive\n';
  const [, directory, pid, file] = path.split('/');
  const found = directory === 'proc' ? processes.get(Number(pid)) : undefined;
  if (found === undefined || file === 'task') return undefined;
  if (file === 'stat') return `${pid} (a) b) S ${found.parent ?? 1} ${pid} ${found.session}${' 0'.repeat(15)} ${pid}`;
  return Object.entries(found.env)
    .map(([name, value]) => `${name}=${value}\0`)
    .join('');
}

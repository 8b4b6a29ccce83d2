/** Measures the size of each service: its lines of code and its installed npm packages. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { root } from '../servers.ts';

/** Counts the lines of a service, excluding comments and blank lines. */
export function linesOf(library: string, service: string): number {
  const text = readFileSync(join(root, 'bench', 'src', 'services', library, `${service}.ts`), 'utf8');
  return text.split('\n').filter((line) => !/^\s*(?:$|\/\/|\/\*|\*)/.test(line)).length;
}

export interface Installation {
  readonly packages: number;
  readonly installedBytes: number;
}

/** Installs a library from npm, or this checkout, into a temporary directory and measures it. */
export function installationOf(library: string): Installation {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-sizes-'));
  const npm = (cwd: string, ...args: string[]): string => execFileSync('npm', args, { cwd, encoding: 'utf8' });
  try {
    const file = (): string => npm(root, 'pack', '--silent', '--pack-destination', folder).trim().split('\n').at(-1)!;
    const wanted = library === 'quorate' ? join(folder, file()) : `${library}@${versionOf(library)}`;
    npm(folder, 'install', '--prefix', folder, '--ignore-scripts', '--no-audit', '--no-fund', wanted);
    const modules = join(folder, 'node_modules');
    const lock = JSON.parse(readFileSync(join(modules, '.package-lock.json'), 'utf8')) as { packages: object };
    const there = Object.keys(lock.packages).filter((path) => statSync(join(folder, path), { throwIfNoEntry: false }));
    const files = readdirSync(modules, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
    const bytes = files.reduce((sum, { parentPath, name }) => sum + statSync(join(parentPath, name)).size, 0);
    return { packages: there.length, installedBytes: bytes };
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** Returns the version of a library that the benchmark depends on. */
function versionOf(library: string): string {
  const { dependencies } = JSON.parse(readFileSync(join(root, 'bench', 'package.json'), 'utf8')) as {
    dependencies: Record<string, string>;
  };
  return dependencies[library]!;
}

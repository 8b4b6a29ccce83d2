/** The form in which V8 has compiled a program: used again when it is safe, and never needed. */
import { spawnSync } from 'node:child_process';
import {
  chmodSync,
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, expect, test } from 'vitest';

const scripts = fileURLToPath(new URL('../scripts/', import.meta.url));
let folder: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'quorate-run-program-'));
  copyFileSync(join(scripts, 'run-program.cjs'), join(folder, 'run-program.cjs'));
  writeProgram('one', '0000000000000001');
});
afterEach(() => rmSync(folder, { recursive: true }));

function writeProgram(word: string, id: string): void {
  writeFileSync(join(folder, 'program.cjs'), `exports.word = () => '${word}';\n//# ${id}\n`);
}

/** Runs the program and keeps its compiled form; `log` says whether one was read. */
function run(...flags: string[]): string {
  const text = `
    const vm = require('node:vm');
    const { Script } = vm;
    let used = 'compiled anew';
    vm.Script = class extends Script {
      constructor(source, options) {
        super(source, options);
        if (options.cachedData !== undefined) used = this.cachedDataRejected ? 'refused' : 'kept';
      }
    };
    const { loadProgram } = require('./run-program.cjs');
    const { exports, keepCompiled } = loadProgram(require.resolve('./program.cjs'));
    const word = exports.word();
    keepCompiled({ grows: exports.grows });
    console.log(word, used);`;
  const { stdout, stderr } = spawnSync(process.execPath, [...flags, '-e', text], { cwd: folder, encoding: 'utf8' });
  return `${stdout}${stderr}`.trim();
}

function kept(): string[] {
  return readdirSync(folder).filter((name) => name.startsWith('.compiled-'));
}

test('a second run of a program takes what the first one compiled', () => {
  expect(run()).toBe('one compiled anew');
  expect(kept()).toHaveLength(1);
  expect(run()).toBe('one kept');
});

test.each([true, false])('what a later run compiles is kept as well, if it says so: %s', (grows) => {
  const program = `
    const rarely = () => [${Array.from({ length: 200 }, (_, i) => `Math.max(${i}, 0)`).join()}].length;
    exports.grows = ${grows};
    exports.word = () => (require('node:fs').existsSync('data') ? rarely() : 'first');
    //# 0000000000000004`;
  writeFileSync(join(folder, 'program.cjs'), `${program}\n`);
  const form = (): { size: number; ino: number } => {
    const { size, ino } = statSync(join(folder, kept()[0]!));
    return { size, ino };
  };
  expect(run()).toBe('first compiled anew');
  const first = form();
  writeFileSync(join(folder, 'data'), '');
  expect(run()).toBe('200 kept');
  const second = form();
  expect(second.size > first.size).toBe(grows);
  expect(run()).toBe('200 kept');
  expect(form()).toEqual(second);
});

test('another program of the same length, and other flags of V8, have a compiled form of their own', () => {
  run();
  writeProgram('two', '0000000000000002');
  expect(run()).toBe('two compiled anew');
  expect(run('--no-opt')).toBe('two compiled anew');
  expect(run('--no-opt')).toBe('two kept');
});

test('a compiled form that others could have written is not run', () => {
  run();
  chmodSync(join(folder, kept()[0]!), 0o666);
  expect(run()).toBe('one compiled anew');
  expect(run()).toBe('one kept');
});

test('a damaged compiled form is replaced', () => {
  run();
  const path = join(folder, kept()[0]!);
  writeFileSync(path, Buffer.alloc(1_000));
  expect(run()).toBe('one refused');
  expect(run()).toBe('one kept');
});

test('a program runs where no compiled form can be written', () => {
  run();
  const [name = ''] = kept();
  rmSync(join(folder, name));
  mkdirSync(join(folder, name));
  expect(run()).toBe('one compiled anew');
  expect(readdirSync(folder).filter((file) => file.startsWith('.compiled-'))).toEqual([name]);
});

test('a program runs where files can neither be made nor removed, as in an archive of Yarn', () => {
  const archive = `
    const fs = require('node:fs');
    const refuse = () => { throw Object.assign(new Error('EROFS'), { code: 'EROFS' }); };
    const { openSync } = fs;
    Object.assign(fs, { openSync: (path, flags) => (flags === 'wx' ? refuse() : openSync(path, flags)), rmSync: refuse });`;
  writeFileSync(join(folder, 'archive.cjs'), archive);
  expect(run('--require', './archive.cjs')).toBe('one compiled anew');
});

test('lmdb is kept compiled, too, and loads nothing that is not used', () => {
  const program = `
    const store = require('lmdb').open({ path: 'store', encoding: 'binary' });
    store.putSync('key', Buffer.from('word'));
    exports.word = () => store.get('key').toString();
    //# 0000000000000003`;
  symlinkSync(fileURLToPath(new URL('../node_modules', import.meta.url)), join(folder, 'node_modules'));
  writeFileSync(join(folder, 'program.cjs'), `${program}\n`);
  expect(run()).toBe('word compiled anew');
  const names = kept();
  expect(names.length).toBeGreaterThan(2);
  expect(run()).toBe('word kept');
  expect(kept()).toEqual(names);
});

test('a module that many runs do not need is loaded when something of it is asked for', () => {
  const program = `
    const { request } = require('node:http');
    const https = require('node:https');
    const isLoaded = () => process.moduleLoadList.includes('NativeModule https');
    const atStart = isLoaded();
    exports.word = () => [typeof request, atStart, typeof https.request, isLoaded(), https.missing].join();
    //# 0000000000000004`;
  writeFileSync(join(folder, 'program.cjs'), `${program}\n`);
  expect(run()).toBe('function,false,function,true, compiled anew');
});

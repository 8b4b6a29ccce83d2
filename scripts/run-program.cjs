/**
 * Runs a program that was bundled into one file, as V8 compiled it at an earlier start: that halves
 * the processor time of a start. The compiled form lies beside the file. It is written by whoever
 * may write there, once a run has done something usual, and used when nobody but root and the
 * present user can have written it. Whatever is wrong with it, the text is compiled anew.
 */
'use strict';
const fs = require('node:fs');
const { createRequire, isBuiltin, wrap } = require('node:module');
const { dirname, join } = require('node:path');
const { cachedDataVersionTag } = require('node:v8');
const vm = require('node:vm');

/**
 * The library that is compiled and kept like the program, with all that it loads: that takes a
 * tenth of a start of kvd otherwise.
 */
const keptLibrary = 'lmdb';

/** Modules that many runs do not need, or only once they are under way: a tenth of a start. */
const lateModules =
  /^(node:(child_process|crypto|dns\/promises|fs\/promises|https?|os|perf_hooks|readline|stream|tls|tty|worker_threads)|get-east-asian-width)$/;

/** The files of the program by path: those that are loaded at run time refer to the first. */
const modules = new Map();
/** Each file as V8 has it, with the path and the size of its compiled form: 0 when it had none. */
const scripts = [];
/** A compiled form is written again when it has become so many times as large. */
const growthMin = 1.02;

/**
 * Loads the program. `exports` is what it exports; `keepCompiled` is to be called when the run has
 * come so far that what it compiled is what most runs need. With `grows` that is added to what
 * earlier runs have kept, which takes some milliseconds each time.
 */
exports.loadProgram = (file) => ({
  exports: load(file),
  keepCompiled: ({ grows = false } = {}) => {
    for (const { script, path, keptBytes } of scripts.splice(0)) {
      if (keptBytes > 0 && !grows) continue;
      const bytes = script.createCachedData();
      if (bytes.length > keptBytes * growthMin) write(path, bytes);
    }
  },
});

/** `home`: where the compiled form of a library's file is kept; a program's is beside it. */
function load(file, home) {
  const known = modules.get(file);
  if (known !== undefined) return known.exports;
  const module = { exports: {}, import: (id) => import(id) };
  modules.set(file, module);
  const others = createRequire(file);
  const own = home === undefined ? requireOfProgram(file, others) : requireOfLibrary(home, others);
  compile(file, home).runInThisContext()(module.exports, own, module, file, dirname(file));
  return module.exports;
}

function requireOfProgram(file, others) {
  return (id) => {
    if (id.startsWith('./')) return load(join(dirname(file), id));
    if (lateModules.test(id)) return loadedLate(() => others(id));
    return id === keptLibrary ? load(others.resolve(id), dirname(file)) : others(id);
  };
}

/** A module that is loaded when something of it is asked for, and has its own properties then. */
function loadedLate(loadModule) {
  const module = {};
  const missing = new Proxy(
    {},
    {
      get: (_, name) => {
        Object.setPrototypeOf(module, null);
        return Object.defineProperties(module, Object.getOwnPropertyDescriptors(loadModule()))[name];
      },
    },
  );
  return Object.setPrototypeOf(module, missing);
}

function requireOfLibrary(home, others) {
  return (id) => {
    // Needed on systems alone that do not say which C library they have.
    if (id === 'child_process') return { execSync: (...args) => others(id).execSync(...args) };
    const file = isBuiltin(id) ? id : others.resolve(id);
    return /\.c?js$/.test(file) ? load(file, home) : others(id);
  };
}

function compile(file, home) {
  const source = fs.readFileSync(file, home === undefined ? 'latin1' : 'utf8');
  // The build's name for this text, V8's for its version and flags.
  const id = home === undefined ? source.slice(-17, -1) : nameOf(source);
  const path = join(home ?? dirname(file), `.compiled-${id}-${cachedDataVersionTag().toString(16)}`);
  const cachedData = readSafely(path);
  const script = new vm.Script(wrap(source), { filename: file, cachedData });
  scripts.push({ script, path, keptBytes: script.cachedDataRejected ? 0 : (cachedData?.length ?? 0) });
  return script;
}

function nameOf(source) {
  const { crc32 } = require('node:zlib');
  return `${source.length.toString(16)}-${crc32(source).toString(16)}`;
}

/** Undefined when there is none, or others could have written it. */
function readSafely(path) {
  let fd;
  try {
    fd = fs.openSync(path, 'r');
    const { uid, mode } = fs.fstatSync(fd);
    // Windows has other rights than these: who may write here may replace the program as well.
    const isSafe = !process.geteuid || ((uid === 0 || uid === process.geteuid()) && (mode & 0o022) === 0);
    return isSafe ? fs.readFileSync(fd) : undefined;
  } catch {
    return undefined;
  } finally {
    if (fd !== undefined) fs.closeSync(fd);
  }
}

/** Whole or not at all. An installation that cannot be written to goes without. */
function write(path, bytes) {
  const temporary = `${path}.${process.pid}`;
  try {
    const fd = fs.openSync(temporary, 'wx');
    try {
      // Whatever the umask of a server is.
      fs.fchmodSync(fd, 0o644);
      fs.writeSync(fd, bytes);
      fs.fsyncSync(fd);
    } finally {
      fs.closeSync(fd);
    }
    fs.renameSync(temporary, path);
  } catch {
    try {
      fs.rmSync(temporary, { force: true });
    } catch {
      // Yarn's archives refuse to remove even what is not there.
    }
  }
}

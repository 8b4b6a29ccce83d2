/**
 * Preloaded into a process on Linux, gives it the rules of the platform in QUORATE_TEST_PLATFORM
 * that matter for locking and sharing a directory. Abstract sockets stand in for the system's locks
 * and for named pipes, because they too vanish with their process.
 */
const fs = require('node:fs');
const net = require('node:net');
const { basename } = require('node:path');
const threads = require('node:worker_threads');

const system = process.env.QUORATE_TEST_PLATFORM;
if (system === 'darwin') redirectKoffi();
Object.defineProperty(process, 'platform', { value: system });

const failure = (code) => Object.assign(new Error(code), { code });
const { listen } = net.Server.prototype;

/** Makes koffi load its Linux binary. */
function redirectKoffi() {
  const binary = require(`@koromix/koffi-linux-${process.arch}`);
  const { prototype } = require('node:module');
  const load = prototype.require;
  prototype.require = function (id) {
    return id.startsWith('@koromix/koffi-') ? binary : load.call(this, id);
  };
}

function emulateExclusiveOpen(flag, busyCode) {
  const { openSync, closeSync } = fs;
  const locks = new Map();
  fs.openSync = (path, flags, mode) => {
    if ((flags & flag) === 0) return openSync(path, flags, mode);
    const fd = openSync(path, flags & ~flag, mode);
    const { dev, ino } = fs.fstatSync(fd);
    const lock = net.createServer().on('error', () => {});
    listen.call(lock.unref(), { path: `\0exclusive-${dev}-${ino}`, exclusive: true });
    if (!lock.listening) {
      closeSync(fd);
      throw failure(busyCode);
    }
    locks.set(fd, lock);
    return fd;
  };
  fs.closeSync = (fd) => {
    locks.get(fd)?.close();
    locks.delete(fd);
    closeSync(fd);
  };
}

/** A full backlog refuses connections. A tiny one fills after a few attempts. */
function emulateBacklog() {
  net.Server.prototype.listen = function (options, ...rest) {
    return listen.call(this, options?.path?.includes('lock.tmp') ? { ...options, backlog: 1 } : options, ...rest);
  };
  const { emit } = net.Socket.prototype;
  net.Socket.prototype.emit = function (event, ...values) {
    if (event === 'error' && values[0].code === 'EAGAIN') values[0].code = 'ECONNREFUSED';
    return emit.call(this, event, ...values);
  };
}

function emulatePipes() {
  const translate = (options) =>
    options?.path?.startsWith('\\\\.') ? { ...options, path: `\0${options.path}` } : options;
  net.Server.prototype.listen = function (options, ...rest) {
    return listen.call(this, translate(options), ...rest);
  };
  const { connect } = net;
  net.connect = (options, ...rest) => {
    if (process.env.QUORATE_TEST_PIPES !== 'denied') return connect(translate(options), ...rest);
    return new net.Socket().destroy(failure('EPERM'));
  };
}

/** Linux reports ECONNREFUSED for a file that is not a socket. */
function emulateNotSockets() {
  const { emit } = net.Socket.prototype;
  net.Socket.prototype.emit = function (event, ...values) {
    const isRefused = event === 'error' && values[0].code === 'ECONNREFUSED';
    if (isRefused && fs.statSync(values[0].address, { throwIfNoEntry: false })?.isFile()) values[0].code = 'ENOTSOCK';
    return emit.call(this, event, ...values);
  };
}

/** With libuv 1.49 and 1.50, a path has another device than its descriptor. */
function emulateDevices() {
  const { statSync } = fs;
  fs.statSync = (path, options) => {
    const stats = statSync(path, options);
    return options?.bigint && stats ? Object.assign(stats, { dev: 0n }) : stats;
  };
}

/** A store that is open can be neither renamed nor replaced. */
function emulateOpenStores() {
  const { rename } = fs.promises;
  fs.promises.rename = async (from, to) => {
    const links = fs
      .readdirSync('/proc/self/fd')
      .map((fd) => fs.promises.readlink(`/proc/self/fd/${fd}`).catch(() => ''));
    const open = await Promise.all(links);
    if (basename(to) === 'db' && (open.includes(from) || open.includes(to))) throw failure('EPERM');
    return rename(from, to);
  };
}

// A member's thread does not inherit preloads.
threads.Worker = class extends threads.Worker {
  constructor(program, options) {
    super(program, { ...options, execArgv: [...(options?.execArgv ?? []), `--require=${__filename}`] });
  }
};

if (system === 'darwin') {
  emulateExclusiveOpen(0x20, 'EAGAIN');
  emulateBacklog();
  emulateNotSockets();
} else {
  emulateExclusiveOpen(0x1000_0000, 'EBUSY');
  emulatePipes();
  emulateDevices();
  emulateOpenStores();
}
require('node:module').syncBuiltinESMExports();

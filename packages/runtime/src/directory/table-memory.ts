/**
 * Shares the memory of a key table with the other processes of a directory. It is an anonymous file, so no disk
 * backs it and no crash leaves it behind. Its descriptor travels over a Unix socket in the directory, which also
 * reaches other containers. Node.js can do neither, so this calls the C library. No call waits for a peer.
 */
import { randomBytes } from 'node:crypto';
import { constants, existsSync, fstatSync, ftruncateSync } from 'node:fs';
import { access, rm } from 'node:fs/promises';
import { arch, platform } from 'node:os';
import { dirname, join } from 'node:path';
import { isMainThread } from 'node:worker_threads';
import { libcFunction, loadPointers } from '@quorate/base/libc';
import { inheritOwner } from '@quorate/base/node';
import type { MappedTable, SharedMemory } from '@quorate/server';
import type { SocketPath } from './directory-socket.ts';
import { lockDirectoryName } from './owner-platform.ts';
import { lockFileName, readOwner } from './owner-record.ts';

const isLinux = platform() === 'linux';
const [AF_UNIX, SOCK_STREAM, SCM_RIGHTS, F_SETFL, PROT_READ, PROT_WRITE, MAP_SHARED] = [1, 1, 1, 4, 1, 2, 1];
/** Only Linux has these. */
const [MFD_CLOEXEC, MFD_ALLOW_SEALING] = [1, 2];
const [MAP_PRIVATE, MAP_FIXED, MAP_ANONYMOUS] = [2, 16, 32];
const [F_ADD_SEALS, F_SEAL_SHRINK, F_SEAL_GROW, F_SEAL_FUTURE_WRITE] = [1033, 2, 4, 16];
/**
 * `controlHeader` is the words of a `cmsghdr` that one descriptor follows. macOS has no flags for close-on-exec, but
 * libuv lets a child inherit only its standard streams there.
 */
const { SOCK_CLOEXEC, MSG_CMSG_CLOEXEC, controlHeader, controlBytes } = isLinux
  ? { SOCK_CLOEXEC: 0x8_0000, MSG_CMSG_CLOEXEC: 0x4000_0000, controlHeader: [20, 0, 1, SCM_RIGHTS], controlBytes: 24n }
  : { SOCK_CLOEXEC: 0, MSG_CMSG_CLOEXEC: 0, controlHeader: [16, 0xffff, SCM_RIGHTS], controlBytes: 16n };
const backlog = 128;
/** Only V8 is known to give a resizable buffer a mapping of its own. */
const mapsOverBuffer = !isMainThread && isLinux && process.versions['bun'] === undefined;
const ResizableBuffer = ArrayBuffer as new (length: number, options: { maxByteLength: number }) => ArrayBuffer;

let loading: ReturnType<typeof loadCalls> | undefined;

/** Rejects if the platform cannot share memory, or if the directory's lock is not a socket in it. */
export async function shareMemory(socket: SocketPath, sizeBytes: number): Promise<SharedMemory> {
  loading ??= loadCalls();
  const c = await loading;
  const owner = await socket.directory.use(async (root) => {
    const lockSocket = (await readOwner(join(root, lockFileName)))?.socket;
    return access(join(root, lockDirectoryName, lockSocket!)).then(() => lockSocket);
  });
  // As long as the name of the directory's own socket, so that it fits an address too.
  const name = randomBytes(3).toString('hex');
  const path = join(dirname(socket.address), name);
  const releases: (() => unknown)[] = [];
  const free = (): void => {
    for (const release of releases.splice(0)) release();
  };
  try {
    const file = c.anonymousFile(name);
    releases.push(() => c.close(file));
    ftruncateSync(file, sizeBytes);
    const { buffer, unmap } = c.map(file, PROT_READ | PROT_WRITE);
    releases.push(unmap);
    c.seal(file);
    const listener = c.openSocket();
    releases.push(() => c.close(listener));
    c.bind(listener, ...socketAddressOf(path));
    releases.push(() => rm(path).catch(() => {}));
    c.listen(listener, backlog);
    inheritOwner(path);
    return { buffer, address: `${name}/${owner}`, send: () => c.sendToAll(listener, file), free };
  } catch (error) {
    free();
    throw error;
  }
}

/** See `TableSource.map`. */
export async function mapMemory(socket: SocketPath, address: string, renew: () => unknown): Promise<MappedTable> {
  loading ??= loadCalls();
  const c = await loading;
  const [name, owner] = address.split('/');
  const lockSocket = join(socket.directory.path, lockDirectoryName, owner!);
  const connection = c.openSocket();
  let file: number | undefined;
  try {
    c.connect(connection, ...socketAddressOf(join(dirname(socket.address), name!)));
    await renew();
    file = c.receive(connection);
    // By path, because a descriptor would not notice that the directory was moved.
    const mapped = mapsOverBuffer ? c.mapOverBuffer(file) : c.map(file, PROT_READ);
    return { ...mapped, hasSameOwner: () => existsSync(lockSocket) };
  } finally {
    c.close(connection);
    if (file !== undefined) c.close(file);
  }
}

async function loadCalls() {
  if (!/^(linux|darwin) (x64|arm64)$/.test(`${platform()} ${arch()}`)) throw new Error('the C structures are unknown');
  const { addressOf, viewOf } = await loadPointers();
  const [close, socket, fcntl, bind, listen, connect, sendmsg, recvmsg, mmap, munmap] = await Promise.all([
    libcFunction('int close(int)'),
    libcFunction('int socket(int, int, int)'),
    libcFunction('int fcntl(int, int, ...)', ['EINVAL']),
    libcFunction('int bind(int, void *, int)'),
    libcFunction('int listen(int, int)'),
    libcFunction('int connect(int, void *, int)'),
    libcFunction('long sendmsg(int, void *, int)'),
    libcFunction('long recvmsg(int, void *, int)'),
    libcFunction('intptr_t mmap(intptr_t, size_t, int, int, int, long)'),
    libcFunction('int munmap(intptr_t, size_t)'),
  ]);
  const [accept, create, unlink] = await Promise.all([
    libcFunction(`int ${isLinux ? 'accept4' : 'accept'}(int, intptr_t, intptr_t, int)`, ['EAGAIN']),
    libcFunction(isLinux ? 'int memfd_create(const char *, int)' : 'int shm_open(const char *, int, ...)'),
    isLinux ? undefined : libcFunction('int shm_unlink(const char *)'),
  ]);
  /** Returns a `msghdr` with one byte of data and one descriptor, followed by what it points to. */
  const messageOf = (file: number) => {
    const bytes = Buffer.from(new ArrayBuffer(112));
    const at = addressOf(bytes);
    const control = new Int32Array(bytes.buffer, 80, controlHeader.length + 1);
    new BigUint64Array(bytes.buffer).set([0n, 0n, at + 64n, 1n, at + 80n, controlBytes, 0n, 0n, at + 104n, 1n]);
    control.set([...controlHeader, file]);
    return { bytes, control };
  };
  return {
    close,
    bind,
    listen,
    connect,
    anonymousFile(name: string): number {
      if (unlink === undefined) return create('quorate-key-table', MFD_CLOEXEC | MFD_ALLOW_SEALING);
      const file = create(`/quorate-${name}`, constants.O_RDWR | constants.O_CREAT | constants.O_EXCL, 'int', 0o600);
      unlink(`/quorate-${name}`);
      return file;
    },
    map(file: number, protection: number) {
      const { size } = fstatSync(file);
      const address = mmap(0, size, protection, MAP_SHARED, file, 0);
      const unmap = (): void => void munmap(address, size);
      try {
        return { buffer: viewOf(address, size), unmap };
      } catch (error) {
        unmap();
        throw error;
      }
    },
    /**
     * Maps the file read-only over the pages that a resizable buffer reserves. A terminated worker runs no more code,
     * but V8 unmaps the pages of its buffers, so the mapping cannot retain a dropped table for the life of the process.
     */
    mapOverBuffer(file: number) {
      const { size } = fstatSync(file);
      const reserved = Buffer.from(new ResizableBuffer(1, { maxByteLength: size }));
      const replace = (flags: number, descriptor: number): number =>
        mmap(Number(addressOf(reserved)), size, PROT_READ, MAP_FIXED | flags, descriptor, 0);
      // The range stays V8's, and `unmap` keeps it from being collected.
      const unmap = (): void => void replace(MAP_PRIVATE | MAP_ANONYMOUS, -1);
      return { buffer: viewOf(replace(MAP_SHARED, file), size), unmap };
    },
    /** Keeps other processes from resizing or changing the file. Linux before 5.1 lacks the second seal. */
    seal(file: number): void {
      if (!isLinux) return;
      fcntl(file, F_ADD_SEALS, 'int', F_SEAL_SHRINK | F_SEAL_GROW);
      fcntl(file, F_ADD_SEALS, 'int', F_SEAL_FUTURE_WRITE);
    },
    openSocket(): number {
      const descriptor = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
      fcntl(descriptor, F_SETFL, 'int', constants.O_NONBLOCK);
      return descriptor;
    },
    sendToAll(listener: number, file: number): void {
      for (let i = 0; i < backlog; i++) {
        let peer = -1;
        try {
          peer = accept(listener, 0, 0, SOCK_CLOEXEC);
          if (peer === -1) return;
          sendmsg(peer, messageOf(file).bytes, 0);
        } catch {
          // The peer has left, or asks again with its next renewal.
        } finally {
          if (peer !== -1) close(peer);
        }
      }
    },
    receive(descriptor: number): number {
      const { bytes, control } = messageOf(-1);
      recvmsg(descriptor, bytes, MSG_CMSG_CLOEXEC);
      if (control.at(-1) === -1) throw new Error('the owner has sent no memory');
      return control.at(-1)!;
    },
  };
}

/** Returns a `sockaddr_un` and its size. */
function socketAddressOf(path: string): [Buffer, number] {
  const address = Buffer.from(`\0\0${path}\0`);
  address.set(isLinux ? [AF_UNIX, 0] : [address.length, AF_UNIX]);
  return [address, address.length];
}

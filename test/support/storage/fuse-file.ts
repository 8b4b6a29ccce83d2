/**
 * Serves a single file through FUSE, so that a test can observe and control every read, write and
 * flush from its user, such as a loop device.
 *
 * The serving process must never block on the file, because it would deadlock.
 */
import { read, writevSync } from 'node:fs';
import { promisify } from 'node:util';

/** The backing store of the file. If a method throws, the request fails with an I/O error. */
export interface FuseContent {
  readonly sizeBytes: number;
  /** The returned bytes are sent immediately and not retained. */
  read(offset: number, sizeBytes: number): Buffer;
  /** `view` is valid only during the call. */
  write(offset: number, view: Buffer): void;
  flush(): void;
  /** Resolves when the next request may be served. */
  ready(): Promise<void>;
}

/** Opcodes from linux/fuse.h, which also defines the other constants and layouts in this file. */
const opcodes = {
  forget: 2,
  getattr: 3,
  open: 14,
  read: 15,
  write: 16,
  statfs: 17,
  release: 18,
  fsync: 20,
  init: 26,
  interrupt: 36,
  destroy: 38,
  batchForget: 42,
} as const;
const inHeaderBytes = 40;
const writeInBytes = 40;
const writeMaxBytes = 128 * 1024;
const bigWrites = 1 << 5;
const errors = { io: 5, notImplemented: 38 } as const;
/** Mount option that makes the root of the file system a regular file. */
export const rootMode = '100600';

const readDevice = promisify(read);

/** Serves requests from `device`, an open /dev/fuse, until the file is unmounted. */
export async function serveFuseFile(device: number, content: FuseContent): Promise<void> {
  const buffer = Buffer.alloc(inHeaderBytes + writeInBytes + writeMaxBytes);
  for (;;) {
    try {
      const { bytesRead } = await readDevice(device, buffer, 0, buffer.length, null);
      await content.ready();
      respond(device, buffer.subarray(0, bytesRead), content);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === 'ENODEV') return;
      // ENOENT means that the request was interrupted.
      if (code !== 'ENOENT' && code !== 'EINTR' && code !== 'EAGAIN') throw error;
    }
  }
}

function respond(device: number, request: Buffer, content: FuseContent): void {
  const opcode = request.readUInt32LE(4);
  if (opcode === opcodes.forget || opcode === opcodes.batchForget || opcode === opcodes.interrupt) return;
  let body: Buffer = Buffer.alloc(0);
  let error = 0;
  try {
    const result = bodyFor(opcode, request.subarray(inHeaderBytes), content);
    if (result === undefined) error = errors.notImplemented;
    else body = result;
  } catch {
    error = errors.io;
  }
  const header = Buffer.alloc(16);
  header.writeUInt32LE(header.length + body.length, 0);
  header.writeInt32LE(-error, 4);
  request.copy(header, 8, 8, 16);
  writevSync(device, [header, body]);
}

/** Returns the response body, or undefined for an unsupported operation. */
function bodyFor(opcode: number, body: Buffer, content: FuseContent): Buffer | undefined {
  switch (opcode) {
    case opcodes.init:
      return initBody();
    case opcodes.getattr:
      return attributes(content.sizeBytes);
    case opcodes.open:
      return Buffer.alloc(16);
    case opcodes.read:
      return content.read(Number(body.readBigUInt64LE(8)), body.readUInt32LE(16));
    case opcodes.write: {
      const sizeBytes = body.readUInt32LE(16);
      content.write(Number(body.readBigUInt64LE(8)), body.subarray(writeInBytes, writeInBytes + sizeBytes));
      const written = Buffer.alloc(8);
      written.writeUInt32LE(sizeBytes, 0);
      return written;
    }
    case opcodes.fsync:
      content.flush();
      return Buffer.alloc(0);
    case opcodes.statfs:
      return Buffer.alloc(80);
    case opcodes.release:
    case opcodes.destroy:
      return Buffer.alloc(0);
    default:
      return undefined;
  }
}

function initBody(): Buffer {
  const body = Buffer.alloc(64);
  // Protocol version 7.31.
  body.writeUInt32LE(7, 0);
  body.writeUInt32LE(31, 4);
  body.writeUInt32LE(writeMaxBytes, 8);
  body.writeUInt32LE(bigWrites, 12);
  body.writeUInt32LE(writeMaxBytes, 20);
  body.writeUInt32LE(1, 24);
  return body;
}

function attributes(sizeBytes: number): Buffer {
  const body = Buffer.alloc(104);
  // The kernel may cache the attributes for an hour, since only this process can change them.
  body.writeBigUInt64LE(3600n, 0);
  const attr = body.subarray(16);
  attr.writeBigUInt64LE(1n, 0);
  attr.writeBigUInt64LE(BigInt(sizeBytes), 8);
  attr.writeBigUInt64LE(BigInt(sizeBytes / 512), 16);
  attr.writeUInt32LE(Number.parseInt(rootMode, 8), 60);
  attr.writeUInt32LE(1, 64);
  attr.writeUInt32LE(4096, 80);
  return body;
}

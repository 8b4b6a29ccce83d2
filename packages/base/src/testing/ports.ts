/**
 * Allocates ports for test processes. A stopped member leaves its port unbound for a while, so
 * concurrent test files must use disjoint blocks of ports. Vitest's pool ids cannot select the
 * block, because in 4.1 the first two files of a project may get the same id. Instead, a process
 * claims a block by listening on its first port.
 */
import { createServer, type Server } from 'node:net';

/**
 * Stays below the kernel's ephemeral range, where an outgoing connection could take the port of a
 * stopped member.
 */
const from = 20_000;
const partSize = 500;
const parts = 24;

let own: Promise<Ports> | undefined;

/**
 * Returns ports that are currently free. No port is reused until this process's block is exhausted.
 */
export async function freePorts(count: number): Promise<number[]> {
  own ??= Ports.claim();
  return (await own).take(count);
}

export async function freePort(): Promise<number> {
  return (await freePorts(1))[0]!;
}

export async function freeUrl(): Promise<string> {
  return `http://127.0.0.1:${await freePort()}`;
}

/** A block of ports that is reserved until it is released. */
export class Ports {
  readonly #claim: Server;
  readonly #first: number;
  #next: number;

  private constructor(claim: Server, first: number) {
    this.#claim = claim;
    this.#first = first;
    this.#next = first + Math.floor(Math.random() * partSize);
  }

  /** Claims a free block. Throws if all blocks are taken. */
  static async claim(): Promise<Ports> {
    const random = Math.floor(Math.random() * parts);
    for (let i = 0; i < parts; i++) {
      const first = from + ((random + i) % parts) * (partSize + 1) + 1;
      const claim = await listen(first - 1);
      // The listener must not keep the process alive after its tests finish.
      if (claim !== undefined) return new Ports(claim.unref(), first);
    }
    throw new Error(`all ${parts} parts of the ports from ${from} are claimed`);
  }

  async take(count: number): Promise<number[]> {
    const first = this.#first;
    const found: number[] = [];
    for (let looked = 0; found.length < count; looked++) {
      if (looked === partSize) throw new Error(`no ${count} free ports from ${first}`);
      const port = this.#next;
      this.#next = port + 1 < first + partSize ? port + 1 : first;
      const server = await listen(port);
      if (server === undefined) continue;
      found.push(port);
      await close(server);
    }
    return found;
  }

  release(): Promise<void> {
    return close(this.#claim);
  }
}

/** Listens on a port. Resolves with undefined if the port is in use. */
function listen(port: number): Promise<Server | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(undefined));
    server.listen(port, '127.0.0.1', () => resolve(server));
  });
}

function close(server: Server): Promise<void> {
  return new Promise((resolve) => server.close(() => resolve()));
}

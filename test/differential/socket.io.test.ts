/**
 * Runs the same random calls on two Socket.IO servers with our adapter, and on two with the Redis
 * adapter. Every client must receive the same events in the same order.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs, scaled, testSeed } from '@quorate/base/testing';
import { createAdapter as createRedisAdapter } from '@socket.io/redis-adapter';
import fc from 'fast-check';
import { Redis } from 'ioredis';
import { open } from 'quorate';
import { createAdapter } from 'quorate/socket.io';
import { Server, type ServerOptions, type Socket } from 'socket.io';
import { type Socket as ClientSocket, io as connect } from 'socket.io-client';
import { expect, onTestFinished, test, vi } from 'vitest';

const timeout = 60_000;
const clientsPerServer = 3;
const rooms = ['red', 'green'];

const localClient = fc.nat(clientsPerServer - 1);
const room = fc.constantFrom(...rooms);
/** A number stands for the room that only this client is in. */
const target = fc.oneof(room, fc.nat(2 * clientsPerServer - 1));
const audience = {
  to: fc.array(target, { maxLength: 2 }),
  except: fc.array(target, { maxLength: 1 }),
  isLocal: fc.constantFrom(false, false, false, true),
};
const kind = <const Kind extends string>(...kinds: Kind[]) => fc.constantFrom(...kinds);
const payload = kind('reused', 'binary', 'text');
const call = fc.oneof(
  { weight: 4, arbitrary: fc.record({ kind: kind('broadcast'), ...audience, payload, from: fc.option(localClient) }) },
  { weight: 1, arbitrary: fc.record({ kind: kind('broadcastWithAck'), ...audience, payload }) },
  { weight: 2, arbitrary: fc.record({ kind: kind('emit', 'disconnect'), client: localClient, payload }) },
  { weight: 3, arbitrary: fc.record({ kind: kind('join', 'leave'), client: localClient, room }) },
  { weight: 2, arbitrary: fc.record({ kind: kind('append', 'append', 'clear', 'bigint') }) },
);
/** Calls that one server makes without yielding. */
const burst = fc.record({
  server: fc.nat(1),
  calls: fc.array(call, { maxLength: 8 }),
  // The Redis adapter applies these to local clients only after a round trip, so no call may follow them.
  last: fc.option(fc.record({ kind: kind('socketsJoin', 'socketsLeave', 'disconnectSockets'), ...audience, room }), {
    freq: 2,
  }),
});

type Generated<T> = T extends fc.Arbitrary<infer Value> ? Value : never;
type Burst = Generated<typeof burst>;
type Audience = { [Key in keyof typeof audience]: Generated<(typeof audience)[Key]> };

interface Connection {
  readonly client: ClientSocket;
  readonly socket: Socket;
  readonly events: unknown[];
  readonly disconnected: Promise<unknown>;
}

test('clients receive the same events as with the Redis adapter', needs('redis-server'), async () => {
  const path = await startRedis();
  const db = await open({ inMemory: true });
  onTestFinished(() => db.close());
  const problems: unknown[] = [];
  const onProblem = (problem: unknown): unknown => problem !== undefined && problems.push(problem);
  const ours = await Application.start(() => createAdapter(db, { heartbeatTimeout: timeout, onProblem }));
  const theirs = await Application.start(() => {
    const [publisher, subscriber] = [new Redis({ path }), new Redis({ path })];
    onTestFinished(async () => void (await Promise.all([publisher.quit(), subscriber.quit()])));
    return createRedisAdapter(publisher, subscriber, { requestsTimeout: timeout });
  });
  await fc.assert(
    fc.asyncProperty(fc.array(burst, { minLength: 1, maxLength: 6 }), async (bursts) => {
      const [actual, expected] = await Promise.all([ours.run(bursts), theirs.run(bursts)]);
      expect(actual).toEqual(expected);
    }),
    { seed: testSeed(), numRuns: scaled(40) },
  );
  expect(problems.filter((problem) => !String(problem).includes('BigInt'))).toEqual([]);
});

/** Two servers and their clients. */
class Application {
  readonly #servers: Server[] = [];
  readonly #connections: Connection[] = [];
  readonly #reused = { items: [0] };

  static async start(adapter: () => ServerOptions['adapter']): Promise<Application> {
    const application = new Application();
    const servers = application.#servers;
    for (let i = 0; i < 2; i++) {
      const http = createServer();
      const io = new Server(http, { adapter: adapter() });
      io.on('barrier', (acknowledge) => acknowledge());
      servers.push(io);
      await once(http.listen(0, '127.0.0.1'), 'listening');
    }
    onTestFinished(async () => {
      for (const { client } of application.#connections) client.close();
      await Promise.all(servers.map((io) => io.close()));
    });
    for (const io of servers) await vi.waitUntil(async () => (await io.of('/').adapter.serverCount()) === 2, timeout);
    return application;
  }

  /** Returns everything that the clients and the caller observed, for each burst. */
  async run(bursts: readonly Burst[]): Promise<unknown[]> {
    this.#reused.items = [0];
    for (const io of this.#servers) io.local.socketsLeave(rooms);
    const observations: unknown[] = [];
    for (const burst of bursts) {
      await this.#connectClients();
      const io = this.#servers[burst.server]!;
      const results = await Promise.all(this.#makeCalls(burst));
      // Each server has handled the earlier messages when this returns.
      await io.serverSideEmitWithAck('barrier');
      const events = await Promise.all(this.#connections.map(takeEvents));
      const sockets = (await io.timeout(timeout).fetchSockets()).map(
        (socket) => `${socket.data.index}: ${rooms.filter((name) => socket.rooms.has(name))}`,
      );
      observations.push({ results, events, sockets: sockets.sort() });
    }
    return observations;
  }

  #makeCalls({ server, calls, last }: Burst): unknown[] {
    const io = this.#servers[server]!;
    const socketOf = (client: number): Socket => this.#connections[server * clientsPerServer + client]!.socket;
    const payloads = { reused: this.#reused, binary: { bytes: Buffer.from([0, 255]) }, text: 'é' };
    const results: unknown[] = [];
    // A broadcast would wait until its timeout for the acknowledgment of a disconnected client.
    let awaitsAcks = false;
    for (const [i, call] of calls.entries()) {
      const event = `event ${i}`;
      if (call.kind === 'broadcast') {
        const sender = call.from === null ? io.to([]) : socketOf(call.from).broadcast;
        this.#select(sender, call).emit(event, payloads[call.payload]);
      } else if (call.kind === 'broadcastWithAck') {
        // With the local flag, Socket.IO waits in vain for the other server.
        const operator = this.#select(io.timeout(timeout), { ...call, isLocal: false });
        results.push(operator.emitWithAck(event, payloads[call.payload]).then((acks) => acks.sort()));
        awaitsAcks = true;
      } else if (call.kind === 'emit') socketOf(call.client).emit(event, payloads[call.payload]);
      else if (call.kind === 'disconnect' && !awaitsAcks) socketOf(call.client).disconnect();
      else if (call.kind === 'join' || call.kind === 'leave') void socketOf(call.client)[call.kind](call.room);
      else if (call.kind === 'append') this.#reused.items.push(i);
      else if (call.kind === 'clear') this.#reused.items.length = 0;
      else if (call.kind === 'bigint') expect(() => io.emit(event, 1n)).toThrow();
    }
    if (last === null) return results;
    const operator = this.#select(io.to([]), last);
    if (last.kind !== 'disconnectSockets') operator[last.kind](last.room);
    else if (!awaitsAcks) operator.disconnectSockets();
    return results;
  }

  #select(all: ReturnType<Server['to']>, { to, except, isLocal }: Audience): ReturnType<Server['to']> {
    const roomOf = (name: string | number): string =>
      typeof name === 'string' ? name : this.#connections[name]!.socket.id;
    return (isLocal ? all.local : all).to(to.map(roomOf)).except(except.map(roomOf));
  }

  /** Connects each client that is not connected. */
  async #connectClients(): Promise<void> {
    for (let index = 0; index < 2 * clientsPerServer; index++) {
      if (this.#connections[index]?.socket.connected) continue;
      const io = this.#servers[Math.floor(index / clientsPerServer)]!;
      const { port } = io.httpServer.address() as AddressInfo;
      const client = connect(`http://127.0.0.1:${port}`, { transports: ['websocket'], forceNew: true });
      const events: unknown[] = [];
      client.onAny((event, data, acknowledge) => {
        if (event !== 'barrier') events.push([event, data]);
        acknowledge?.(`${index}: ${JSON.stringify(data)}`);
      });
      const disconnected = new Promise((resolve) => client.once('disconnect', resolve));
      const socket = await new Promise<Socket>((resolve) => io.once('connection', resolve));
      socket.data.index = index;
      this.#connections[index] = { client, socket, events, disconnected };
    }
  }
}

/** Waits until the client has received what was sent to it. */
async function takeEvents({ socket, events, disconnected }: Connection): Promise<unknown[]> {
  if (socket.connected) await socket.emitWithAck('barrier', null);
  else events.push(await disconnected);
  return events.splice(0);
}

/** Starts a Redis without a TCP port, and returns the path of its socket. */
async function startRedis(): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-redis-'));
  const path = join(directory, 'socket');
  const redis = spawn('redis-server', ['--port', '0', '--unixsocket', path, '--save', '', '--dir', directory]);
  const exited = once(redis, 'exit');
  onTestFinished(async () => {
    redis.kill('SIGKILL');
    await exited;
    rmSync(directory, { recursive: true });
  });
  let output = '';
  redis.stdout.on('data', (chunk) => {
    output += chunk;
  });
  await vi.waitFor(() => expect(output).toMatch(/ready to accept connections/i), timeout);
  return path;
}

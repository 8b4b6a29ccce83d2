/**
 * Test support for the conformance tests: a server with handlers for each type of call, and raw
 * connections to it.
 */
import type { ConnectionOptions } from 'node:tls';
import {
  PutResponse,
  type RangeResponse,
  type SnapshotResponse,
  services,
  type WatchRequest,
  type WatchResponse,
} from '@quorate/proto';
import { expect } from 'vitest';
import type { ServeOptions } from '../../server-options.ts';
import type { ClientStream, Reply, ServerCall, ServerStream } from '../../service.ts';
import { serviceHandlers } from '../../service-table.ts';
import { ManualClock, Served } from '../../testing/served.ts';
import type { TlsSettings } from '../../tls/settings.ts';
import { type H2Limits, h2Limits } from '../connection-limits.ts';
import { RawClient } from './raw-client.ts';

/** A call whose handler has not responded yet. */
export interface Held {
  readonly call: ServerCall;
  readonly reply: Reply<RangeResponse>;
}

export interface HeldWatch {
  readonly call: ServerCall;
  readonly stream: ServerStream<WatchResponse>;
  readonly requests: ClientStream<WatchRequest>;
}

export const rangePath: string = services.kv.methods.range.path;
export const watchPath: string = services.watch.methods.watch.path;
export const snapshotPath: string = services.maintenance.methods.snapshot.path;

export class Probe {
  readonly served: Served;
  /** Number of completed puts. */
  puts = 0;
  /** Range calls waiting for the test to respond. */
  readonly held: Held[] = [];
  /** Open watch streams. */
  watches: HeldWatch[] = [];
  /** Whether new watch streams start paused. */
  pauseWatches = false;
  /** Requests received on watch streams. */
  readonly watched: WatchRequest[] = [];
  readonly snapshots: ServerStream<SnapshotResponse>[] = [];
  readonly #clients: RawClient[] = [];

  /**
   * Starts the server. Put echoes the key, Range never responds, Watch records requests until the
   * client ends the stream, and Snapshot is controlled by the test. Uses a manual clock by default.
   */
  static async open(
    options: Partial<ServeOptions> = {},
    limits: Partial<H2Limits> = {},
    tls?: TlsSettings,
  ): Promise<Probe> {
    const methods = [
      ...serviceHandlers(services.kv, {
        put: (request, _call, reply) => {
          probe.puts++;
          const kv = {
            key: request.key,
            value: request.value,
            createRevision: 0,
            modRevision: 0,
            version: 0,
            lease: 0n,
          };
          reply.ok(PutResponse.create({ prevKv: kv }));
        },
        range: (_request, call, reply) => void probe.held.push({ call, reply }),
      }),
      ...serviceHandlers(services.watch, {
        watch: (requests, call, stream) => {
          const held = { call, stream, requests };
          probe.watches.push(held);
          if (probe.pauseWatches) requests.pause();
          requests.onMessage((request) => probe.watched.push(request));
          requests.onEnd(() => {
            probe.watches = probe.watches.filter((other) => other !== held);
            stream.end();
          });
        },
      }),
      ...serviceHandlers(services.maintenance, {
        snapshot: (_request, _call, stream) => void probe.snapshots.push(stream),
      }),
    ];
    const probe: Probe = new Probe(
      await Served.open(methods, { clock: new ManualClock(), ...options }, { ...h2Limits, ...limits }, tls),
    );
    return probe;
  }

  private constructor(served: Served) {
    this.served = served;
  }

  /** Opens a connection without sending the preface, optionally over TLS. */
  async connect(tls?: ConnectionOptions): Promise<RawClient> {
    const client = await RawClient.connect(this.served.port, tls);
    this.#clients.push(client);
    return client;
  }

  /** Opens a connection and completes the HTTP/2 handshake. */
  async client(settings: readonly (readonly [number, number])[] = []): Promise<RawClient> {
    const client = await RawClient.open(this.served.port, settings);
    this.#clients.push(client);
    return client;
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.close();
    await this.served.close();
  }
}

/** Asserts that the connection closes with `code` and that the server still serves others. */
export async function expectConnectionError(probe: Probe, client: RawClient, code: number): Promise<void> {
  expect(await client.goAwayCode()).toBe(code);
  await (await probe.client()).put(1);
}

/** Asserts that the stream is reset with `code` and that the connection remains usable. */
export async function expectStreamError(client: RawClient, streamId: number, code: number): Promise<void> {
  expect(await client.resetCode(streamId)).toBe(code);
  await client.put(1_001);
}

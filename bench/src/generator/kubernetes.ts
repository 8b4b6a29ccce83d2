/**
 * Imitates the load that Kubernetes API servers put on etcd. Objects are created, updated and
 * deleted by transactions that compare their revision, and listed in pages of 500 at a fixed
 * revision. Each API server watches every resource kind and receives the previous value with each
 * event.
 */
import { endOfPrefix } from '@quorate/client/internal';
import {
  Compare,
  CompareCompareResult,
  CompareCompareTarget,
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  RangeResponse,
  RequestOp,
  services,
  TxnRequest,
  TxnResponse,
} from '@quorate/proto';
import type { Caller, Connection, Credentials } from './connection.ts';
import { openWatchers } from './watchers.ts';

/** Number of API servers that watch each resource kind. */
const apiServers = 2;
const updates = 4;
/** One in this many requests fetches a page of a list. */
const requestsPerPage = 250;
const pageSize = 500;
/** Number of objects that are listed but never modified. */
const listedObjects = 2_000;
const listedPrefix = '/registry/listed/';
const concurrentCreators = 20;

const { put, range, txn } = services.kv.methods;

interface KubernetesTask extends Credentials {
  readonly endpoints: readonly string[];
  readonly watchers: number;
  /** Mean object size. Sizes range from 1/3 to 5/3 of it. */
  readonly valueBytes: number;
}

/** Returns one caller for each entry of `connections`. */
export async function kubernetesCallers(task: KubernetesTask, connections: readonly Connection[]): Promise<Caller[]> {
  const kinds = Math.max(1, Math.floor(task.watchers / apiServers));
  const prefixOf = (kind: number): string => `/registry/kind-${String(kind % kinds).padStart(4, '0')}/`;
  const { certificate, token, valueBytes } = task;
  await openWatchers({
    endpoint: task.endpoints[0]!,
    credentials: { certificate, token },
    count: task.watchers,
    keyOf: prefixOf,
    ofPrefix: true,
  });
  await createListed(connections[0]!, valueBytes);
  let requests = 0;
  return connections.map((connection, caller) => {
    const lifecycle = new ObjectLifecycle((generation) => ({
      key: Buffer.from(`${prefixOf(caller + generation)}default/object-${caller}`),
      value: objectValue(caller + generation, valueBytes),
    }));
    const pages = new Pages(listedPrefix);
    return (onResponse) => {
      const isPage = ++requests % requestsPerPage === 0;
      const [path, { next, handleResponse }] = isPage ? [range.path, pages] : [txn.path, lifecycle];
      connection.request(path, next()).then(
        (response) => onResponse(handleResponse(response)),
        () => onResponse(false),
      );
    };
  });
}

/** A sequence of requests in which each depends on the previous response. */
interface RequestSequence {
  readonly next: () => Buffer;
  /** Processes a response and returns whether the request succeeded. */
  readonly handleResponse: (response: Buffer) => boolean;
}

interface StoredObject {
  readonly key: Buffer;
  readonly value: Buffer;
}

/** Creates an object, updates it several times, deletes it, and moves on to the next object. */
export class ObjectLifecycle implements RequestSequence {
  readonly #objectOf: (generation: number) => StoredObject;
  #generation = 0;
  #object: StoredObject;
  /** Number of writes to the current object, and its mod revision (0 until it is created). */
  #writes = 0;
  #revision = 0;

  /** `objectOf(n)` returns the nth object, counting from 0. */
  constructor(objectOf: (generation: number) => StoredObject) {
    this.#objectOf = objectOf;
    this.#object = objectOf(0);
  }

  readonly next = (): Buffer => {
    const { key, value } = this.#object;
    const isLast = this.#writes > updates;
    const compare = Compare.create({
      result: CompareCompareResult.EQUAL,
      target: CompareCompareTarget.MOD,
      key,
      modRevision: this.#revision,
    });
    const change = isLast
      ? RequestOp.create({ requestDeleteRange: DeleteRangeRequest.create({ key }) })
      : RequestOp.create({ requestPut: PutRequest.create({ key, value }) });
    const failure = [RequestOp.create({ requestRange: RangeRequest.create({ key }) })];
    return TxnRequest.encode(TxnRequest.create({ compare: [compare], success: [change], failure }));
  };

  readonly handleResponse = (response: Buffer): boolean => {
    const { succeeded, header, responses } = TxnResponse.decode(response);
    if (!succeeded) {
      // The object is left over from an earlier run of this benchmark.
      this.#revision = responses[0]?.responseRange?.kvs[0]?.modRevision ?? 0;
      return false;
    }
    if (this.#writes++ > updates) {
      this.#object = this.#objectOf(++this.#generation);
      this.#writes = 0;
      this.#revision = 0;
    } else {
      this.#revision = header!.revision;
    }
    return true;
  };
}

/** Pages through a list at the revision of its first page, then starts over. */
export class Pages implements RequestSequence {
  readonly #first: Buffer;
  readonly #rangeEnd: Buffer;
  #key: Buffer;
  #revision = 0;

  constructor(prefix: string) {
    this.#first = Buffer.from(prefix);
    this.#key = this.#first;
    this.#rangeEnd = endOfPrefix(prefix);
  }

  readonly next = (): Buffer => {
    const [key, rangeEnd, revision] = [this.#key, this.#rangeEnd, this.#revision];
    return RangeRequest.encode(RangeRequest.create({ key, rangeEnd, limit: pageSize, revision }));
  };

  readonly handleResponse = (response: Buffer): boolean => {
    const { kvs, more, header } = RangeResponse.decode(response);
    this.#revision = !more ? 0 : this.#revision === 0 ? header!.revision : this.#revision;
    this.#key = more ? Buffer.concat([kvs.at(-1)!.key, Buffer.alloc(1)]) : this.#first;
    return kvs.length > 0;
  };
}

async function createListed(connection: Connection, valueBytes: number): Promise<void> {
  let next = 0;
  const creator = async (): Promise<void> => {
    while (next < listedObjects) {
      const number = next++;
      const key = Buffer.from(`${listedPrefix}object-${String(number).padStart(6, '0')}`);
      const request = PutRequest.encode(PutRequest.create({ key, value: objectValue(number, valueBytes) }));
      await connection.request(put.path, request);
    }
  };
  await Promise.all(Array.from({ length: concurrentCreators }, creator));
}

function objectValue(number: number, meanBytes: number): Buffer {
  return Buffer.alloc(Math.round((meanBytes * ((number % 5) + 1)) / 3), 'v');
}

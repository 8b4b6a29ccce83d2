/** The client port of a simulated member's process, with the services and guards that kvd has. */
import { type Clock, silentMeter } from '@quorate/base';
import { Status, StatusRequest } from '@quorate/proto';
import { type CallGroup, type ServiceMethod, StatusError, type UnaryHandler, unknownMethodText } from '@quorate/rpc';
import { guardedMethods, type Member, memberServices } from '@quorate/server';
import type { SimProcess } from '../cluster/process.ts';
import type { SimMember } from '../cluster/sim-member.ts';

export class ClientPort {
  readonly process: SimProcess;
  /** Returns the group for the calls of a new connection. */
  readonly accept: () => CallGroup;
  /** Called when the process dies, one for each open connection. */
  readonly deathListeners: Set<() => void> = new Set();
  /** Ends the process. Unless a fault explains the error, the run fails. */
  readonly exit: (error: unknown) => void;
  readonly #methods: ReadonlyMap<string, ServiceMethod>;

  /**
   * Serves a member, or the given methods of its peer port or socket instead. It listens in the
   * member's process, unless `owner` names the process that embeds the member.
   */
  constructor(host: SimMember, served: Member | ServiceMethod[], owner?: { process: SimProcess; clock: Clock }) {
    const simProcess = host.process!;
    this.process = owner?.process ?? simProcess;
    this.exit = (error) => host.fail(error, simProcess);
    const clock = owner?.clock ?? host.clock.forProcess(simProcess.guard);
    const calls = host.calls!;
    // The callers of a peer port are the embedded handles of other replicas.
    this.accept = () => calls.connect(clock, Array.isArray(served));
    const options = { clock, meter: silentMeter, guards: [] };
    const methods = Array.isArray(served) ? served : guardedMethods(served, memberServices(served), options).methods;
    this.#methods = new Map(methods.map((method) => [method.path, method]));
    this.process.onDeath(() => this.disconnect());
  }

  /** Each connection listens for the member's exit. */
  get connectionCount(): number {
    return this.deathListeners.size;
  }

  /** Resets the open connections. */
  disconnect(): void {
    for (const listener of [...this.deathListeners]) listener();
    this.deathListeners.clear();
  }

  /** Returns the method at `path`, or one that fails with UNIMPLEMENTED. */
  methodOf(path: string): ServiceMethod {
    const known = this.#methods.get(path);
    if (known !== undefined) return known;
    const handler: UnaryHandler<never, never> = (_request, _call, reply) =>
      reply.fail(new StatusError(Status.UNIMPLEMENTED, unknownMethodText(path, new Set())));
    // An empty message skips the fields of any request.
    return { kind: 'unary', path, request: StatusRequest, response: StatusRequest, handler };
  }
}

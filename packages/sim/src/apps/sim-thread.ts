/** The thread of a member: the production code on both ends of a simulated message port. */
import { type Batch, hostReplica, type Platform, type StartThread } from '@quorate/quorate/internal';
import type { SimProcess } from '../cluster/process.ts';
import { Pipe } from './pipe.ts';
import type { Host } from './sim-platform.ts';

/** `thread` returns the part of the application's process that runs the member, and its platform. */
export function simThreads(
  { cluster: { scheduler }, random }: Host,
  application: SimProcess,
  thread: () => { readonly process: SimProcess; readonly platform: Platform },
): StartThread {
  const route = { scheduler, isCut: () => false, delayMs: () => random.below(10) / 50, isPort: true };
  return (_storage, startup, listener) => {
    const { process: member, platform } = thread();
    const [toMember, toApplication] = [new Pipe(route, member), new Pipe(route, application)];
    const send = (pipe: Pipe, batch: Batch, receive: (copy: Batch) => void): void => {
      if (!member.alive || !application.alive) return;
      const copy = structuredClone(batch);
      pipe.send(() => receive(copy));
    };
    let host: ReturnType<typeof hostReplica>;
    toMember.send(() => {
      host = hostReplica(platform, structuredClone(startup), {
        post: (batch) => send(toApplication, batch, (copy) => listener.receive(copy)),
        afterTurn: platform.clock.soon,
      });
    });
    return {
      post: (batch) => send(toMember, batch, (copy) => host.receive(copy)),
      unref: () => {},
      isInspected: () => false,
      terminate: () => application.later(1 + random.below(10), () => {}),
    };
  };
}

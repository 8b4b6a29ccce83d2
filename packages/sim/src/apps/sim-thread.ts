/** The thread of a member: the production code on both ends of a simulated message port. */
import type { Random } from '@quorate/base';
import { type Batch, hostReplica, type Platform, type StartThread } from 'quorate/internal';
import type { SimProcess } from '../cluster/process.ts';
import type { Scheduler } from '../scheduler.ts';
import { Pipe } from './pipe.ts';

export interface SimThreadOptions {
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly application: SimProcess;
  /** Returns the part of the process that runs the member, and its platform. */
  readonly thread: () => { readonly process: SimProcess; readonly platform: Platform };
}

export function simThreads({ scheduler, random, application, thread }: SimThreadOptions): StartThread {
  const route = { scheduler, isCut: () => false, delayMs: () => random.below(10) / 50 };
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
      terminate: () => application.later(1 + random.below(10), () => {}),
    };
  };
}

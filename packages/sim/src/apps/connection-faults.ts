/** Faults of one connection, which strike at one of its messages or at a timer of its client. */
import { chance, logUniform, pick } from '../cluster/random.ts';
import type { FaultContext, FaultType } from '../faults/injector.ts';
import { untilTimerMs } from '../faults/timer-races.ts';
import type { FaultyConnection } from '../process-events.ts';
import { appsOf } from './sim-apps.ts';

const stallMsMax = 4_000;

export const connectionFaults: readonly FaultType[] = [
  { name: 'message-reset', weight: 3, inject: onConnection(reset) },
  { name: 'message-stall', weight: 2, inject: onConnection(stall) },
];

function onConnection(inject: (connection: FaultyConnection, context: FaultContext) => string): FaultType['inject'] {
  return (context) => {
    const { cluster, origin } = context;
    if (origin?.connection?.server === undefined) return undefined;
    const app = appsOf(cluster).all.find(({ process }) => process === origin.process);
    return app?.isTarget === true ? `a connection of ${app.name} ${inject(origin.connection, context)}` : undefined;
  };
}

function reset(connection: FaultyConnection, context: FaultContext): string {
  const lateMs = chance(context.random, 30) ? drawMs(context) : undefined;
  connection.reset(lateMs);
  return lateMs === undefined ? 'is reset' : `is reset, and its requests arrive ${lateMs} ms later`;
}

function stall(connection: FaultyConnection, context: FaultContext): string {
  const direction = pick(context.random, ['requests', 'responses'] as const);
  const forMs = drawMs(context);
  connection.stall(direction, forMs);
  return `delivers no ${direction} for ${forMs} ms`;
}

function drawMs(context: FaultContext): number {
  const { random } = context;
  return (chance(random, 60) ? untilTimerMs(context, stallMsMax) : undefined) ?? logUniform(random, 10, stallMsMax);
}

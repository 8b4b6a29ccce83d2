/** `standby drain --host` and `standby resume --host`, which apply to all groups of a host. */
import { StandbyFleet } from '@quorate/standby';
import { Exit, ExitError } from '../exit.ts';
import type { Session } from '../session.ts';
import { fromText } from '../text/bytes.ts';

export async function drainHost(machine: string, { client, format, longCall }: Session): Promise<void> {
  const show = format.show('standbyMove');
  const moves = await new StandbyFleet(client).drain(machine, { ...longCall, onMove: show });
  const left = moves.filter(({ outcome }) => outcome === 'stays').map(({ group }) => group);
  if (left.length === 0) return;
  throw new ExitError(Exit.error, fromText(`${machine} is still active in ${left.join(', ')}`));
}

export async function resumeHost(machine: string, { client, format, call }: Session): Promise<void> {
  const show = format.show('standbyMove');
  for (const move of await new StandbyFleet(client).resume(machine, call)) show(move);
}

/** The `standby active`, `switch`, `drain`, `resume`, `set` and `forget` commands. */
import type { FlagValues } from '@quorate/base';
import type { CallOptions } from '@quorate/client';
import { parseStandbySettings, StandbyAdmin, type StandbyStatus } from '@quorate/standby';
import { type Command, command, type Invocation } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { type FlagTable, stringFlag } from '../flags.ts';
import type { Reports } from '../print/reports.ts';
import { type Session, withSession } from '../session.ts';
import { withStandbyErrors } from '../standby-session.ts';
import { fromText, toText } from '../text/bytes.ts';
import { drainMachine, resumeMachine } from './standby-fleet.ts';

/** Declaration of a command that operates on one group. */
interface Order<Flags extends FlagTable, Kind extends keyof Reports> {
  readonly name: string;
  readonly usage: string;
  readonly summary: string;
  readonly more?: string;
  readonly flags?: Flags;
  /** Number of arguments allowed after the group. */
  readonly takes: readonly [min: number, max: number];
  /** The report that prints the result. */
  readonly shows: Kind;
  readonly run: (asked: Asked<Flags>, show: Reports[Kind]) => Promise<void>;
  /** Handles `--host`, which replaces the arguments and applies to all groups of that host. */
  readonly runForMachine?: (machine: string, session: Session) => Promise<void>;
}

const machineFlag = stringFlag({ argument: 'machine', help: 'a machine in all its groups, in place of one member' });

interface Asked<Flags extends FlagTable> {
  readonly admin: StandbyAdmin;
  readonly group: string;
  /** Arguments after the group. */
  readonly args: readonly string[];
  readonly flags: FlagValues<Flags>;
  readonly call: CallOptions;
  /** Options for calls that wait for one program to stop and another to start. */
  readonly longCall: CallOptions;
  readonly nowMs: number;
  /** Warns about a group without members, whose name may be misspelled. */
  readonly warnWithout: (members: StandbyStatus['members']) => void;
}

function order<Flags extends FlagTable, Kind extends keyof Reports>(declaration: Order<Flags, Kind>): Command {
  const { takes, shows, run, runForMachine, ...described } = declaration;
  const flagsOfAll = runForMachine === undefined ? {} : { machine: machineFlag };
  return command({
    ...described,
    flags: { ...described.flags, ...flagsOfAll } as Flags,
    run: async ({ args, flags, line, terminal }: Invocation<FlagValues<Flags>>) => {
      const [group, ...others] = args.map(toText);
      const machine = runForMachine === undefined ? undefined : line.given.get(machineFlag);
      if (runForMachine !== undefined && machine !== undefined) {
        if (group !== undefined) throw new ExitError(Exit.badArgs, '--machine stands in place of a group and a member');
        await withSession({ terminal, line }, (session) =>
          withStandbyErrors(session, () => runForMachine(toText(String(machine)), session)),
        );
        return;
      }
      if (group === undefined || others.length < takes[0] || others.length > takes[1]) {
        throw new ExitError(Exit.badArgs, `standby ${described.name} takes ${described.usage}`);
      }
      await withSession({ terminal, line }, async (session) => {
        const { client, call, longCall, format } = session;
        const show = format.show(shows);
        const admin = new StandbyAdmin(client, group);
        const nowMs = terminal.io.clock.wallMs();
        const warnWithout = (members: StandbyStatus['members']): void => {
          if (members.length === 0) terminal.err(fromText(`no member has joined the group ${group} yet\n`));
        };
        const asked = { admin, group, args: others, flags, call, longCall, nowMs, warnWithout };
        await withStandbyErrors(session, () => run(asked, show));
      });
    },
  });
}

export const activeCommand: Command = order({
  name: 'active',
  usage: '<group>',
  summary: 'Prints the address of each active member',
  more: 'Exits with code 1 when no member is active.\n',
  takes: [0, 0],
  shows: 'standbyActive',
  run: async ({ admin, group, call }, show) => {
    const held = await admin.active(call);
    show(held);
    if (held.length === 0) throw new ExitError(Exit.error, fromText(`no member of ${group} is active`));
  },
});

export const switchCommand: Command = order({
  name: 'switch',
  usage: '<group> [member]',
  summary: 'Makes another member active',
  more: 'Without a member, the best one on standby. Returns when it is active.\n',
  flags: { from: stringFlag({ argument: 'member', help: 'the one to relieve, where several are active' }) },
  takes: [0, 1],
  shows: 'standbyOrder',
  run: async ({ admin, group, args: [to], flags, longCall }, show) => {
    const from = toText(flags.from);
    const { active = '' } = await admin.switch(to, from === '' ? longCall : { ...longCall, from });
    show({ group, member: active, became: 'active' });
  },
});

export const drainCommand: Command = order({
  name: 'drain',
  usage: '<group> <member> | --machine <machine>',
  summary: 'Stops the program of a member until it is resumed',
  more: `Another member takes over. Returns when the member is not active any more.

With --machine, the machine leaves all its groups, one after the other, each when another machine is active. A group that
no other machine could take over stays: the command says why, and exits with code 1.
`,
  takes: [1, 1],
  runForMachine: drainMachine,
  shows: 'standbyOrder',
  run: async ({ admin, group, args, longCall }, show) => {
    const [member = ''] = args;
    await admin.drain(member, longCall);
    show({ group, member, became: 'drained' });
  },
});

export const resumeCommand: Command = order({
  name: 'resume',
  usage: '<group> <member> | --machine <machine>',
  summary: 'Lets a drained member be active again',
  takes: [1, 1],
  runForMachine: resumeMachine,
  shows: 'standbyOrder',
  run: async ({ admin, group, args, call }, show) => {
    const [member = ''] = args;
    await admin.resume(member, call);
    show({ group, member, became: 'resumed' });
  },
});

export const forgetCommand: Command = order({
  name: 'forget',
  usage: '<group> <member>',
  summary: 'Removes a member that is gone for good from the status',
  takes: [1, 1],
  shows: 'standbyOrder',
  run: async ({ admin, group, args, call }, show) => {
    const [member = ''] = args;
    await admin.forget(member, call);
    show({ group, member, became: 'forgotten' });
  },
});

export const setCommand: Command = order({
  name: 'set',
  usage: '<group> [name=value ...]',
  summary: 'Changes settings of a group while it runs, and prints all',
  more: `Settings:
  actives=1            how many members are active at the same time
  failoverDelay=10     seconds after which another takes over from a member that is not heard of; at least 2
  takeBack=false       whether a member with a higher priority takes the role back when it is available again
  takeBackDelay=30     seconds for which it must have been available before
  maintenance=false    while true, no role changes hands by itself
  realm=               part of the world that the group belongs to, such as eu/berlin
  drained=             names of members that must not be active, with commas
  beside=              groups on whose machine this one runs, with commas; it starts after them and stops before them
  apart=               groups on whose machine this one never runs
  after=               groups that must be active, on any machine, before this one starts
  fewest=              groups of which the fewest are to be active on the machine that is chosen
`,
  takes: [0, Number.POSITIVE_INFINITY],
  shows: 'standbySettings',
  run: async ({ admin, args, call, warnWithout }, show) => {
    const changes = parseStandbySettings(Object.fromEntries(args.map(assignment)));
    if (args.length > 0) await admin.set(changes, call);
    const { settings, members } = await admin.status(call);
    show(settings);
    warnWithout(members);
  },
});

function assignment(text: string): [name: string, value: string] {
  const end = text.indexOf('=');
  if (end <= 0) throw new ExitError(Exit.badArgs, fromText(`${text}: expected name=value, such as failoverDelay=5`));
  return [text.slice(0, end), text.slice(end + 1)];
}

/** `downgrade`: validates, starts or cancels a downgrade of the cluster by one minor version. */
import type { CallOptions, Maintenance } from '@quorate/client';
import { DowngradeResponse } from '@quorate/proto';
import { type Command, command, group } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { withSession } from '../session.ts';
import { fromText, toText } from '../text/bytes.ts';

export const downgradeCommand: Command = group({
  name: 'downgrade',
  summary: 'Lowers the cluster version by one minor version',
  commands: [
    actionCommand({
      name: 'validate',
      summary: 'Checks whether the cluster can be downgraded to a version',
      needsTarget: true,
      send: (maintenance, target, call) => maintenance.downgradeValidate(target, call),
    }),
    actionCommand({
      name: 'enable',
      summary: 'Begins a downgrade to a version',
      needsTarget: true,
      send: (maintenance, target, call) => maintenance.downgradeEnable(target, call),
    }),
    actionCommand({
      name: 'cancel',
      summary: 'Aborts the downgrade in progress',
      needsTarget: false,
      send: (maintenance, _target, call) => maintenance.downgradeCancel(call),
    }),
  ],
});

interface Action {
  readonly name: string;
  readonly summary: string;
  readonly needsTarget: boolean;
  readonly send: (maintenance: Maintenance, target: string, call: CallOptions) => Promise<DowngradeResponse>;
}

function actionCommand({ name, summary, needsTarget, send }: Action): Command {
  return command({
    name,
    usage: needsTarget ? '<TARGET_VERSION>' : '',
    summary,
    run: async ({ args, line, terminal }) => {
      const [target = '', ...more] = args;
      if (needsTarget) {
        if (args.length === 0) throw new ExitError(Exit.badArgs, 'TARGET_VERSION not provided');
        if (more.length > 0) throw new ExitError(Exit.badArgs, 'too many arguments');
        if (target === '') throw new ExitError(Exit.badArgs, 'target version not provided');
      }
      await withSession({ terminal, line }, async ({ client, format, call }) => {
        const show = format.response(
          DowngradeResponse,
          ({ version }) => `Downgrade ${name} success, cluster version ${fromText(version)}\n`,
        );
        show(await send(client.maintenance, toText(target), call));
      });
    },
  });
}
